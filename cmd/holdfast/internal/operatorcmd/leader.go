package operatorcmd

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/rotation"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

func newLeader(env *cli.Env) *cobra.Command {
	transfer := &cobra.Command{
		Use:   "transfer [NODE]",
		Short: "Transfer leadership to another node",
		Long: `Transfer leadership to NODE, or to a reachable voter that is up to date. Grants
carry over, and waiting clients continue to wait at the new leader.

With thousands of TLS clients, choose a node that has run for at least a minute.
Clients that have not yet reconnected to it may fail to renew their locks in time.

With --each, make every voter the leader in turn, and end at the present one. A
voter passes if your running jobs renew their locks under it, and none of its
advertised addresses leads to another node. If a regular renewal is 2 s overdue,
or after Ctrl-C, the leadership moves back at once, so that jobs with the default
lease run on. A voter that lacks the leader's --http-addr, or has a lower
--max-lease, is not made the leader, and fails if clients are known to need that
setting. The exit code is 1 if a voter fails, and 69 if a failover is not safe or
the test could not be finished.`,
		Args: cli.RangeArgs(0, "NODE"),
	}
	o := connect.LeaderFlags(env, transfer)
	out := cli.OutputFlag(env, transfer)
	var each bool
	env.Flags(transfer).Bool(&each, "each", "Test that running jobs follow the leadership to every voter")

	transfer.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case each && len(args) > 0:
			return exit.Usagef("--each tests all voters: leave out either it or NODE")
		case each:
			return transferToEach(cmd.Context(), o, out)
		}

		done, err := o.TransferLeadership(cmd.Context(), strings.Join(args, ""))
		if err != nil {
			return err
		}
		return out.Print(done, changeLine(done))
	}
	return parent("leader", "Manage cluster leadership", "Manage cluster leadership.", transfer)
}

func transferToEach(ctx context.Context, o *adminclient.Client, out *cli.Output) error {
	cli.CatchSIGPIPE() // a reader that has gone must not leave an untested voter in the lead
	ctx, stop := cli.Interruptible(ctx)
	defer stop()

	progress := out.Out
	if out.JSON() {
		progress = out.Err
	}
	res, err := rotation.Run(ctx, rotation.Config{
		Admin:    o,
		Patience: o.Timeout,
		Progress: func(line string) { _ = cli.WriteLines(progress, []string{line}) },
		Warn:     func(w warnings.Warning) { out.Warnf("%v", w) },
	})

	var unprinted error
	if res != nil {
		unprinted = out.Printf(res, "%v (cluster %s)", res, escape.Text(res.Cluster))
	}

	leaderIsSafe := res == nil || res.Leader != ""
	switch {
	case cli.Interrupted(ctx) != nil && leaderIsSafe:
		return cli.Interrupted(ctx)
	case res == nil:
		return err
	case res.Failure() != nil:
		failure := errors.New("jobs are at risk whenever " + res.Failure().Node + " leads: correct that, and repeat the command")
		return exit.Errorf(exit.NotHeld, "%s", exit.OneLine(errors.Join(failure, err)))
	case err != nil:
		return exit.Errorf(exit.Unavailable, "%s", exit.OneLine(err))
	}
	return unprinted
}
