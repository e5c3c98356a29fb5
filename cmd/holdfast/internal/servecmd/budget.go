package servecmd

import (
	"cmp"
	"regexp"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/internal/bytesize"
)

// This file predicts the memory budget of a node that is not this process, for a rebuild from a backup.

// MemoryBudgetVariable sets --memory-budget.
const MemoryBudgetVariable = "HOLDFAST_MEMORY_BUDGET"

// localMemoryBudget returns the budget with which this machine's node would start, or 0 if it would have none.
// Unless the systemd unit with these properties starts the node, this process stands for it, as in a container.
func (c *serveConfig) localMemoryBudget(env *cli.Env, properties string, available int) int {
	configured := c.frontend.MemoryBudget

	// The variable overrides the unit too, so that the operator can always correct the prediction.
	if c.isStartedBy(parseUnit(properties)) && env.Getenv(MemoryBudgetVariable) == "" {
		return ServiceMemoryBudget(properties, configured, available)
	}

	goLimit, _ := bytesize.Parse(env.Getenv("GOMEMLIMIT")) // 0 if it is unset or "off"
	return cmp.Or(configured, DefaultMemoryBudget(goLimit, available))
}

// ServiceMemoryBudget returns the budget of a node, given the properties of its systemd unit, if any, the budget in its
// configuration file, and the machine's memory. In the arguments and in the result, 0 means none.
func ServiceMemoryBudget(properties string, inFile, machine int) int {
	size := func(name string) int {
		assignment := regexp.MustCompile(name + `[= ]([\d.]+(?i: ?[kmgt]?i?b?))\b`).FindStringSubmatch(properties)
		if assignment == nil { // also for "infinity"
			return 0
		}
		bytes, _ := bytesize.Parse(assignment[1])
		return bytes
	}

	available := min(machine, cmp.Or(size(`\bMemoryMax`), machine))
	byDefault := DefaultMemoryBudget(size(`\bGOMEMLIMIT`), available)
	return cmp.Or(size("--memory[-_]budget"), size(MemoryBudgetVariable), inFile, byDefault)
}
