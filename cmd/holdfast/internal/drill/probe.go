package drill

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const pingTimeout = 500 * time.Millisecond

// state is a node's state according to its reply to a ping.
type state int

const (
	stateDown     state = iota // the connection was refused or closed
	stateSilent                // no reply within pingTimeout
	stateNoLeader              // not the leader, and knows no leader
	stateFollower              // redirects to the leader
	stateLeader
)

func (s state) String() string {
	return [...]string{"is down", "does not answer", "knows no leader", "follows the leader", "leads"}[s]
}

// observation is what a node's client port shows at one moment. Only the state is always known.
type observation struct {
	state              state
	process            uint64 // a random number that changes with each start
	cluster, clusterID string
}

func (o observation) answers() bool   { return o.state > stateSilent }
func (o observation) hasLeader() bool { return o.state > stateNoLeader }
func (o observation) leads() bool     { return o.state == stateLeader }

// restartedSince reports whether another process is known to answer now.
func (o observation) restartedSince(before observation) bool {
	return o.process != 0 && before.process != 0 && o.process != before.process
}

// survivedSince reports whether the same process is known to answer still.
func (o observation) survivedSince(before observation) bool {
	return o.process != 0 && o.process == before.process
}

// probe observes the node at addr. It asks for a standby session, on which followers identify their process too.
func (o *observer) probe(ctx context.Context, addr string) observation {
	requests := []wire.Request{{Op: wire.OpHello, Version: wire.Version2, Owner: wire.StandbyOwner}}
	if o.secret != "" {
		requests = append(requests, wire.Request{Op: wire.OpSecret, Owner: 1, Text: []byte(o.secret)})
	}
	requests = append(requests, wire.Request{Op: wire.OpPing, Owner: wire.ProbeOwner})

	seen, err := o.exchange(ctx, addr, requests)
	if failure, ok := errors.AsType[net.Error](err); ok && failure.Timeout() {
		seen.state = stateSilent
	}
	return seen
}

// exchange sends requests on a new session, and reads until the ping among them is answered.
func (o *observer) exchange(ctx context.Context, addr string, requests []wire.Request) (seen observation, err error) {
	var frames []byte
	for i := range requests {
		frames, err = wire.AppendRequest(frames, &requests[i])
		if err != nil {
			return seen, err
		}
	}

	conn, err := o.machine.connect(ctx, addr)
	if err != nil {
		return seen, err
	}
	defer conn.Close()

	_ = conn.SetDeadline(time.Now().Add(pingTimeout))
	if _, err := conn.Write(frames); err != nil {
		return seen, err
	}

	replies := wire.NewReplyReader2(conn)
	for {
		var r wire.Reply
		if err := replies.Read(&r); err != nil {
			return seen, err
		}

		switch {
		case r.Op == wire.OpRefused:
			return seen, fmt.Errorf("refused: %s", r.Text)
		case r.Op == wire.OpWelcome && r.ClusterID != [16]byte{}:
			seen.cluster = string(r.Text)
			seen.clusterID = hex.EncodeToString(r.ClusterID[:])
		case r.Owner == wire.ProbeOwner:
			seen.state = stateOf(&r)
			seen.process = r.Node
			return seen, nil
		}
	}
}

// stateOf interprets the reply to a probe.
func stateOf(r *wire.Reply) state {
	switch {
	case r.Op == wire.OpPong, r.Op == wire.OpLeader, r.Role == wire.RoleLeader:
		return stateLeader
	case len(r.Text) > 0: // the leader's address
		return stateFollower
	}
	return stateNoLeader
}
