package httpapi

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// This file translates the requests of scheduled runs; see section 22 of wire/PROTOCOL.md.
//
// The front end records a success even for a token that is gone, because a client says how old that success is. An HTTP
// caller may repeat its request unchanged at any later time, and a marker from such a request would skip the next scheduled
// run. So only a token that holds the key records a success. For any other token, the marker is only read.
//
// Two facts must outlast a request, and a change of leader. The owner of a grant carries each of them: that of a run
// ends with the run's period, and that of a marker is the token of the run that it records.

// period returns the field once, in milliseconds.
func (f *fields) period() uint32 {
	if n := len(f.key()); n > jobs.MaxOnceKeyLen {
		f.failf("key has %d bytes: with once, use at most %d", n, jobs.MaxOnceKeyLen)
	}
	return f.millis("once", 0, wire.MinLeaseMS, wire.MaxLeaseMS)
}

// makeRun turns an acquire into the request to run a job.
func makeRun(req *wire.Request, f *fields) {
	if req.Limit > 1 {
		f.failf("once runs a job on one machine at a time: remove shared or limit")
	}
	if !f.given("wait") {
		req.WaitMS = uint32(clientconf.OnceWait(0, 0, millis(req.LeaseMS)).Milliseconds())
	}

	req.Op = wire.OpRun
	req.Limit = 0
	req.PeriodMS = f.period()
}

// makeReport turns a release into the report of a job's result.
func makeReport(req *wire.Request, f *fields) {
	result := jobs.Result{Scheduled: f.given("once")}
	switch f.values["result"] {
	case jobs.Succeeded.String():
		f.require("once", "the same as to /v1/acquire; nothing was recorded or released")
		result.Kind = jobs.Succeeded
		req.Op = wire.OpSuccess
		req.PeriodMS = f.period()
	case jobs.Failed.String():
		if result.Scheduled {
			f.period() // a wrong value must not go unnoticed until the job succeeds
		}
		result.Kind = jobs.Failed
		req.Op = wire.OpReport
	default:
		f.failf(`result is missing or invalid: pass "succeeded" or "failed"; nothing was recorded or released`)
	}
	req.Result = result.Pack()
}

// requestRun acquires a job's key, unless the job has a recorded success.
func (x *exchange) requestRun(req *wire.Request) {
	req.Owner = req.Owner<<32 | uint64(req.PeriodMS)
	req.CallMS = x.waiting.soFarMS()
	x.execute(req)
}

// reportSuccess records the success of a run that holds its key, and releases the key.
func (x *exchange) reportSuccess(req *wire.Request) {
	run, ok := x.firstHolder(req.Text, req.Token-1)
	if !ok {
		return
	}
	if run.Token != req.Token || run.Released {
		x.confirmSuccess(req)
		return
	}
	if uint32(run.Owner) != req.PeriodMS {
		x.fail(badRequest, "token %d was not acquired with a once of %s: pass the same once to /v1/acquire and /v1/release; nothing was recorded or released",
			req.Token, millis(req.PeriodMS))
		return
	}

	x.label = run.Label // the marker says who has completed the job
	req.Owner = req.Token
	req.AgeMS = x.waiting.soFarMS()
	req.CallMS = max(uint32(min(run.AgeMS, math.MaxUint32)), req.AgeMS)
	x.execute(req)
}

// confirmSuccess answers the report of a run that no longer holds its key. It succeeds only if that same run has the marker.
func (x *exchange) confirmSuccess(req *wire.Request) {
	marker, ok := x.firstHolder([]byte(string(req.Text)+jobs.MarkerSuffix), 0)
	if !ok {
		return
	}
	if jobs.IsDone(marker.Value) && marker.Owner == req.Token {
		_ = x.answer(req, &wire.Reply{Op: wire.OpReleased})
		return
	}

	// A deposed leader lists stale holders. A renewal goes through the log, so its refusal is definitive.
	reply := x.ask(x.r.Context(), &wire.Request{Op: wire.OpKeepExt, Owner: 1, Text: req.Text, Token: req.Token, LeaseMS: wire.MinLeaseMS})
	if reply.Op == wire.OpKept {
		x.noReply(req)
		return
	}
	_ = x.answer(req, &reply)
}

// firstHolder returns the key's oldest holder whose token is above after, or the zero Holder. If ok is false, it has responded.
func (x *exchange) firstHolder(key []byte, after uint64) (first wire.Holder, ok bool) {
	req := &wire.Request{Op: wire.OpHolders, Owner: 1, Text: key, Token: after}
	reply := x.ask(x.r.Context(), req)
	if reply.Op != wire.OpPage {
		_ = x.answer(req, &reply)
		return first, false
	}

	page, err := wire.ParsePage(reply.Text)
	if err != nil {
		x.fail(indeterminate, "list the holders: %v", err)
		return first, false
	}
	if len(page) > 0 {
		first = page[0]
	}
	return first, true
}

type completedBody struct {
	errorBody
	Label       string    `json:"label"`
	SucceededAt time.Time `json:"succeeded_at"`
}

// skip answers an acquire whose job has a recorded success. The message escapes the label, because callers print it.
func (x *exchange) skip(req *wire.Request, reply *wire.Reply) {
	done := jobs.DoneOf(reply)
	succeededAt := time.Now().Add(-done.Age).UTC().Truncate(time.Second)
	text := fmt.Sprintf("%s has completed the job: skip this run", escape.Text(cmp.Or(done.Label, "another client")))
	warning := done.NextTickWarning(millis(x.waiting.soFarMS()), millis(req.PeriodMS), "the period")
	if warning != "" {
		text += "; warning: " + warning
	}
	_ = x.respond(completed.status, completed.code, completedBody{errorBody{completed.code, text}, done.Label, succeededAt})
}
