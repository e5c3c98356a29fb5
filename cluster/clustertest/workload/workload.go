// Package workload has moved to package verify. It remains for compatibility.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// Deprecated: Use [verify.RunWorkload].
package workload

import (
	"context"

	"github.com/holdfast-lock/holdfast/cluster/verify"
)

// Config is an alias of [verify.Workload].
type Config = verify.Workload

// Run calls [verify.RunWorkload].
func Run(ctx context.Context, cfg Config) { verify.RunWorkload(ctx, cfg) }
