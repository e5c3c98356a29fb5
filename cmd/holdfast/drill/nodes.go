package drill

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/wire"
)

// Node is one node: its name in the stop and start commands, and its client address.
type Node struct {
	Name    string `json:"name"`
	Addr    string `json:"addr"`
	Version string `json:"version,omitempty"` // of its program, if known
}

// The signals that a stop command can be asked to send.
const (
	sigTerm = "TERM"
	sigKill = "KILL"
	sigStop = "STOP"
	sigCont = "CONT"
)

const (
	pingTimeout    = 500 * time.Millisecond
	commandTimeout = 60 * time.Second
	// restartInterval is how often the start command is repeated for a node that does not respond. The
	// first attempt may have come while the old process was still exiting.
	restartInterval = 500 * time.Millisecond
)

// fleet observes and controls the cluster from outside.
type fleet struct {
	nodes       []Node
	stop, start string        // command templates
	timeout     time.Duration // Config.Patience
	credentials Credentials
	revertedAt  time.Time // when the latest fault was reverted
}

// open opens a client with the given label.
func (f *fleet) open(ctx context.Context, label string, opts ...client.Option) (*client.Client, error) {
	var endpoints []string
	for _, n := range f.nodes {
		endpoints = append(endpoints, n.Addr)
	}
	opts = append(opts, client.WithLabel(label))
	return client.Open(ctx, endpoints, append(f.credentials.options(), opts...)...)
}

// state is a node's state according to its reply to a ping.
type state int

const (
	stateDown     state = iota // no reply
	stateNoLeader              // not the leader, and knows no leader
	stateFollower              // redirects to the leader
	stateLeader
)

func (f *fleet) ping(ctx context.Context, addr string) state {
	conn, err := f.credentials.dial(ctx, addr)
	if err != nil {
		return stateDown
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(pingTimeout))
	raw, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpPing, Owner: 1})
	if err != nil {
		return stateDown
	}
	if _, err := conn.Write(raw); err != nil {
		return stateDown
	}
	var r wire.Reply
	switch err := wire.NewReplyReader(conn).Read(&r); {
	case err != nil:
		return stateDown
	case r.Op == wire.OpPong:
		return stateLeader
	case r.Op == wire.OpMoved && len(r.Text) > 0:
		return stateFollower
	}
	return stateNoLeader
}

// poll pings all nodes concurrently.
func (f *fleet) poll(ctx context.Context) []state {
	states := make([]state, len(f.nodes))
	var wg sync.WaitGroup
	for i, n := range f.nodes {
		wg.Go(func() { states[i] = f.ping(ctx, n.Addr) })
	}
	wg.Wait()
	return states
}

// until polls until done returns true. what names the awaited condition in the timeout error.
func (f *fleet) until(ctx context.Context, what string, done func([]state) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, f.timeout, errRecoveryTimeout)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if done(f.poll(ctx)) {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), errRecoveryTimeout) {
				return &unhealthyError{fmt.Sprintf("timed out after %v waiting for %s", f.timeout, what)}
			}
			return ctx.Err()
		}
	}
}

var errRecoveryTimeout = errors.New("recovery timeout")

// unhealthyError reports that the cluster did not recover.
type unhealthyError struct{ text string }

func (e *unhealthyError) Error() string { return e.text }

// leader waits until a node other than the one at index not is the leader, and returns its index. Pass
// -1 to accept any node.
func (f *fleet) leader(ctx context.Context, not int) (at int, err error) {
	err = f.until(ctx, "a leader", func(s []state) bool {
		for i := range s {
			if s[i] == stateLeader && i != not {
				at = i
				return true
			}
		}
		return false
	})
	return at, err
}

// follower waits for a follower and returns its index.
func (f *fleet) follower(ctx context.Context) (at int, err error) {
	err = f.until(ctx, "a follower", func(s []state) bool {
		for i := range s {
			if s[i] == stateFollower {
				at = i
				return true
			}
		}
		return false
	})
	return at, err
}

// waitHealthy waits until one node is the leader and all others are followers.
func (f *fleet) waitHealthy(ctx context.Context) error {
	return f.until(ctx, "all nodes to follow one leader", func(s []state) bool {
		leaders := 0
		for _, one := range s {
			switch one {
			case stateLeader:
				leaders++
			case stateFollower:
			default:
				return false
			}
		}
		return leaders == 1
	})
}

// signal sends a signal to a node through the stop command.
func (f *fleet) signal(ctx context.Context, at int, signal string) error {
	return command(ctx, f.stop, f.nodes[at].Name, signal)
}

// revive starts the nodes, retrying until they respond, and waits until the cluster is healthy.
func (f *fleet) revive(ctx context.Context, nodes ...int) error {
	for _, at := range nodes {
		if err := command(ctx, f.start, f.nodes[at].Name, ""); err != nil {
			return err
		}
	}
	f.revertedAt = time.Now()
	again := f.revertedAt.Add(restartInterval)
	var failed error
	err := f.until(ctx, "a restarted node to respond", func(s []state) bool {
		up := true
		for _, at := range nodes {
			if s[at] != stateDown {
				continue
			}
			up = false
			if time.Now().After(again) {
				failed = command(ctx, f.start, f.nodes[at].Name, "")
			}
		}
		if time.Now().After(again) {
			again = time.Now().Add(restartInterval)
		}
		return up || failed != nil
	})
	if err := errors.Join(failed, err); err != nil {
		return err
	}
	if err := f.waitHealthy(ctx); err != nil {
		return err
	}
	// A follower receives the entries it missed only after it has replayed its own log. The next node
	// must not be stopped before then.
	sleep.For(ctx, catchUp)
	return f.waitHealthy(ctx)
}

// catchUp is how long a restarted follower may still lag behind the leader.
const catchUp = 200 * time.Millisecond

// command runs a template through the shell.
func command(ctx context.Context, template, node, signal string) error {
	text := strings.NewReplacer("{node}", node, "{signal}", signal).Replace(template)
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", text)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%s: %w: %s", text, err, strings.TrimSpace(string(out)))
	}
	return ctx.Err()
}
