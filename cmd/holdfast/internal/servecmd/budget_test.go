package servecmd

import (
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
)

func TestLocalMemoryBudget(t *testing.T) {
	const unit = "ExecStart={ argv[]=holdfast serve --config /node.yaml ; }\nMemoryMax=10000\n"
	const withBudget = unit + "Environment=HOLDFAST_MEMORY_BUDGET=7000\n"
	for name, c := range map[string]struct {
		file, properties, variable string
		configured, want           int
	}{
		"a container's limit":         {"", "", "", 0, 26400},
		"a container's GOMEMLIMIT":    {"", "", "GOMEMLIMIT=1000B", 0, 300},
		"GOMEMLIMIT is off":           {"", "", "GOMEMLIMIT=off", 0, 26400},
		"the unit's limit":            {"/node.yaml", unit, "", 0, 2640},
		"the unit has no GOMEMLIMIT":  {"/node.yaml", unit, "GOMEMLIMIT=1000B", 0, 2640},
		"the unit of another node":    {"/other.yaml", withBudget, "", 0, 26400},
		"the unit overrides the file": {"/node.yaml", withBudget, "", 5000, 7000},
		"the operator's variable":     {"/node.yaml", withBudget, "HOLDFAST_MEMORY_BUDGET=9000", 9000, 9000},
	} {
		cfg := serveConfig{file: c.file}
		cfg.frontend.MemoryBudget = c.configured
		env := &cli.Env{Environ: []string{c.variable}}
		if got := cfg.localMemoryBudget(env, c.properties, 100000); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestServiceMemoryBudget(t *testing.T) {
	const (
		flag     = "ExecStart={ path=holdfast ; argv[]=holdfast serve --memory-budget 1.5KiB ; ignore_errors=no }\n"
		variable = `Environment=A=1 "HOLDFAST_MEMORY_BUDGET=2 kB" B=1` + "\n"
	)
	for _, c := range []struct {
		properties   string
		inFile, want int
	}{
		{"", 0, 26400},
		{"MemoryMax=infinity\nEnvironment=\n", 0, 26400},
		{"StartupMemoryMax=100\nMemoryMax=10000\n", 0, 2640},
		{"MemoryMax=999999\n", 0, 26400},
		{"Environment=GOMEMLIMIT=1000B A=1\n", 0, 300},
		{"MemoryMax=10000\n", 5000, 5000},
		{variable, 5000, 2000},
		{variable + flag, 5000, 1536},
		{"ExecStart={ argv[]=holdfast serve --memory-budget=90000 --insecure }\n", 0, 90000},
	} {
		if got := ServiceMemoryBudget(c.properties, c.inFile, 100000); got != c.want {
			t.Errorf("%q, with %d in the file: got %d, want %d", c.properties, c.inFile, got, c.want)
		}
	}
}
