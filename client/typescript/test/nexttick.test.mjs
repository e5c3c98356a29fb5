// The rule once-next-tick: the warning about a skip that is probably the schedule's next tick.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { NextTickWarning } from "../dist/nexttick.js";
import { runScript } from "./harness.mjs";
import { Leader } from "./leader.mjs";

const MINUTE = 60_000;
const PERIOD = 10 * MINUTE;
const SHORTEN = /^once "k": skipped, .* was due \d+ s earlier, so if this is the next scheduled run, lower periodMs /;

/** Returns a function that skips a call of a client, and returns the warnings about that call. */
function skipper() {
  const warnings = [];
  const rule = new NextTickWarning({ warn: (text) => warnings.push(text) });
  return ({ key = "k", periodMs = PERIOD, waitedMs = 0, callMs, ageMs = callMs, at = 0 }) => {
    rule.warnIfDue(key, { periodMs, calledAt: at - waitedMs }, { callMs, ageMs }, at);
    return warnings.splice(0);
  };
}

describe("a skip", () => {
  const loud = [
    ["a period after the completed call", { callMs: PERIOD, ageMs: PERIOD - 5000 }, SHORTEN],
    ["nine tenths of a period after it", { callMs: 540_000 }, /was due 540 s earlier/],
    ["with a gap that is truncated", { callMs: 600_999 }, /was due 600 s earlier/],
    ["by a success that is as old as the call", { callMs: PERIOD + 50, waitedMs: 50, ageMs: 50 }, SHORTEN],
    ["by a success during the wait", { callMs: PERIOD + MINUTE, waitedMs: MINUTE, ageMs: 0 },
      /was due 600 s earlier, and succeeded only while this one waited$/],
  ];
  for (const [name, skip, text] of loud) it(`warns ${name}`, () => assert.match(skipper()(skip).join("\n"), text));

  const silent = [
    ["on a second machine of the same tick", { callMs: 2000 }],
    ["on one that has waited for three periods", { callMs: 3 * PERIOD + 2000, waitedMs: 3 * PERIOD, ageMs: 0 }],
    ["on one whose call began first", { callMs: 1000, waitedMs: PERIOD, ageMs: 0 }],
    ["just below nine tenths of the period", { callMs: 539_999 }],
    ["if only the fraction of a second reaches nine tenths", { periodMs: 1000, callMs: 999 }],
    ["if the start of the completed call is unknown", { callMs: 0, ageMs: PERIOD - 1 }],
    ["if that start is unknown after a long wait", { callMs: 0, waitedMs: PERIOD, ageMs: 0 }],
  ];
  for (const [name, skip] of silent) it(`is silent ${name}`, () => assert.deepEqual(skipper()(skip), []));

  it("warns once a minute for all keys, and a silent one does not start that minute", () => {
    const skip = skipper();
    skip({ callMs: 0 });
    const times = [1, 2, MINUTE, MINUTE + 1, 2 * MINUTE];
    assert.deepEqual(times.map((at) => skip({ key: `k${at}`, callMs: PERIOD, at }).length), [1, 0, 0, 1, 0]);
  });
});

describe("the warning of a client", () => {
  /** Answers with the success, 10 minutes ago, of a call that began 20 minutes ago. */
  function done({ reply }) {
    const fields = Buffer.alloc(12);
    fields.writeUInt32BE(2 * PERIOD, 4);
    fields.writeUInt32BE(PERIOD, 8);
    reply("D", fields, "web1");
  }

  it("is printed by default, even if the program exits at once", async (t) => {
    const { leader } = await Leader.start(t);
    leader.on.Y = done;
    const { stdout, stderr } = await runScript(leader, `
      console.log(await client.once("k", ${PERIOD}, assert.fail));
      process.exit();`);
    assert.equal(stdout, "{ ran: false }\n");
    assert.match(stderr, /HoldfastWarning: once "k": .* was due 1\d{3} s earlier, .*next scheduled run/);
  });

  it("does not silence another client", async (t) => {
    for (const name of ["first", "second"]) {
      const warnings = [];
      const { leader, client } = await Leader.start(t, { onWarning: (text) => warnings.push(text) });
      leader.on.Y = done;
      for (const key of ["a", "b"]) await client.once(key, PERIOD, assert.fail);
      assert.equal(warnings.length, 1, name);
    }
  });
});
