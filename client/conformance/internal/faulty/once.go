package faulty

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// skipped is the kind of error with which an acquire passes on the reply D.
const skipped = "skipped"

// runJob executes the commands once and run.
func (c *Client) runJob(ctx context.Context, cmd adapter.Command, emit func(adapter.Reply)) adapter.Reply {
	cmd.Retry = true
	cmd.Listed = cmd.Listed || cmd.Op == "once" || c.has("list-every-job")
	if cmd.UnsetWait && !c.has("usual-wait-for-once") {
		cmd.UnsetWait = false
		cmd.WaitMS = max(3600_000, 3*(cmd.AtMostMS+cmd.LeaseMS))
	}

	start := time.Now()
	l, kind := c.acquire(ctx, cmd, start)
	if kind == skipped || (kind == adapter.Timeout && c.has("timeout-is-a-skip")) {
		return adapter.Reply{}
	}
	if l == nil {
		return adapter.Reply{Error: kind}
	}

	result, kind := c.callFunction(ctx, cmd, l, emit)
	if cmd.Op == "once" && (result == jobs.Succeeded || c.has("anything-is-a-success")) {
		return adapter.Reply{Ran: true, Error: l.record(cmd, start)}
	}
	if l.result != jobs.Unreported {
		l.result = result
	}
	l.release(millis(cmd.AtLeastMS))
	return adapter.Reply{Error: kind}
}

// callFunction waits for finish, and returns the job's result and the kind of error.
func (c *Client) callFunction(ctx context.Context, cmd adapter.Command, l *lock, emit func(adapter.Reply)) (jobs.Kind, string) {
	fail := make(chan bool)
	c.locks.Store(cmd.ID, fail)
	l.scoped.Store(true)
	maximum := time.AfterFunc(millis(cmp.Or(cmd.AtMostMS, wire.MaxLeaseMS)), l.reachMaximum)
	emit(adapter.Reply{ID: cmd.ID, Token: l.token})
	go l.monitor(func() { emit(adapter.Reply{Lost: cmd.ID}) })

	switch failed := <-fail; {
	case !maximum.Stop() && !c.has("overrun-is-a-success"):
		return jobs.Overran, adapter.NotHeld
	case !l.held() && !c.has("overrun-is-a-success"):
		return jobs.Lost, adapter.NotHeld
	case ctx.Err() != nil && !c.has("stop-is-a-success"):
		return jobs.Stopped, adapter.Cancelled
	case failed:
		return jobs.Failed, adapter.Failed
	}
	return jobs.Succeeded, ""
}

// record reports a success, and returns the kind of error.
func (l *lock) record(cmd adapter.Command, calledAt time.Time) string {
	succeededAt := time.Now()
	limit := time.Minute
	if l.c.has("give-up-the-success") {
		limit = transport
	}
	defer l.manual.Store(true)

	attempts := 0
	reply, _, kind := l.c.request(l.session.name, succeededAt.Add(limit), func() wire.Request {
		attempts++
		req := wire.Request{
			Op: wire.OpSuccess, Token: l.token, Text: []byte(l.key), Result: jobs.Result{Kind: jobs.Succeeded, Scheduled: true}.Pack(),
			PeriodMS: uint32(cmd.PeriodMS), CallMS: ageMS(calledAt), AgeMS: ageMS(succeededAt),
		}
		if l.c.has("ageless-success") {
			req.AgeMS = 0
		}
		return req
	})

	switch {
	case reply.Op == wire.OpDone && (attempts == 1 || l.c.has("repeat-is-a-loss")):
		return adapter.NotHeld
	case kind == "" || l.c.has("hide-unrecorded"):
		return ""
	}
	return adapter.NotRecorded
}

// makeRun turns an acquire into the request for a scheduled run.
func (a *acquisition) makeRun(req *wire.Request) {
	req.Op = wire.OpRun
	req.PeriodMS = uint32(a.PeriodMS)
	if !a.has("ageless-call") {
		req.CallMS = ageMS(a.start)
	}
}

// warnOfNextTick follows the rule once-next-tick. No case lasts a minute, so the client warns only once.
func (a *acquisition) warnOfNextTick(reply wire.Reply) {
	done := jobs.DoneOf(&reply)
	callAge := time.Since(a.start)
	if a.has("ignore-own-age") {
		callAge = 0
	}
	if a.has("always-advise-a-shorter-period") {
		done.Age = callAge
	}

	warning := done.NextTickWarning(callAge, millis(a.PeriodMS), "the period")
	if warning == "" || a.has("silent-skip") {
		return
	}
	hadWarned := a.warnedOfTick.Swap(true)
	if !hadWarned || a.has("warn-at-each-skip") {
		fmt.Fprintln(os.Stderr, a.Key, warning)
	}
}

func ageMS(t time.Time) uint32 { return uint32(time.Since(t).Milliseconds()) }
