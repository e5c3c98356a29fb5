//go:build linux

package conformance

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/nameserver"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

const (
	// patience is how long a case waits for something that is due.
	patience = 20 * time.Second
	// transport is the time between the send deadline and the total deadline.
	transport = 5 * time.Second
	// long is a wait or lease, in milliseconds, that outlasts a case.
	long = 200_000
	// lockRequests are the kinds of request that only a verified leader may receive.
	lockRequests = "AKRQW"
	// mainID is the default cluster ID of a scripted node.
	mainID = 0x0a
	// firstProcess is the default node number of a trial's first node. It is above those that the cases choose.
	firstProcess = 0x100
)

// A trial is one run of a case.
type trial struct {
	*process // the adapter

	t       *testing.T
	command string
	start   time.Time
	nodes   []*script.Node
	taken   map[*script.Request]bool // returned by next
	cleanup []func()
	dns     *nameserver.Server // nil without useOwnDNS

	mu         sync.Mutex
	transcript []string
	stderr     strings.Builder
}

func newTrial(t *testing.T, command string) *trial {
	return &trial{t: t, command: command, start: time.Now(), taken: map[*script.Request]bool{}}
}

// end stops the trial's adapters and nodes.
func (c *trial) end() {
	for _, undo := range c.cleanup {
		undo()
	}
}

// A failure ends a trial, by a panic that try or reportFailure recovers.
type failure struct {
	message    string
	transcript string
}

// reportFailure is deferred by a test that runs trials without try.
func reportFailure(t *testing.T) {
	switch r := recover().(type) {
	case nil:
	case *failure:
		t.Errorf("%s\n%s", r.message, r.transcript)
	default:
		panic(r)
	}
}

// try runs a case once and returns its failure, or nil.
func try(t *testing.T, command string, tc testCase) (f *failure) {
	c := newTrial(t, command)
	longestStall := watchStalls()
	defer func() {
		stall := longestStall()
		switch r := recover().(type) {
		case nil:
		case *failure:
			f = r
			if stall > stallLimit {
				c.logf("the suite itself stalled for %v: the machine may be too busy for this case", stall)
			}
			f.transcript = c.tail()
		default:
			panic(r)
		}
		c.end()
	}()
	if tc.rule() == dnsRule {
		c.useOwnDNS()
	}
	c.process = c.startAdapter()
	tc.run(c)
	c.requireWellFormed()
	return nil
}

func (c *trial) logf(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.transcript = append(c.transcript, fmt.Sprintf("%7.3f %.300s", time.Since(c.start).Seconds(), fmt.Sprintf(format, args...)))
}

// tail returns the transcript, without the middle of a long one.
func (c *trial) tail() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	lines := c.transcript
	if n := len(lines); n > 80 {
		lines = slices.Concat(lines[:30], []string{fmt.Sprintf("        (%d lines omitted)", n-80)}, lines[n-50:])
	}
	return strings.Join(lines, "\n")
}

// require fails the case unless ok.
func (c *trial) require(ok bool, format string, args ...any) {
	if !ok {
		panic(&failure{message: fmt.Sprintf(format, args...), transcript: c.tail()})
	}
}

func (c *trial) requireWellFormed() {
	for _, n := range c.nodes {
		c.require(n.Malformed() == nil, "the client sent a malformed frame: %v", n.Malformed())
	}
}

// await polls until done returns true.
func (c *trial) await(what string, done func() bool) {
	for start := time.Now(); !done(); time.Sleep(5 * time.Millisecond) {
		c.requireWellFormed()
		c.require(time.Since(start) < patience, "waited %v for %s", patience, what)
	}
}

// settle gives the client time to send something that it must not. A delay can only hide a violation.
func settle() { time.Sleep(500 * time.Millisecond) }

func sleepUntil(t time.Time) { time.Sleep(time.Until(t)) }

