//go:build integration

package clustertest

import (
	"flag"
	"math/rand/v2"
	"strings"
	"testing"
)

var (
	scaleFlag  = flag.String("scale", "test", "size of the fault tests: test, long or soak")
	roundsFlag = flag.Int("rounds", 0, "rounds per fault test; 0 uses the number for -scale")
	seedFlag   = flag.Uint64("seed", 0, "seed of the tests with random faults; 0 draws one and logs it")
)

// amount is a quantity at each -scale, for runs of seconds, minutes and hours.
type amount struct{ test, long, soak int }

func (a amount) now(t testing.TB) int {
	t.Helper()
	switch *scaleFlag {
	case "test":
		return a.test
	case "long":
		return a.long
	case "soak":
		return a.soak
	}
	t.Fatalf("-scale %s: use test, long or soak", *scaleFlag)
	return 0
}

// rounds returns the amount, unless -rounds overrides it.
func (a amount) rounds(t testing.TB) int {
	if *roundsFlag > 0 {
		return *roundsFlag
	}
	return a.now(t)
}

// seed returns -seed or a random seed, and logs how to reproduce the run.
func seed(t *testing.T) uint64 {
	s := *seedFlag
	if s == 0 {
		s = rand.Uint64N(1_000_000_000) + 1
	}
	args := "-scale " + *scaleFlag
	if *transportFlag != "" {
		args += " -transport " + *transportFlag
	}
	t.Logf("repeat with: go test -tags hashicorpmetrics,integration -race ./internal/tests/clustertest -run '^%s$' -args %s -seed %d",
		strings.ReplaceAll(t.Name(), "/", "$/^"), args, s)
	return s
}
