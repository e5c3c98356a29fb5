package drill

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/verify"
)

// history returns ten seconds of one caller that gets a lock every 50 ms, except for a gap of 700 ms in
// which one acquire fails.
func history() *verify.Recorder {
	rec := verify.NewRecorder()
	token := uint64(0)
	for at := time.Duration(0); at < 10*time.Second; at += 50 * time.Millisecond {
		if at > 5*time.Second && at < 5700*time.Millisecond {
			continue
		}
		token++
		op := verify.Op{Client: firstCaller, Kind: verify.Acquire, Key: "k", Token: token, Lease: 5 * time.Second, Call: at, Return: at + 2*time.Millisecond, Result: verify.Acquired}
		rec.Add(op)
		op.Kind, op.Call, op.Return, op.Result = verify.Release, at+3*time.Millisecond, at+4*time.Millisecond, verify.Released
		rec.Add(op)
	}
	rec.Add(verify.Op{Client: firstCaller, Kind: verify.Acquire, Key: "other", Lease: 5 * time.Second, Call: 5010 * time.Millisecond, Return: 5020 * time.Millisecond, Result: verify.Unknown})
	return rec
}

func singleRound(rec *verify.Recorder, l Limits) *Result {
	f := verify.Fault{Kind: "kill -9", Node: "n1", From: 5 * time.Second, To: 6 * time.Second}
	rec.AddFault(f)
	r := &Result{Name: "test", Limits: l}
	r.add(rec.History(), []verify.Fault{f})
	r.evaluate(rec.History(), f.To)
	return r
}

func TestMeasures(t *testing.T) {
	r := singleRound(history(), Limits{MedianGap: 700 * ms, MaxGap: 700 * ms})
	if !r.OK || r.MaxGap != 700*ms || r.MedianGap != 700*ms || r.Failures != 1 {
		t.Errorf("%+v", r)
	}
	if r.Before.Acquires != 100 || r.During.Acquires != 8 || r.After.Acquires != 79 || r.Before.P50 != 2*ms {
		t.Errorf("before %+v, during %+v, after %+v", r.Before, r.During, r.After)
	}
	if len(r.Grants) < 99 || r.Grants[10] != 2 || r.Grants[53] != 0 {
		t.Errorf("grants %v", r.Grants)
	}
}

func TestLimits(t *testing.T) {
	for text, l := range map[string]Limits{
		"median time without a grant is 700ms; the limit is 600ms": {MedianGap: 600 * ms},
		"longest time without a grant is 700ms":                    {MaxGap: 699 * ms},
		"1 acquire failed or had an unknown outcome":               {NoFailures: true},
	} {
		r := singleRound(history(), l)
		if r.OK || len(r.Violations) != 1 || !strings.Contains(r.Violations[0].Text, text) {
			t.Errorf("%+v: %v", l, r.Violations)
		}
		if l = l.with(time.Second); l.MedianGap == 1000*ms || l.MaxGap == 1000*ms {
			t.Errorf("an unset limit became a limit: %+v", l)
		}
	}
}

// A cluster that grants a lock twice fails the drill, and the page shows why.
func TestReport(t *testing.T) {
	rec := history()
	op := verify.Op{Client: firstCaller + 1, Kind: verify.Acquire, Key: "k", Token: 1_000_000, Lease: 5 * time.Second, Call: 9951 * time.Millisecond, Return: 9952 * time.Millisecond, Result: verify.Acquired}
	rec.Add(op)
	op.Token, op.Call, op.Return = 1_000_001, 9960*time.Millisecond, 9961*time.Millisecond
	rec.Add(op)
	r := singleRound(rec, Limits{})
	rep := &Report{Nodes: []Node{{Name: "n1", Addr: "127.0.0.1:1"}}, Scenarios: []*Result{r}, OK: r.OK}
	var page bytes.Buffer
	if err := rep.WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"Failover drill: <span class=\"bad\">failed", "linear: key k", "<iframe srcdoc=", "kill -9 n1"} {
		if !strings.Contains(page.String(), text) {
			t.Errorf("the page has no %q", text)
		}
	}
	for _, elsewhere := range []string{"src=\"http", "href=\"http", "url(http"} {
		if strings.Contains(page.String(), elsewhere) {
			t.Errorf("the page loads an external resource: %s", elsewhere)
		}
	}
	raw, err := json.Marshal(rep)
	if err != nil || !bytes.Contains(raw, []byte(`"max_gap_ms":700,`)) {
		t.Errorf("%v: %.300s", err, raw)
	}
}

func TestConfigurationIsChecked(t *testing.T) {
	good := Config{Nodes: make([]Node, 3), StopCmd: "stop {node}", StartCmd: "start {node}", Scenarios: []string{"stop-leader"}, Rounds: 1}
	if err := good.Check(); err != nil {
		t.Fatal(err)
	}
	for text, invalidate := range map[string]func(*Config){
		`unknown scenario "kill"`:        func(c *Config) { c.Scenarios = []string{"kill"} },
		"that can send KILL":             func(c *Config) { c.Scenarios = []string{"kill-leader"} },
		"no scenario is":                 func(c *Config) { c.Scenarios = nil },
		"needs --cut-cmd and --heal-cmd": func(c *Config) { c.Scenarios = []string{"partition-leader"} },
		"must be set together":           func(c *Config) { c.CutCmd = "cut {node}" },
		"needs an Inspector":             func(c *Config) { c.Production = true },
		"2 nodes given":                  func(c *Config) { c.Nodes = c.Nodes[:2] },
		"must be at least 1":             func(c *Config) { c.Rounds = 0 },
	} {
		c := good
		invalidate(&c)
		if err := c.Check(); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%v, want %q", err, text)
		}
	}
	if got := strings.Join(good.Possible(), " "); got != "stop-leader rolling-restart" {
		t.Errorf("scenarios for a stop command without {signal}: %s", got)
	}
}

func TestCommandErrors(t *testing.T) {
	failing := Config{Nodes: []Node{{Name: "n1"}}, StopCmd: "echo no {node} {signal} >&2; exit 3", machine: &machine{shell: runShell}}
	err := failing.execute(t.Context(), faultKill.inject, 0)
	if err == nil || !strings.Contains(err.Error(), "exit status 3: no n1 KILL") {
		t.Error(err)
	}
	cfg := Config{Nodes: make([]Node, 3), Scenarios: []string{"stop-leader"}, Rounds: 1, Patience: 10 * time.Millisecond, Progress: io.Discard}
	if _, err := Run(context.Background(), cfg); err == nil || !strings.Contains(err.Error(), "unhealthy before the drill") {
		t.Error(err)
	}
}
