// Package workload has moved to package verify. It remains for compatibility.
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
