package loadcmd

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync/atomic"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/drill"
)

// runUntilSecondInterrupt is drill.Run, but abandons the cleanup if SIGINT arrives after ctx has ended. Other signals do
// not count, because a closing terminal and timeout(1) send theirs twice. It prints the commands that are left to run.
func runUntilSecondInterrupt(ctx context.Context, env *cli.Env, cfg drill.Config) (*drill.Report, error) {
	cli.CatchSIGPIPE() // Ctrl-C also ends the tee in "holdfast drill | tee log"
	var pending atomic.Pointer[[]string]
	pending.Store(new([]string))
	cfg.OnPending = func(commands []string) { pending.Store(&commands) }
	defer func() { printPending(env, *pending.Load()) }()

	var rep *drill.Report
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		rep, err = drill.Run(ctx, cfg)
	}()
	select {
	case <-done:
		return rep, err
	case <-ctx.Done():
	}

	again := make(chan os.Signal, 1)
	signal.Notify(again, os.Interrupt)
	defer signal.Stop(again)
	env.Warnf("reverting the faults and writing the report; press Ctrl-C again to exit at once")
	select {
	case <-done:
		return rep, err
	case <-again:
		return nil, ctx.Err()
	}
}

func printPending(env *cli.Env, commands []string) {
	if len(commands) == 0 {
		return
	}
	env.Warnf("nodes may still be out of service; run these commands, then check holdfast status:")
	for _, command := range commands {
		fmt.Fprintln(env.Err, "  "+command)
	}
}
