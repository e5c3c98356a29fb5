// Machines that can be suspended, and whose wall clock can be stepped.

import os from "node:os";
import vm from "node:vm";

/** A machine in virtual time. `round` makes a reading of its uptime; without it, there is none. */
export class Machine {
  /** The true time. */
  elapsed = 0;
  wallTickMs = 1;
  /** How long the process is paused before each reading of a clock, in turn. */
  pauses = [0];
  #monotonic = 12.5;
  #wall = 1_800_000_000_000.25;
  #readings = 0;

  constructor(round, phase) {
    this.uptime = 86_400_000 + phase;
    const reader = (read) => () => {
      this.run(this.pauses[this.#readings++ % this.pauses.length]);
      return read();
    };
    this.clocks = {
      monotonic: reader(() => this.#monotonic),
      wall: reader(() => Math.floor(this.#wall / this.wallTickMs) * this.wallTickMs),
      uptime: round && reader(() => round(this.uptime)),
    };
  }

  run(ms) {
    this.#monotonic += ms;
    this.suspend(ms);
  }

  suspend(ms) {
    this.elapsed += ms;
    this.uptime += ms;
    this.#wall += ms;
  }

  step(ms) {
    this.#wall += ms;
  }
}

/**
 * Shifts the clocks of this process by `machine.suspend` and `machine.step`. It must run before the client is loaded.
 * `uptime` is "coarse" for Linux with whole seconds, or "none".
 */
export function install(uptime) {
  const realWall = Date.now;
  let [suspended, stepped] = [0, 0];
  Object.defineProperty(process, "platform", { value: "linux" });
  os.uptime = () => (uptime === "coarse" ? Math.floor(1000 + (performance.now() + suspended) / 1000) : 0);
  Date.now = () => realWall() + suspended + stepped;
  vm.runInNewContext = () => Date.now; // where the client looks for the real one
  globalThis.machine = {
    suspend: (ms) => (suspended += ms),
    step: (ms) => (stepped += ms),
  };
}
