//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	if args := os.Getenv(holderVariable); args != "" {
		fmt.Fprintln(os.Stderr, holder(args))
		os.Exit(1)
	}
	code := Main(m)
	if code == 0 {
		// TestEntryOfNewerVersion makes a node fail-stop in this process. A goroutine that waits for one
		// of its entries then blocks forever.
		if err := goleak.Find(goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error")); err != nil {
			println(err.Error())
			code = 1
		}
	}
	os.Exit(code)
}
