// Package systemtest tests whole clusters and the Go client together, in virtual time. It has only tests.
//
// Run, Cluster, Node and the other exported names come from the harness, internal/testutil/virtual, whose
// documentation has an example and the rules for a test that cannot flake. failover_test.go is a good first read.
//
// Tests share no state, so begin each with t.Parallel. "make test-system" passes -short, with which the slowest tests omit
// cases that only vary another one. "make test-cases" runs all cases every night.
//
// # Fault tests
//
// TestFaults injects one kind of fault at a time under load, and TestNemesis a random mix. Package verify checks
// each history. A seed fixes the sequence of faults and the clients' choices, but not the order of goroutines, so
// repeat a failing seed with -count. The same holds for TestNemesisProgress, which checks that no job is killed,
// and for TestNemesisJobs, which checks that no two jobs overlap:
//
//	go test -tags hashicorpmetrics ./internal/tests/systemtest -seeds 200
//	go test -tags hashicorpmetrics ./internal/tests/systemtest -run TestNemesis -seed 4711 -count 20 -artifacts
package systemtest
