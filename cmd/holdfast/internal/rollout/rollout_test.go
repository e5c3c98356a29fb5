package rollout

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

var errNoSuchHost = &net.DNSError{Err: "no such host", IsNotFound: true}

// podsOf describes pods n1, n2 and so on by one letter each: r is ready, d is in its ready delay, l has no leader,
// x does not respond, and - does not exist. The first voters of them are the members.
func podsOf(states string, voters int) (pods []pod) {
	var members []adminapi.Member
	for i := range voters {
		members = append(members, adminapi.Member{Node: fmt.Sprint("n", i+1), Voter: true})
	}
	for i, state := range states {
		p := pod{ready: state == 'r'}
		p.Address = fmt.Sprint("n", i+1, ":7422")
		switch state {
		case '-':
			p.lookup = errNoSuchHost
		case 'r', 'd':
			p.Status = &adminapi.Status{Cluster: "test", Members: members, Ready: true, Leader: adminapi.Leader{Node: "n1"}}
		case 'l':
			p.Status = &adminapi.Status{Cluster: "test", Members: members}
		}
		pods = append(pods, p)
	}
	return pods
}

func planFor(replicas int, restarts bool) Plan {
	return Plan{Cluster: "test", Nodes: []string{"n1", "n2", "n3", "n4", "n5"}[:replicas], Restarts: restarts}
}

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name, pods       string
		voters, replicas int
		restarts         bool
		refusal          string // empty if the change is allowed
	}{
		{"first install", "-----", 0, 3, true, ""},
		{"rollout", "rrr--", 3, 3, true, ""},
		{"single node", "r----", 1, 1, true, ""},
		{"growth", "rrr--", 3, 5, true, ""},
		{"scale-down past ready voters", "rrrrr", 5, 3, false, "without n5 and n4"},
		{"scale-down past voters in their delay", "rrrdd", 5, 3, false, "without n5 and n4"},
		{"scale-down past crashed voters", "rrrxx", 5, 3, false, "without n5 and n4"},
		{"scale-down with one voter removed", "rrrrl", 4, 3, false, "without n4"},
		{"scale-down to one", "rxd--", 3, 1, true, "without n3 and n2"},
		{"scale-down with both removed", "rrrlx", 3, 3, true, ""},
		{"five voters on three pods", "rrr--", 5, 3, true, "without n5 and n4"},
		{"five voters get their pods back", "rrr--", 5, 5, true, ""},
		{"the last pod is broken", "rrx--", 3, 3, true, ""},
		{"the first pod is broken", "xrr--", 3, 3, true, "restarting n3 would leave 1 of 3"},
		{"the first pod is broken, and none restarts", "xrr--", 3, 3, false, ""},
		{"a rollout is in progress", "rdr--", 3, 3, true, "not ready: n2"},
		{"the quorum needs a pod in its delay", "rxd--", 3, 3, true, "restarting n3"},
		{"one of five is broken", "xrrrr", 5, 5, true, ""},
		{"two of five are broken", "xrrxr", 5, 5, true, "restarting n5 would leave 2 of 5"},
		{"repair without a leader", "lxx--", 3, 3, true, ""},
		{"repair of five voters on three pods", "llx--", 5, 3, true, ""},
		{"repair of crashing pods", "xxx--", 3, 3, true, ""},
		{"scale-down without a leader", "llxxx", 5, 3, false, "needs n5 and n4"},
		{"scale-down of crashing pods", "xxxxx", 5, 3, false, "n4:7422 may be one"},
	} {
		v := planFor(c.replicas, c.restarts).judge(podsOf(c.pods, c.voters))
		if v.refused != (c.refusal != "") || !strings.Contains(v.text, c.refusal) {
			t.Errorf("%s: got %+v, want the refusal %q", c.name, v, c.refusal)
		}
	}
	if v := (Plan{Cluster: "other", Nodes: []string{"n1"}}).judge(podsOf("r", 1)); !v.refused {
		t.Errorf("another cluster name: %+v", v)
	}
}

// statefulSet gives a virtual cluster the DNS of a headless Service.
type statefulSet struct {
	*virtual.Cluster
	pods int // those with lower ordinals exist
}

func (s *statefulSet) resolve(_ context.Context, host string) ([]string, error) {
	if slices.ContainsFunc(s.Nodes[:s.pods], func(n *virtual.Node) bool { return n.Host == host }) {
		return []string{host}, nil
	}
	return nil, errNoSuchHost
}

func (s *statefulSet) client() *adminclient.Client {
	return &adminclient.Client{Endpoints: []string{s.Nodes[0].Admin}, Timeout: 10 * time.Second, Dial: s.Net.Host(virtual.ClientHost).Dial}
}

func (s *statefulSet) check(t *testing.T, replicas int) error {
	var endpoints []string
	for _, n := range s.Nodes {
		endpoints = append(endpoints, n.Admin)
	}
	_, err := Check(t.Context(), planFor(replicas, true), endpoints, s.resolve, s.client)
	return err
}

func (s *statefulSet) checkVoters(t *testing.T, want int) error {
	time.Sleep(time.Second) // nodes cache their view of the members
	m, err := s.client().Members(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return CheckVoters(m.Members, want)
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// The check waits out a ready delay, and refuses once a node stays down.
func TestCheckWaitsForRestartedNode(t *testing.T) {
	const delay = 35 * time.Second
	virtual.Run(t, virtual.Config{Stopped: true, Tune: func(c *node.Config) { c.Admin.ReadyDelay = delay }}, func(t *testing.T, c *virtual.Cluster) {
		s, start := &statefulSet{c, 3}, time.Now()
		for _, n := range c.Nodes {
			n.Start()
		}
		c.WaitLeader()
		wantError(t, s.check(t, 3), "")
		if took := time.Since(start); took < delay+settleTime {
			t.Errorf("the check passed after %v", took)
		}
		c.Nodes[0].Kill()
		wantError(t, s.check(t, 3), "not ready: n1")
	})
}

// A scale-down past two crashed voters is refused. If it happens anyway, it is reported.
func TestScaleDownPastVoters(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 5}, func(t *testing.T, c *virtual.Cluster) {
		s := &statefulSet{c, 5}
		c.Transfer(c.Nodes[1])
		wantError(t, s.checkVoters(t, 5), "")
		wantError(t, s.checkVoters(t, 3), "5 instead of 3")
		c.Nodes[4].Kill()
		wantError(t, s.checkVoters(t, 5), "n5 is unreachable; failures that the cluster tolerates: 1, expected: 2")

		c.Nodes[3].Kill()
		wantError(t, s.check(t, 3), "without n5 and n4")
		s.pods = 3
		wantError(t, s.checkVoters(t, 3), "tolerates: 0, expected: 1")
	})
}
