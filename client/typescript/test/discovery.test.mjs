// The rules of discovery, by name. Each random pause is the middle of its range.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Finder } from "../dist/discovery/finder.js";

const NODES = { a: 1n, b: 2n, c: 3n, x: 0n };
const target = (name) => ({ name, index: 0 });
const standby = (name, state) => ({ target: target(name), node: NODES[name], standby: true, ...state });
const plan = (finder, now, sessions = [], status = {}) => ({ ...finder.plan({ sessions, urgent: true, deadline: Infinity, ...status }, now) });
const names = ({ dial }) => dial.map(({ name, index }) => name + (index || "")).join("");
const dials = (...args) => names(plan(...args));
const idleUntil = (wakeAt) => ({ dial: [], probe: [], resolve: [], wakeAt });

/** Returns a Finder that has met a node at each endpoint, and has begun a search at time 0. */
function searching(endpoints, spreadMs = 0) {
  const finder = new Finder([...endpoints], () => 0.5);
  for (const name of endpoints) finder.dialEnded(target(name), NODES[name]);
  finder.leaderView(spreadMs);
  finder.beginSearch(0);
  return finder;
}

describe("search", () => {
  it("dials every address once", () => {
    const finder = searching("abc", 2000);
    assert.equal(dials(finder, 0), "abc");
    finder.resolved("a", ["1", "2"], 0);
    finder.leaderNamed("x", 0);
    assert.equal(dials(finder, 0), "a1x");
  });

  it("probes standby sessions", () => {
    const finder = searching("abc", 2000);
    const probes = (now) => plan(finder, now, [standby("a"), standby("b", { pinged: true }), standby("c", { silentSince: 0 })]).probe;
    assert.deepEqual(probes(0), [0]);
    finder.followerView(1n, false, 0);
    assert.deepEqual([399, 400].map(probes), [[], [0]]);
    finder.endSearch(1000);
    assert.deepEqual(probes(1000), []);
  });

  it("keeps few hints", () => {
    const finder = searching("a");
    for (const name of "123456789") {
      finder.leaderNamed(name, 0);
      finder.failed(target("3"), 0);
    }
    finder.forget("1");
    assert.equal(dials(finder, 500), "a2456789");
  });
});

describe("backoff", () => {
  it("grows until a call is served", () => {
    const finder = searching("a", 2000);
    const pause = (now) => {
      finder.failed(target("a"), now);
      return plan(finder, now).wakeAt - now;
    };
    assert.deepEqual([0, 0, 0, 0, 1900, 2000].map(pause), [15, 30, 60, 75, 75, 300]);
    finder.leaderNamed("a", 2000);
    assert.deepEqual([plan(finder, 2000).wakeAt, pause(2000)], [2020, 75]);
    finder.leaderNamed("a", 2000); // no news
    assert.deepEqual(plan(finder, 2000, [standby("a")]), idleUntil(2075));
    finder.served();
    assert.equal(pause(2000), 15);
  });
});

describe("spare", () => {
  it("leaves a silent node alone for a moment", () => {
    const finder = searching("abc", 2000);
    assert.deepEqual([0, 399, 400].map((now) => dials(finder, now, [standby("a"), standby("b", { silentSince: 0 })])), ["c", "", "b"]);
    const patient = searching("abc", 1000);
    const slow = [standby("a"), standby("b", { silentSince: 0, roundTrip: 100 })];
    assert.deepEqual([0, 799, 800].map((now) => dials(patient, now, slow)), ["c", "", "b"]);
  });

  it("follows a node to another position", () => {
    const finder = searching("a");
    finder.resolved("a", ["2"], 0);
    finder.dialEnded(target("a"), 1n);
    finder.resolved("a", ["1", "2"], 0);
    assert.equal(dials(finder, 0, [standby("a")]), "a");
  });
});

describe("balancer", () => {
  const sessions = [standby("a"), standby("b")];

  it("may be the only endpoint", () => assert.equal(dials(searching("a"), 0, sessions), "a"));

  it("may hide the named leader", () => {
    for (const [leader, expected] of [["x", "ab"], ["a", "ab"], ["c", ""]]) {
      const finder = searching("abc");
      finder.leaderNamed(leader, 0);
      assert.doesNotMatch(dials(finder, 400, sessions), /a/);
      finder.leaderNamed(leader, 400);
      assert.equal(dials(finder, 400, sessions), expected);
    }
  });

  it("is dialed again once the named leader has failed", () => {
    for (const [endpoints, expected] of [["ab", "ax"], ["abx", "x"]]) {
      const finder = searching(endpoints);
      finder.leaderNamed("x", 0);
      finder.failed(target("a"), 0);
      assert.equal(dials(finder, 100, sessions), "x");
      finder.dialEnded(target("x"), 0n);
      finder.failed(target("x"), 100);
      assert.equal(dials(finder, 200, sessions), expected);
    }
  });

  it("may show no sign", () => {
    const finder = searching("ab");
    assert.deepEqual([1999, 2000].map((now) => dials(finder, now, sessions)), ["", "ab"]);
    assert.equal(plan(finder, 2000, sessions).wakeAt, 4000);
  });
});

