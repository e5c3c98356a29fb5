package servecmd

import "testing"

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
