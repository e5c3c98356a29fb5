package rotation

import (
	"context"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const operatorHost = "operator"

// site is a cluster in virtual time that n1 leads. A test fails if one of its jobs is stopped.
type site struct {
	*virtual.Cluster
	t         *testing.T
	admin     *adminclient.Client
	jobs      map[string]*client.Lock // by host
	triggers  map[string]func()       // each runs once, at the first line of output that starts with its key
	interrupt func()
	late      sync.Map // the hosts whose jobs have gone without a renewal for too long

	running context.Context // ends the callers
	callers sync.WaitGroup
}

func onSite(t *testing.T, cfg virtual.Config, test func(*site)) {
	t.Parallel()
	virtual.Run(t, cfg, func(t *testing.T, c *virtual.Cluster) {
		s := &site{Cluster: c, t: t, jobs: map[string]*client.Lock{}, triggers: map[string]func(){}}
		s.admin = &adminclient.Client{Dial: c.Net.Host(operatorHost).Dial}
		for _, n := range c.Nodes {
			s.admin.Endpoints = append(s.admin.Endpoints, n.Admin)
		}
		if err := c.Leader().Parts().Cluster.HandOver(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		c.WaitReady()

		running, stop := context.WithCancel(t.Context())
		s.running = running
		defer s.callers.Wait()
		defer stop()

		test(s)
		for host, job := range s.jobs {
			_, late := s.late.Load(host)
			if err := job.Keep(t.Context()); err != nil || late {
				t.Errorf("the job on %s was stopped: %v; a renewal was too late: %v", host, err, late)
			}
		}
	})
}

// withN3 changes the configuration of one node.
func withN3(tune func(*node.Config)) virtual.Config {
	return virtual.Config{Tune: func(cfg *node.Config) {
		if cfg.Cluster.NodeID == "n3" {
			tune(cfg)
		}
	}}
}

// startJob takes the lock that is named after a host, from that host.
func (s *site) startJob(host string, options ...client.AcquireOption) *client.Lock {
	lock, err := s.Client(client.WithDialer(s.Net.Host(host).Dial)).Acquire(s.t.Context(), host, options...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.jobs[host] = lock
	if len(options) == 0 {
		go s.watchLease(host, lock)
	}
	return lock
}

// watchLease notes if "holdfast lock" would stop a job with the default lease. It gives up sooner than the Go client, to leave
// its command time to exit.
func (s *site) watchLease(host string, lock *client.Lock) {
	const minLeft = client.DefaultLease*2/3 - 6500*time.Millisecond
	for sleep.For(s.t.Context(), 100*time.Millisecond) {
		if time.Until(lock.Expires()) < minLeft {
			s.late.Store(host, true)
		}
	}
}

func (s *site) crash(host string) {
	s.Net.Host(host).Crash()
	delete(s.jobs, host)
}

// block keeps a host from reaching a node, which is numbered from 1.
func (s *site) block(host string, number int) { s.Net.Cut(host, s.Nodes[number-1].Host) }

// expect runs a rotation, and checks the voters' outcomes and that the output, with any error, matches each pattern.
func (s *site) expect(outcomes string, patterns ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	s.interrupt = cancel

	var output string
	progress := func(line string) {
		output += line + "\n"
		for start, action := range s.triggers {
			if strings.HasPrefix(line, start) {
				delete(s.triggers, start)
				action()
			}
		}
	}
	warn := func(w warnings.Warning) { progress(w.String()) }
	res, err := Run(ctx, Config{Admin: s.admin, Patience: 2 * time.Second, Progress: progress, Warn: warn})

	var got []string
	if res != nil {
		progress(res.String())
		for _, v := range res.Voters {
			got = append(got, string(v.Outcome))
		}
		if res.Leader != "" && s.WaitLeader().ID != res.Leader {
			s.t.Errorf("%s leads, and not %s", s.WaitLeader().ID, res.Leader)
		}
	}
	if err != nil {
		progress("error: " + err.Error())
	}

	asExpected := regexp.MustCompile("^" + outcomes + "$").MatchString(strings.Join(got, " "))
	if !asExpected || len(s.triggers) > 0 {
		s.t.Errorf("the outcomes are %v, want %s; %d triggers are left:\n%s", got, outcomes, len(s.triggers), output)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(output) {
			s.t.Errorf("no match for %s:\n%s", pattern, output)
		}
	}
	return output
}

// keepBusy starts a client that reaches every node, so that no leader hands over by itself.
func (s *site) keepBusy() {
	cl := s.Client()
	go func() {
		for sleep.For(s.t.Context(), 200*time.Millisecond) {
			_, _ = cl.Query(s.t.Context(), "busy")
		}
	}()
}
