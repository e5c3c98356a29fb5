package command

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// retryFlags is adminFlags plus --timeout, for a read-only command that calls retry.
func (a *app) retryFlags(cmd *cobra.Command, timeout time.Duration) (*adminClient, *settings.Table) {
	o, shared := a.adminFlags(cmd)
	o.timeout = timeout
	local := settings.NewLocal()
	local.Duration(&o.timeout, "timeout", "Maximum time to retry while no leader is reachable; then any node's answer is used")
	a.bind(cmd, local)
	return o, shared
}

// retry calls the read-only f once a node has a leader, and again while f finds the cluster unavailable. At the
// timeout it calls f a last time even without a leader, so that f can use a node's stale state or explain the
// failure. With a timeout of 0, that is the only call.
func (o *adminClient) retry(ctx context.Context, f func() error) error {
	for end := time.Now().Add(o.timeout); time.Now().Before(end) && ctx.Err() == nil; {
		statuses, err := o.usableNodes(ctx)
		if isRefusal(err) {
			break
		}
		if slices.ContainsFunc(statuses, nodeStatus.hasLeader) {
			err := f()
			if code, _ := exitStatus(err); code != ExitUnavailable {
				return err
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryInterval):
		}
	}
	return f()
}
