// The clock in virtual time, and what locks make of it.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { SuspendAwareClock } from "../dist/clock.js";
import { runScript, startCluster } from "./harness.mjs";
import { Machine } from "./machine.mjs";

const HOUR = 3_600_000;
/** The rounding of the wall clock. */
const SLACK = 20;
/** Where in a second the machine starts. */
const PHASES = [0, 1, 137, 500, 863, 999];

const UPTIMES = {
  "an uptime in steps of 10 ms": (ms) => Math.floor(ms / 10) * 10,
  "whole seconds, rounded down": (ms) => Math.floor(ms / 1000) * 1000,
  "whole seconds, rounded up": (ms) => Math.ceil(ms / 1000) * 1000,
};

/** Calls `scenario` for each phase. `error` returns how far the clock has run ahead of true time since its last call. */
function simulate(round, scenario) {
  for (const phase of PHASES) {
    const machine = new Machine(round, phase);
    const clock = new SuspendAwareClock(machine.clocks);
    let [last, lead] = [clock.now(), clock.now() - machine.elapsed];
    const read = () => {
      const time = clock.now();
      assert.ok(time >= last, "the clock went back");
      last = time;
    };
    const run = (ms, every = 97.3) => {
      for (let left = ms; left > 0; left -= every) {
        machine.run(Math.min(every, left));
        read();
      }
    };
    const error = () => {
      read();
      const before = lead;
      lead = last - machine.elapsed;
      return lead - before;
    };
    scenario({ machine, run, error });
  }
}

function within(value, min, max) {
  assert.ok(value >= min - 0.01 && value <= max + 0.01, `${value} is not in [${min}, ${max}]`);
}

for (const [name, round] of [...Object.entries(UPTIMES), ["no uptime", undefined]]) {
  describe(`with ${name}, the clock`, () => {
    it("gains nothing in an hour", () => simulate(round, ({ run, error }) => {
      for (const every of [13.7, 251, 999, 1000, 1001, 7000]) run(HOUR / 6, every);
      within(error(), 0, 0);
    }));

    it("gains nothing from pauses between its readings, or from a coarse wall clock", () => simulate(round, ({ machine, run, error }) => {
      machine.wallTickMs = 15.625;
      run(1000);
      error();
      machine.pauses = [0, 0, 300, 0, 1, 0, 0, 0, 1700, 0, 0];
      run(60_000);
      machine.pauses = [0];
      within(error(), 0, SLACK);
    }));

    it("counts a suspension of any length at once", () => simulate(round, ({ machine, run, error }) => {
      for (const ms of [40, 300, 600, 999, 1000, 1500, HOUR]) {
        machine.suspend(ms);
        within(error(), -SLACK, SLACK);
        run(1234);
        within(error(), 0, SLACK);
      }
    }));

    it("counts the sum of many short suspensions", () => {
      for (const ms of [3, 30, 300]) {
        simulate(round, ({ machine, run, error }) => {
          for (let i = 0; i < 1000; i++) {
            machine.suspend(ms);
            run(170);
          }
          within(error(), -SLACK, SLACK);
        });
      }
    });

    it("ignores backward steps, and counts a suspension after each step", () => simulate(round, ({ machine, run, error }) => {
      for (const ms of [-HOUR, -300, 300, HOUR, 700, -700]) {
        machine.step(ms);
        within(error(), 0, Math.max(ms, 0) + SLACK);
        machine.suspend(400);
        within(error(), -2 * SLACK, SLACK);
        run(3000);
      }
    }));

    it("counts a suspension that comes with a forward step", () => simulate(round, ({ machine, error }) => {
      machine.suspend(400);
      machine.step(HOUR);
      within(error(), -SLACK, round ? 2000 : HOUR);
    }));
  });
}

for (const [name, round] of Object.entries(UPTIMES)) {
  describe(`limited by ${name}, the clock`, () => {
    it("counts little of a forward step", () => simulate(round, ({ machine, run, error }) => {
      run(3000);
      machine.step(HOUR);
      const fine = round(machine.uptime) % 1000 !== 0;
      within(error(), 0, fine ? SLACK : 2000);
      run(60_000);
      within(error(), 0, 1);
    }));

    it("counts a long suspension at once although a backward step hides it", () => simulate(round, ({ machine, run, error }) => {
      run(10_000);
      machine.suspend(5400);
      machine.step(-HOUR);
      within(error(), -100, 1100);
      run(60_000);
      within(error(), 0, 0);
    }));

    it("finds the short suspensions that backward steps cancel", () => simulate(round, ({ machine, run, error }) => {
      for (let i = 0; i < 100; i++) {
        machine.suspend(300);
        machine.step(-300);
        run(2000);
      }
      assert.ok(error() > -1000);
    }));

    it("goes on after a restore on a machine with less uptime", () => simulate(round, ({ machine, run, error }) => {
      machine.suspend(5000);
      machine.uptime = 1234;
      within(error(), -SLACK, 0);
      run(3000);
      machine.suspend(400);
      within(error(), -SLACK, SLACK);
    }));
  });
}

it("the clock gains nothing if the uptime has whole seconds now and then", () => {
  const [fine, coarse] = Object.values(UPTIMES);
  let readings = 0;
  simulate((ms) => (readings++ % 3 ? fine(ms) : coarse(ms)), ({ run, error }) => {
    run(HOUR);
    within(error(), 0, 0);
  });
});

describe("a process", () => {
  async function passes(t, code, uptime = "coarse") {
    const cluster = await startCluster();
    t.after(() => cluster.stop());
    const preload = `import { install } from "${new URL("machine.mjs", import.meta.url)}"; install("${uptime}");`;
    await runScript(cluster, code, { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(preload)}` });
  }

  it("loses a lease and ends a maximum hold by a suspension, but not by steps", (t) => passes(t, `
    const leased = await client.acquire("leased", { leaseMs: 600_000 });
    const limited = await client.acquire("limited", { leaseMs: 3_000_000, atMostMs: 600_000 });
    for (const ms of [${HOUR}, ${-2 * HOUR}]) {
      machine.step(ms);
      assert.ok(leased.held && limited.held);
    }
    for (let i = 0; i < 1001; i++) {
      machine.suspend(600);
      leased.held;
    }
    assert.match(leased.signal.reason.message, /not renewed in time/);
    assert.match(limited.signal.reason.message, /maximum hold/);`));

  for (const [event, uptime] of [["step", "none"], ["suspend", "coarse"]]) {
    it(`keeps a minimum hold and a release delay through a ${event}`, (t) => passes(t, `
      const options = { leaseMs: 3_000_000 };
      const minimum = await client.acquire("minimum", { ...options, atLeastMs: 1_000_000 });
      machine.${event}(900_000);
      await minimum.release();
      await (await client.acquire("delayed", options)).release({ delayMs: 1_000_000 });
      await client.release("token", (await client.acquire("token", options)).token, { delayMs: 1_000_000 });
      for (const key of ["minimum", "delayed", "token"]) {
        const [{ remainingMs }] = (await client.holders(key)).holders;
        assert.ok(remainingMs > 800_000 && remainingMs < 1_100_000, key + ": " + remainingMs);
      }`, uptime));
  }
});
