package client

// The requests of scheduled runs; see section 22 of wire/PROTOCOL.md. Package clienthook exposes them to the command.

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// A scheduledRun makes an acquire a wire.OpRun, and a release a wire.OpSuccess.
type scheduledRun struct {
	jobs.Run
	succeededAt time.Duration // of a release
}

func withRun(run jobs.Run) AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig {
		a.run = &scheduledRun{Run: run}
		return a
	}}
}

func withResults(results *jobs.Reporter) AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig {
		a.results = results
		return a
	}}
}

// encodeRun turns req into the request for the call's scheduled run.
func (k *call) encodeRun(req *wire.Request, wait, now time.Duration) {
	req.PeriodMS = wholeMilliseconds(k.run.Period)
	req.CallMS = ageMilliseconds(now - k.run.CalledAt)
	k.extend(req, wait, now)

	req.Op = wire.OpRun
	if k.op == wire.OpRelease {
		req.Op = wire.OpSuccess
		req.AgeMS = ageMilliseconds(now - k.run.succeededAt)
	}
}

// ageMilliseconds rounds d down to milliseconds, and clamps it to what a frame can carry.
func ageMilliseconds(d time.Duration) uint32 {
	return uint32(min(max(d.Milliseconds(), 0), math.MaxUint32))
}

// receiveDone handles the reply that describes a job's recorded success. Requires c.mu.
func (k *call) receiveDone(reply *wire.Reply) {
	if k.op == wire.OpRelease {
		k.reply.Op = reply.Op
		k.settle(nil, nil)
		return
	}
	k.settle(ErrRefused, jobs.DoneOf(reply))
}

// isSkip reports whether err is the answer that a job has succeeded within its period.
func isSkip(err error) bool {
	_, isDone := errors.AsType[*jobs.Done](err)
	return isDone
}

// endsRun reports whether cause answers a run request, whatever has become of its earlier attempts.
func endsRun(cause error) bool {
	refusal, isRefusal := errors.AsType[*wire.Refusal](cause)
	isUnknown := isRefusal && refusal.Code == wire.CodeUnknownRun
	return isSkip(cause) || isUnknown
}

// reportNotStarted implements clienthook.ReportNotStarted.
func (c *Client) reportNotStarted(ctx context.Context, key string) error {
	k := &call{op: wire.OpNotStarted, key: key, attemptTimeout: maxAttemptTimeout}
	return c.request(ctx, k, wire.ValidKey(key))
}
