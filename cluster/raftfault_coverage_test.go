package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// The events without which a run proves too little.
const (
	coverGrants         = "grants"
	coverTerms          = "terms with a leader"
	coverConfigurations = "configuration changes"
	coverSnapshots      = "snapshots installed"
	coverLateSnapshot   = "RPCs held across a snapshot"
	coverLateTerm       = "RPCs held across a term"
)

// faultCoverage counts what has happened.
type faultCoverage struct {
	parent *faultCoverage // counts the same; may be nil

	mu     sync.Mutex
	counts map[string]int
}

func (c *faultCoverage) add(what string) {
	if c.parent != nil {
		c.parent.add(what)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[string]int{}
	}
	c.counts[what]++
}

func (c *faultCoverage) missing() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	required := []string{coverGrants, coverTerms, coverConfigurations, coverSnapshots, coverLateSnapshot, coverLateTerm}
	for _, kind := range rpcKinds {
		required = append(required, "late "+string(kind))
	}
	return slices.DeleteFunc(required, func(what string) bool { return c.counts[what] > 0 })
}

func (c *faultCoverage) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var parts []string
	for _, what := range slices.Sorted(maps.Keys(c.counts)) {
		parts = append(parts, fmt.Sprintf("%s %d", what, c.counts[what]))
	}
	return strings.Join(parts, ", ")
}
