package httpapi

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

const (
	period  = 10 * time.Second
	jobCall = `{"key":"jobs/a","once":10,"lease":30,"wait":0}`
)

// A run is a grant of the job of jobCall.
type run struct {
	s     *site
	token string
}

func (s *site) startRun(headers ...string) run {
	s.t.Helper()
	return run{s, s.do("acquire", jobCall, headers...).want(200).field("token")}
}

func (r run) body(fields string) string {
	return `{"key":"jobs/a","token":"` + r.token + `"` + fields + `}`
}

const success = `,"result":"succeeded","once":"10s"`

func (r run) succeed(headers ...string) response {
	r.s.t.Helper()
	return r.s.do("release", r.body(success), headers...)
}

func withWaited(path string, d time.Duration) string {
	return fmt.Sprintf("%s?waited_ms=%d", path, d.Milliseconds())
}

func onceTest(t *testing.T, test func(*testing.T, *site), configure ...func(*frontend.Config)) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) { test(t, newSite(t, configure...)) })
}

func TestWaitersTakeOverAndSkip(t *testing.T) {
	onceTest(t, func(t *testing.T, s *site) {
		first := s.startRun()
		s.do("acquire", jobCall).fails(timeout)
		second := s.send("acquire", `{"key":"jobs/a","once":10,"limit":1,"label":"web\u001b2"}`)
		s.awaitWaiters(1)
		third := s.send("acquire", `{"key":"jobs/a","once":10}`)
		s.awaitWaiters(2)

		time.Sleep(20 * time.Second)
		s.do("renew", first.body(`,"lease":30`)).want(200)
		time.Sleep(20 * time.Second) // beyond the default wait of a plain acquire
		s.do("release", first.body(`,"result":"failed"`)).want(200)
		succeededAt := time.Now().UTC().Format(time.RFC3339)
		run{s, second.response().want(200).field("token")}.succeed().want(200)

		who := `"label":"web\u001b2"`
		third.response().fails(completed, who, `web\\u{1b}2 has completed`, succeededAt)
		time.Sleep(period - time.Second)
		s.do("acquire", jobCall).fails(completed, who, succeededAt)
		time.Sleep(time.Second + prompt)
		s.startRun()
	})
}

func TestRepeatedSuccessChangesNothing(t *testing.T) {
	for name, delay := range map[string]string{"released": "", "released with a delay": `,"delay":10`} {
		t.Run(name, func(t *testing.T) {
			onceTest(t, func(t *testing.T, s *site) {
				r := s.startRun()
				s.do("release", r.body(success+delay)).want(200)
				time.Sleep(period - time.Second)
				r.succeed().want(200)
				time.Sleep(2 * time.Second)
				r.succeed().fails(notHeld)

				next := s.startRun()
				r.succeed().fails(notHeld)
				next.succeed().want(200)
				r.succeed().fails(notHeld)
			})
		})
	}
}

// Both requests find the key held, and the second is applied when the first has released it.
func TestConcurrentRepeatOfASuccess(t *testing.T) {
	onceTest(t, func(t *testing.T, s *site) {
		r := s.startRun()
		s.node.Set(true, nil)
		reports := []pending{s.send("release", r.body(success)), s.send("release", r.body(success))}
		time.Sleep(prompt)
		s.node.Set(false, nil)
		for _, report := range reports {
			report.response().want(200)
		}
		s.do("acquire", jobCall).fails(completed)
	})
}

func TestSuccessWithoutTheKeyIsNotRecorded(t *testing.T) {
	for name, end := range map[string]func(*run){
		"expired":       func(*run) { time.Sleep(31 * time.Second) },
		"failed":        func(r *run) { r.s.do("release", r.body(`,"result":"failed","once":10`)).want(200) },
		"released":      func(r *run) { r.s.do("release", r.body("")).want(200) },
		"never granted": func(r *run) { r.s.do("release", r.body("")).want(200); r.token += "0" },
	} {
		t.Run(name, func(t *testing.T) {
			onceTest(t, func(t *testing.T, s *site) {
				r := s.startRun()
				end(&r)
				r.succeed().fails(notHeld, "may run again")
				s.startRun().succeed().want(200)
				r.succeed().fails(notHeld, "may run again") // the marker is another run's
			})
		})
	}
}

func TestMistakenReportLosesNothing(t *testing.T) {
	onceTest(t, func(t *testing.T, s *site) {
		r := s.startRun()
		for fields, want := range map[string]string{
			`,"result":"succeeded"`:           "once is missing",
			`,"once":10`:                      "result is missing",
			`,"once":10,"result":""`:          "result is missing",
			`,"once":10,"result":"success"`:   "result is missing or invalid",
			`,"once":11,"result":"succeeded"`: "not acquired with a once of 11s",
		} {
			s.do("release", r.body(fields)).fails(badRequest, want, "nothing was recorded or released")
		}
		s.do("acquire", jobCall).fails(timeout)
		r.succeed().want(200)
	})
}

