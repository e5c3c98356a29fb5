// Package conformance is the suite that defines an official client. It consists of tests and has no
// API. README.md describes how to run it and the adapter protocol.
//
// Each case checks one named rule of wire/PROTOCOL.md, section 15. It starts its own adapter process,
// and its own scripted nodes (internal/script) or real cluster. TestEveryRuleHasACase ties the rules to
// the cases. TestFaultsAreCaught shows that the cases can fail: internal/faulty is a small client with
// at least one switchable fault per rule.
//
// TestJobs uses the same adapters to run the jobs of all clients side by side against real nodes. A row of jobFaults
// injects a fault into a testbed, and one contest per client records the outcome.
//
// # Writing a case
//
// A case runs once, so that it also catches a client that breaks a rule only sometimes. It must hold on a
// busy machine:
//
//   - Prefer orders, and bounds that a delay cannot break. A request was sent no later than a node read it,
//     and a call started no earlier than its command was written.
//   - Where a rule sets a time limit, leave a correct client hundreds of milliseconds to spare, and make
//     leases last for seconds.
//   - Check only what the rule requires. A client may open several sessions, ping at any time, and choose
//     between equivalent ops.
package conformance
