// Package conformance is the suite that defines an official client. It consists of tests and has no
// API. README.md describes how to run it and the adapter protocol.
//
// Each case checks one named rule of wire/PROTOCOL.md, section 15. It starts its own adapter process,
// and its own scripted nodes (internal/script) or real cluster. TestEveryRuleHasACase ties the rules to
// the cases. TestFaultsAreCaught shows that the cases can fail: internal/faulty is a small client with
// at least one switchable fault per rule.
//
// # Writing a case
//
// A case must hold on an overloaded machine, where any step can take seconds:
//
//   - Use require for orders, and for bounds that a delay cannot break. A request was sent no later than
//     a node read it, and a call started no earlier than its command was written.
//   - Use assume for what a starved client may legitimately miss, such as a grant with a short lease.
//     The case is then repeated, and fails only if it misses every time.
//   - Check only what the rule requires. A client may open several sessions, ping at any time, and choose
//     between equivalent ops.
package conformance