func millis(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// node starts the leader of the cluster "main", with the given changes.
func (c *trial) node(changes ...func(*script.Config)) *script.Node {
	return c.nodeOn("127.0.0.1", changes...)
}

func (c *trial) nodeOn(host string, changes ...func(*script.Config)) *script.Node {
	// The port stays reserved after the node has closed. Another case's node there would pass for this cluster's leader.
	port := testport.Reserve(c.t, 1)
	return c.nodeAt(fmt.Sprint(host, ":", port), changes...)
}

func (c *trial) nodeAt(addr string, changes ...func(*script.Config)) *script.Node {
	config := script.Config{ID: mainID, Name: "main", Epoch: 1, Process: firstProcess + uint64(len(c.nodes))}
	for _, change := range changes {
		change(&config)
	}
	n, err := script.Listen(addr, config, c.logf)
	if err != nil {
		c.t.Fatal(err)
	}
	c.nodes, c.cleanup = append(c.nodes, n), append(c.cleanup, n.Close)
	return n
}

// Changes to a node's behavior.

func leader(c *script.Config)       { c.Follower = false }
func leaderless(c *script.Config)   { c.Follower, c.Leader = true, "" }
func silent(c *script.Config)       { c.Silent = true }
func version1(c *script.Config)     { c.Version1 = true }
func pongsProbes(c *script.Config)  { c.PongsProbes = true }
func withoutRuns(c *script.Config)  { c.WithoutRuns = true }
func otherID(c *script.Config)      { c.ID = 0xbb }
func otherCluster(c *script.Config) { c.ID, c.Name = 0xbb, "other" }

func follows(n *script.Node) func(*script.Config) {
	return func(c *script.Config) { c.Follower, c.Leader = true, n.Addr }
}

func manual(kinds string) func(*script.Config) {
	return func(c *script.Config) { c.Manual = kinds }
}

func heldBy(owner, token uint64) func(*script.Config) {
	return func(c *script.Config) { c.Holder, c.Token = owner, token }
}

// connected starts a node and opens the client with it as the only endpoint.
func (c *trial) connected(changes ...func(*script.Config)) *script.Node {
	n := c.node(changes...)
	c.open(command{}, n)
	return n
}

// poll returns the oldest request of a kind that the node has not redirected and poll has not returned
// before, or nil.
func (c *trial) poll(n *script.Node, kind string) *script.Request {
	for _, r := range n.Requests(kind) {
		if !r.Redirected && !c.taken[r] {
			c.taken[r] = true
			return r
		}
	}
	return nil
}

var kindNames = map[string]string{
	"A": "an acquire", "K": "a keep", "R": "a release", "C": "a cancel", "Q": "a query", "W": "a watch", "P": "a ping",
	"Z": "the report of a success", "RZ": "a release",
}

// next waits for poll to return a request.
func (c *trial) next(n *script.Node, kind string) (r *script.Request) {
	c.await(kindNames[kind], func() bool { r = c.poll(n, kind); return r != nil })
	return r
}

// sent waits for the acquire that a call sends.
func (c *trial) sent(n *script.Node, a *call) (r *script.Request) {
	c.await("an acquire", func() bool { r = c.poll(n, "A"); return r != nil || a.done() })
	c.require(r != nil, "the call ended without sending an acquire")
	return r
}

// none requires that the node has read no request of the given kinds.
func (c *trial) none(n *script.Node, kinds, why string) {
	requests := n.Requests(kinds)
	c.require(len(requests) == 0, "%s: %v", why, requests)
}

// once requires that the acquire r is the only one for its key.
func (c *trial) once(r *script.Request) {
	settle()
	for _, n := range c.nodes {
		for _, other := range n.Requests("A") {
			c.require(other == r || other.Key != r.Key || other.Redirected, "the acquire was sent again: %v", other)
		}
	}
}

// released waits for the plain release of exactly this grant.
func (c *trial) released(n *script.Node, key string, token uint64) {
	r := c.next(n, "R")
	c.require(r.Key == key && r.Token == token && r.DelayMS == 0, "want the release of %q with token %d and no delay, got %v", key, token, r)
}

// hold acquires a key from n, and returns the call and its request.
func (c *trial) hold(n *script.Node, key string, leaseMS int, token uint64) (*call, *script.Request) {
	a := c.acquire(command{Key: key, WaitMS: long, LeaseMS: leaseMS})
	r := c.sent(n, a)
	r.Grant(token)
	a.granted(token)
	return a, r
}
