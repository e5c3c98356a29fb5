package drill

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/drillcheck"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// The full load would cost seconds of CPU for each drill in virtual time. The tests with real processes use it.
func init() { fullLoad = lightLoad }

// password is in every command and its output, and must be in no report.
const password = "hunter2"

var errCommand = errors.New("exit status 1")

// site is a cluster in virtual time, with a drill whose commands act on it.
type site struct {
	*virtual.Cluster
	t   *testing.T
	cfg Config
	// handle runs a command. Tests replace it to make mistakes.
	handle    func(verb string, n *virtual.Node) error
	interrupt func()

	verbs   []string // of the commands so far
	pending []string
	output  strings.Builder
}

func onSite(t *testing.T, scenarios string, test func(*site)) {
	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
		s := &site{Cluster: c, t: t}
		s.handle = s.obey
		admin := &adminclient.Client{Dial: c.Net.Host(virtual.ClientHost).Dial}
		const args = " {node} " + password
		s.cfg = Config{
			StopCmd: "{signal}" + args, StartCmd: "start" + args, CutCmd: "cut" + args, HealCmd: "heal" + args,
			Scenarios: strings.Fields(scenarios), Rounds: 1, Patience: 6 * time.Second, Progress: &s.output,
			Allow:     time.Second, // for split votes
			Inspector: &drillcheck.Inspector{Admin: admin, Nodes: len(c.Nodes)},
			OnPending: func(commands []string) { s.pending = commands },
			machine:   &machine{connect: c.Dial, options: c.Options(), shell: s.shell},
		}
		for _, n := range c.Nodes {
			s.cfg.Nodes = append(s.cfg.Nodes, Node{Name: n.ID, Addr: n.Client})
			admin.Endpoints = append(admin.Endpoints, n.Admin)
		}
		test(s)
	})
}

func (s *site) shell(_ context.Context, text string) ([]byte, error) {
	time.Sleep(10 * time.Millisecond)
	words := strings.Fields(text)
	s.verbs = append(s.verbs, words[0])
	at := slices.IndexFunc(s.Nodes, func(n *virtual.Node) bool { return n.ID == words[1] })
	return []byte(password), s.handle(words[0], s.Nodes[at])
}

// obey runs a command correctly.
func (s *site) obey(verb string, n *virtual.Node) error {
	actions := map[string]func(){
		sigKill: n.Kill, sigTerm: n.Stop, sigStop: n.Freeze, sigCont: n.Thaw,
		"cut": func() { s.Isolate(n) }, "heal": s.Net.Heal,
	}
	if n.Exited() {
		actions = map[string]func(){"start": n.Start}
	}
	if action := actions[verb]; action != nil {
		action()
	}
	return nil
}

// after adds a step after each command with the given verb.
func (s *site) after(verb string, step func(*virtual.Node)) {
	inner := s.handle
	s.handle = func(got string, n *virtual.Node) error {
		err := inner(got, n)
		if got == verb {
			step(n)
		}
		return err
	}
}

// expect runs the drill, and checks its verdict and that both reports contain each text.
func (s *site) expect(verdict Verdict, texts ...string) (*Report, error) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	s.interrupt = cancel
	rep, runErr := Run(ctx, s.cfg)
	s.t.Cleanup(func() { s.t.Log(s.output.String()) })
	if rep == nil {
		s.t.Fatalf("no report: %v", runErr)
	}
	if rep.Verdict() != verdict || rep.OK != (verdict == Passed) {
		s.t.Errorf("the verdict is %v, want %v: %s", rep.Verdict(), verdict, rep.Summary())
	}
	var page strings.Builder
	raw, err := json.Marshal(rep)
	if err := errors.Join(err, rep.WriteHTML(&page)); err != nil {
		s.t.Fatal(err)
	}
	for format, report := range map[string]string{"JSON": string(raw), "HTML": page.String()} {
		if strings.Contains(report, password) {
			s.t.Errorf("the %s report contains a command or its output", format)
		}
		for _, text := range texts {
			if !strings.Contains(report, text) {
				s.t.Errorf("the %s report lacks %q", format, text)
			}
		}
	}
	return rep, runErr
}

// expectRestored checks that the drill has left no fault behind.
func (s *site) expectRestored() {
	s.t.Helper()
	if len(s.Running()) != len(s.Nodes) || len(s.pending) > 0 {
		s.t.Fatalf("%d nodes run after %v; pending: %v", len(s.Running()), s.verbs, s.pending)
	}
	s.WaitReady()
}

func (s *site) expectCommands(want string) {
	s.t.Helper()
	if got := strings.Join(s.verbs, " "); got != want {
		s.t.Errorf("the commands were %q, want %q", got, want)
	}
}
