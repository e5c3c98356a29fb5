package cluster

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// rpcScript lets a test decide the fate of the RPCs that carry the log. It never sees a heartbeat. A hook's error is
// the RPC's result, and an RPC without a hook is delivered.
type rpcScript struct {
	appends   atomic.Pointer[func(appendCall) error]
	snapshots atomic.Pointer[func(snapshotCall) error]
}

type appendCall struct {
	*raft.AppendEntriesRequest
	to     string       // the node ID
	send   func() error // delivers the request and fills in the response
	replay func() error // sends a copy at any later time, straight onto the wire
}

type snapshotCall struct {
	to   string // the node ID
	size int64
	data io.Reader
	send func(io.Reader) (installed bool, err error)
}

var errLost = errors.New("i/o timeout (test)")

// scriptRPCs puts a new script in front of the nodes of c, which must not have started.
func scriptRPCs(c *testCluster) *rpcScript {
	s := new(rpcScript)
	for _, tn := range c.nodes {
		s.wire(tn)
	}
	return s
}

func (s *rpcScript) wire(tn *testNode) {
	tn.opt.trans = func(p *transport.Transport) raft.Transport { return scriptedTransport{p, s} }
}

func (s *rpcScript) onAppend(hook func(appendCall) error)     { s.appends.Store(&hook) }
func (s *rpcScript) onSnapshot(hook func(snapshotCall) error) { s.snapshots.Store(&hook) }

// withholdLog lets only heartbeats reach a node, until restore is called.
func (s *rpcScript) withholdLog(from *testNode) (restore func()) {
	node := from.cfg.NodeID
	s.onAppend(func(call appendCall) error {
		if call.to == node {
			return errLost
		}
		return call.send()
	})
	return func() { s.appends.Store(nil) }
}

type scriptedTransport struct {
	*transport.Transport
	script *rpcScript
}

func (t scriptedTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	send := func() error { return t.Transport.AppendEntries(id, to, req, resp) }
	hook := t.script.appends.Load()
	if hook == nil || transport.IsHeartbeat(req) {
		return send()
	}
	same := *req
	same.Entries = slices.Clone(req.Entries)
	return (*hook)(appendCall{req, nodeIDOf(id), send, func() error {
		var r raft.AppendEntriesResponse
		if err := t.NetworkTransport.AppendEntries(id, to, &same, &r); err != nil || !r.Success {
			return fmt.Errorf("refused (%v)", err)
		}
		return nil
	}})
}

func (t scriptedTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	hook := t.script.snapshots.Load()
	if hook == nil {
		return t.Transport.InstallSnapshot(id, to, req, resp, data)
	}
	return (*hook)(snapshotCall{nodeIDOf(id), req.Size, data, func(data io.Reader) (bool, error) {
		err := t.Transport.InstallSnapshot(id, to, req, resp, data)
		return err == nil && resp.Success, err
	}})
}
