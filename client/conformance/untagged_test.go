//go:build !integration

package conformance

import (
	"errors"
	"flag"
)

// Without the tag this package has no tests, so go test would report success for any adapter.
func init() {
	flag.Func("adapter", "needs the build tag integration", func(string) error {
		return errors.New("the suite was not compiled: run go test with -tags hashicorpmetrics,integration")
	})
}
