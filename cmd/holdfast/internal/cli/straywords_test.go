package cli

import (
	"runtime"
	"slices"
	"testing"

	"github.com/spf13/pflag"
)

func TestListKeysAllocatesLinearly(t *testing.T) {
	allocated := func(keys int) uint64 {
		args := slices.Repeat([]string{"job"}, keys)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := ListKeys(pflag.NewFlagSet("", pflag.ContinueOnError), args)
		runtime.ReadMemStats(&after)
		if err != nil {
			t.Fatal(err)
		}
		return after.TotalAlloc - before.TotalAlloc
	}
	few := allocated(200)
	many := allocated(2000)
	if many > 40*few {
		t.Errorf("200 keys allocate %d bytes, and ten times as many %d", few, many)
	}
}