// A script that forgets once in its acquire would otherwise run the job on every machine, and never get an error.
func TestSuccessNeedsARun(t *testing.T) {
	onceTest(t, func(_ *testing.T, s *site) {
		for _, kind := range []string{`"limit":1`, `"limit":2`, `"shared":true`} {
			r := run{s, s.do("acquire", `{"key":"jobs/a",`+kind+`}`).want(200).field("token")}
			r.succeed().fails(badRequest, "not acquired with a once of 10s")
			s.do("release", r.body("")).want(200)
		}
		s.startRun()
	})
}

func TestLateSuccessCoversOnlyItsOwnCallers(t *testing.T) {
	onceTest(t, func(_ *testing.T, s *site) {
		r := s.startRun()
		succeededAt := time.Now().UTC().Format(time.RFC3339)
		time.Sleep(2 * period)
		s.do(withWaited("release", 2*period), r.body(success)).want(200)
		s.do(withWaited("acquire", 2*period), jobCall).fails(completed, succeededAt)
		s.startRun()
	})
}

func TestMarkerSaysWhenTheRunStarted(t *testing.T) {
	onceTest(t, func(_ *testing.T, s *site) {
		const length = 20 * time.Second
		time.Sleep(time.Second / 2) // so that no rounding changes the second
		r := s.startRun()
		startedAt := time.Now().UTC().Format(time.RFC3339)
		time.Sleep(length)
		s.node.with(func() { s.node.age = length })
		r.succeed().want(200)
		s.do("holders?key=jobs/a"+jobs.MarkerSuffix, "").want(200, "started "+startedAt)
	})
}

func TestCallerThatWasAwayForAPeriod(t *testing.T) {
	onceTest(t, func(_ *testing.T, s *site) {
		time.Sleep(2 * period)
		s.do(withWaited("acquire", period+time.Second), jobCall).fails(unknownRun, "a whole period")
		s.do(withWaited("acquire", period-time.Second), jobCall).want(200)
	})
}

func TestRedirectCarriesTheAge(t *testing.T) {
	onceTest(t, func(t *testing.T, s *site) {
		r := s.startRun()
		s.follow("n2:7423")
		s.front.Follow()
		for path, body := range map[string]string{"acquire": jobCall, "release": r.body(success)} {
			to, err := url.Parse(s.do(withWaited(path, time.Minute), body).fails(notLeader).Header.Get("Location"))
			must(t, err)
			if got := to.Query().Get(waitedParameter); got != "60000" {
				t.Errorf("%s: %s", path, to)
			}
		}
	})
}

// A leader that cannot commit may have been deposed, so its holders do not prove that a token is gone.
func TestReportWithoutAQuorumIsIndeterminate(t *testing.T) {
	for name, suffix := range map[string]string{"known token": "", "unknown token": "0"} {
		t.Run(name, func(t *testing.T) {
			onceTest(t, func(_ *testing.T, s *site) {
				r := s.startRun()
				r.token += suffix
				s.node.Set(false, fsm.ErrUnknown)
				r.succeed().fails(indeterminate, "repeat the request")
			})
		})
	}
}

func TestOnceUnderAccessRules(t *testing.T) {
	onceTest(t, func(_ *testing.T, s *site) {
		s.do("acquire", strings.Replace(jobCall, "jobs/", "other/", 1), app...).fails(forbidden)
		r := s.startRun(app...)
		r.succeed(ops...).fails(forbidden)
		s.do("acquire", jobCall, ops...).fails(timeout)
		r.succeed(app...).want(200)
		r.succeed(app...).want(200)
		s.do("acquire", jobCall, ops...).fails(completed)
	}, newSecurity(t).access)
}

func TestResultsAreThoseOfAScheduledJob(t *testing.T) {
	for name, kind := range map[string]jobs.Kind{"succeeded": jobs.Succeeded, "failed": jobs.Failed} {
		req := release(&fields{values: map[string]any{"key": "k", "token": "1", "once": "10m", "result": name}})
		if got := jobs.Unpack(req.Result); got != (jobs.Result{Kind: kind, Scheduled: true}) {
			t.Errorf("%s is reported as %+v", name, got)
		}
	}
}

// The period is 10 s, so a call from 9 s after the completed one is probably the next tick.
func TestSkipOfTheNextTickWarns(t *testing.T) {
	onceTest(t, func(t *testing.T, s *site) {
		const ordinary = `skip this run"`
		s.startRun().succeed().want(200)
		time.Sleep(8 * time.Second)
		s.do("acquire", jobCall).fails(completed, ordinary)
		time.Sleep(time.Second)
		s.do("acquire", jobCall).fails(completed, "was due 9s earlier, so if this is the next scheduled run, lower the period")
		s.do(withWaited("acquire", 9*time.Second), jobCall).fails(completed, ordinary)

		// A call of the same tick waits for longer than the period.
		time.Sleep(period)
		next := s.startRun()
		waiter := s.send("acquire", `{"key":"jobs/a","once":10}`)
		s.awaitWaiters(1)
		time.Sleep(2 * period)
		s.do(withWaited("release", 2*period), next.body(success)).want(200)
		waiter.response().fails(completed, ordinary)
	})
}