describe("members", () => {
  it("are dialed after an ordinary leader change would have ended", () => {
    const finder = searching("a", 100);
    finder.members(["a", "b", "c"]);
    assert.deepEqual([0, 1199, 1200].map((now) => dials(finder, now)), ["a", "", "bc"]);
  });

  it("are those of the latest list", () => {
    const finder = searching("a");
    finder.members(["a", "b", "c"]);
    finder.members(["c", "d"]);
    assert.deepEqual([0, 1000].map((now) => dials(finder, now)), ["a", "cd"]);
  });

  it("become hints when they are named as the leader", () => {
    const finder = searching("a");
    finder.members(["b", "c"]);
    finder.leaderNamed("b", 0);
    finder.members([]);
    assert.deepEqual([0, 1000].map((now) => dials(finder, now)), ["ab", ""]);
  });

  it("can be postponed, unlike endpoints", () => {
    const finder = searching("a");
    finder.members(["b", "c"]);
    assert.deepEqual([["a", "b"], []].map((postponed) => dials(finder, 1000, [], { postponed })), ["ac", "b"]);
  });

  it("get no refill and no lookup", () => {
    const finder = searching("a");
    finder.members(["b"]);
    finder.endSearch(0);
    const refills = [1, 2, 3, 4, 5, 6].map((minutes) => plan(finder, minutes * 60_000, [standby("a")]));
    assert.deepEqual([refills.map(names).join(""), refills.flatMap(({ resolve }) => resolve)], ["", ["a"]]);
  });
});

describe("last-known-addresses", () => {
  const formers = (addresses) => addresses.filter(({ former }) => former).map(({ name, ip }) => name + ip);

  it("makes member addresses of the former ones, once", () => {
    const finder = searching("a");
    finder.notFound("a", ["1", "2"]);
    finder.notFound("a", ["1", "2"]);
    finder.members(["b"]);
    finder.leaderNamed("a", 0);
    assert.deepEqual([99, 100].map((now) => formers(plan(finder, now).dial)), [[], ["a1", "a2"]]);
  });

  it("spares them for a silent session, but not for a standby session", () => {
    const finder = searching("a");
    finder.notFound("a", ["1"]);
    finder.dialEnded({ ...target("a"), former: true }, NODES.a);
    assert.deepEqual(formers(plan(finder, 999, [standby("a")]).dial), []);
    const sessions = [standby("a", { silentSince: 900 }), standby("a")];
    assert.deepEqual(sessions.map((session) => formers(plan(finder, 1000, [session]).dial)), [[], ["a1"]]);
  });

  it("drops them with the next answer, or with their name", () => {
    const finder = searching("a");
    finder.members(["b", "c"]);
    for (const name of "abc") finder.notFound(name, ["1"]);
    finder.resolved("a", ["1"], 0);
    finder.members(["c"]);
    finder.leaderNamed("c", 0);
    assert.deepEqual(formers(finder.addresses.filter(({ member }) => member)), ["c1"]);
    assert.ok(finder.isMember({ ...target("a"), former: true }));
  });
});

describe("listen", () => {
  it("until an announcement", () => {
    for (const [spreadMs, deadline, until] of [[1000, Infinity, 2500], [60_000, Infinity, 5000], [1000, 3000, 1000]]) {
      const finder = searching("abc", spreadMs);
      assert.deepEqual(plan(finder, 0, [standby("a")], { urgent: false, deadline }), idleUntil(until));
      finder.followerView(1n, true, 100);
      assert.equal(dials(finder, 100, [standby("a")], { urgent: false, deadline }), "bc");
    }
  });

  it("needs a standby session", () => {
    assert.equal(dials(searching("abc", 1000), 0, [standby("a", { silentSince: 0 })], { urgent: false }), "bc");
  });
});

describe("refill", () => {
  it("slows down until a session ends", () => {
    const finder = searching("abc", 100);
    const sessions = [standby("a"), standby("b")];
    finder.leaderNamed("x", 0);
    finder.endSearch(0);
    let now = 0;
    for (const seconds of [3, 5, 9, 17, 33, 61, 61]) {
      now += seconds * 1000;
      assert.deepEqual(plan(finder, now - 1, sessions), idleUntil(now));
      const due = plan(finder, now, sessions);
      assert.deepEqual([names(due), due.resolve.length > 0], ["c", seconds === 61]);
      finder.dialEnded(target("c"), 0n);
    }
    finder.sessionEnded(now);
    assert.equal(plan(finder, now).wakeAt, now + 3000);
  });

  it("resolves a name that has shrunk, and dials only for subscriptions", () => {
    const finder = new Finder(["a", "b"], () => 0.5);
    finder.resolved("a", ["1", "2"], 0);
    finder.resolved("a", ["1"], 0);
    assert.deepEqual(plan(finder, 2000), { ...idleUntil(6000), resolve: ["a"] });
  });
});
