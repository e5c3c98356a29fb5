// A monotonic clock that includes suspension, which no JavaScript runtime offers. It is built from three others:
//   - The monotonic clock is precise, but stops while the machine is suspended.
//   - The wall clock is precise and counts suspensions, but it can be stepped.
//   - The uptime counts suspensions and is never stepped, but is rounded to 10 ms or to whole seconds.
//
// So the wall clock measures a suspension, and the uptime limits the result from both sides. A clock's lead over the
// monotonic one is kept as a range that covers its rounding. Only a reading beyond that range adds time, so rounding
// never adds up.

/** Readings are in milliseconds. */
export interface Clocks {
  monotonic(): number;
  wall(): number;
  /** Without it, a forward step of the wall clock counts in full. */
  uptime?: () => number;
}

/** The bounds of a clock's lead over the monotonic one. */
interface Lead {
  min: number;
  max: number;
}

/** It covers the tick of the coarsest systems. */
const WALL_RESOLUTION_MS = 16;
const UPTIME_RESOLUTION_MS = 10;
/** On Bun, on Deno, and on Node if it cannot read /proc/uptime. */
const COARSE_UPTIME_RESOLUTION_MS = 1000;
/** The uptime overrules the wall clock only by more than the rounding of that clock. */
const TOLERANCE_MS = 2 * WALL_RESOLUTION_MS;
const CHECK_INTERVAL_MS = 250;

export class SuspendAwareClock {
  /** The total time that has been counted as suspension. */
  #suspended = 0;
  #checkedAt = -Infinity;
  /** The most that the wall clock can lead by, unless it has jumped forward since. */
  #maxWallLead = Infinity;
  /** Its minimum always holds. Its maximum holds unless a suspension has not been counted. */
  #uptimeLead: Lead = { min: -Infinity, max: Infinity };

  constructor(private readonly clocks: Clocks) {
    this.#check();
  }

  /** The uptime is slow to read, so it is consulted only when the wall clock has jumped, and four times a second. */
  now(): number {
    const time = this.clocks.monotonic();
    const wallLead = this.clocks.wall() - time;
    const jumpedForward = wallLead > this.#maxWallLead;
    const jumpedBack = wallLead < this.#maxWallLead - TOLERANCE_MS;
    const due = time - this.#checkedAt > CHECK_INTERVAL_MS;
    if (!jumpedForward && !jumpedBack && !due) return time + this.#suspended;

    this.#check();
    return this.#checkedAt + this.#suspended;
  }

  #check(): void {
    const { monotonic, wall, uptime } = this.clocks;
    // The wall clock comes first, so that the uptime includes every suspension that the wall clock has shown.
    const wallLead = this.#measure(wall, () => WALL_RESOLUTION_MS);
    const wallGain = Math.max(wallLead.min - this.#maxWallLead, 0);
    this.#maxWallLead = Math.min(this.#maxWallLead + wallGain, wallLead.max);

    this.#suspended += uptime ? this.#limit(wallGain, this.#measure(uptime, uptimeResolution)) : wallGain;
    this.#checkedAt = monotonic();
  }

  /** The reading lies between two monotonic ones, so a pause of the process only widens the range. */
  #measure(read: () => number, resolution: (reading: number) => number): Lead {
    const before = this.clocks.monotonic();
    const reading = read();
    const after = this.clocks.monotonic();
    return { min: reading - after, max: reading + resolution(reading) - before };
  }

  /** Returns how much to count as suspension, given what the wall clock has gained and the uptime's new lead. */
  #limit(wallGain: number, lead: Lead): number {
    const known = this.#uptimeLead;
    const least = lead.min - known.max;
    const most = lead.max - known.min;

    const restarted = most < -TOLERANCE_MS; // the process was restored on another machine
    if (restarted) {
      this.#uptimeLead = lead;
      return wallGain;
    }

    // If a backward step has hidden a suspension, only the uptime tells its length. Too much is the safe error.
    const hidden = least > wallGain + TOLERANCE_MS;
    const gain = Math.max(hidden ? most : Math.min(wallGain, most), 0);
    this.#uptimeLead = { min: Math.max(known.min, lead.min), max: Math.min(known.max + gain, lead.max) };
    return gain;
  }
}

/** It goes by each reading, because Node falls back to whole seconds whenever it has no file descriptor to spare. */
function uptimeResolution(reading: number): number {
  return reading % 1000 === 0 ? COARSE_UPTIME_RESOLUTION_MS : UPTIME_RESOLUTION_MS;
}
