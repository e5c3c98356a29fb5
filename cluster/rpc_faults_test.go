package cluster

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

var messagesFor = flag.Duration("messages", 3*time.Second, "how long TestRepeatedAndReorderedMessages runs")

// chaoticTransport delays, reorders and duplicates RPCs, and delivers some whose sender is told that they
// failed.
type chaoticTransport struct {
	*transport.Transport
	late    sync.WaitGroup
	repeats *counter
}

type counter struct {
	sync.Mutex
	n map[string]int
}

func (c *counter) add(what string) {
	c.Lock()
	defer c.Unlock()
	c.n[what]++
}

func (c *counter) of(what string) int {
	c.Lock()
	defer c.Unlock()
	return c.n[what]
}

var errLostResponse = errors.New("the response was lost")

// send delivers an RPC, and sometimes a duplicate after later ones.
func (u *chaoticTransport) send(what string, deliver func() error) error {
	if rand.IntN(5) == 0 {
		time.Sleep(rand.N(20 * time.Millisecond))
	}
	if rand.IntN(4) == 0 {
		u.late.Go(func() {
			time.Sleep(rand.N(400 * time.Millisecond))
			if deliver() == nil {
				u.repeats.add(what)
			}
		})
	}
	err := deliver()
	if err == nil && rand.IntN(20) == 0 {
		return errLostResponse
	}
	return err
}

func (u *chaoticTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if transport.IsHeartbeat(args) {
		return u.Transport.AppendEntries(id, to, args, resp)
	}
	msg := *args // raft reuses args
	return first(u, "append", resp, func(resp *raft.AppendEntriesResponse) error {
		return u.Transport.AppendEntries(id, to, &msg, resp)
	})
}

// AppendEntriesPipeline is unsupported, so that each RPC is delivered independently.
func (u *chaoticTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (u *chaoticTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	msg := *args
	return first(u, "vote", resp, func(resp *raft.RequestVoteResponse) error {
		return u.Transport.RequestVote(id, to, &msg, resp)
	})
}

func (u *chaoticTransport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	msg := *args
	return first(u, "timeout now", resp, func(resp *raft.TimeoutNowResponse) error {
		return u.Transport.TimeoutNow(id, to, &msg, resp)
	})
}

func (u *chaoticTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	all, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	msg := *args
	return first(u, "snapshot", resp, func(resp *raft.InstallSnapshotResponse) error {
		return u.Transport.InstallSnapshot(id, to, &msg, resp, bytes.NewReader(all))
	})
}

// first returns only the response to the first delivery to the sender.
func first[T any](u *chaoticTransport, what string, resp *T, deliver func(*T) error) error {
	var once sync.Mutex
	answered := false
	err := u.send(what, func() error {
		var mine T
		err := deliver(&mine)
		once.Lock()
		defer once.Unlock()
		if !answered {
			answered = true
			*resp = mine
		}
		return err
	})
	once.Lock()
	defer once.Unlock()
	answered = true // the sender continues, so nothing may write to resp any more
	return err
}

func TestRepeatedAndReorderedMessages(t *testing.T) {
	t.Parallel()
	repeats := &counter{n: map[string]int{}}
	c := newCluster(t, 3)
	f := &faultRun{testCluster: c, acked: map[string]uint64{}}
	var all []*chaoticTransport
	for _, tn := range c.nodes {
		tn.cfg.SnapshotInterval, tn.cfg.SnapshotThreshold, tn.cfg.TrailingLogs = 100*time.Millisecond, 200, 100
		tn.opt.trans = func(p *transport.Transport) raft.Transport {
			u := &chaoticTransport{Transport: p, repeats: repeats}
			all = append(all, u)
			return u
		}
	}
	c.start()
	f.leader() // bootstrap takes seconds, which do not count
	tested := func() bool { return len(f.acked) > 0 && repeats.of("append") >= 10 }
	end := time.Now().Add(*messagesFor)
	for round := 0; time.Now().Before(end) || round < 3 || !tested() && round < 1000; round++ {
		for range 20 {
			f.load()
		}
		switch lead := f.leader(); round % 3 {
		case 0:
			lead.n.Resign("the test wants another leader")
		case 1: // it restarts with a log that lags
			tn := f.follower()
			tn.kill()
			for range 20 {
				f.load()
			}
			tn.start()
		}
	}
	f.leader()
	f.compare()
	for _, tn := range c.nodes {
		for key, token := range f.acked {
			if g, ok := tn.n.Table().Lookup(key); !ok || g.Token != token {
				t.Fatalf("%s was acknowledged with token %d, %s has %+v", key, token, tn.cfg.NodeID, g)
			}
		}
	}
	for _, tn := range c.nodes {
		tn.kill()
	}
	for _, u := range all {
		u.late.Wait()
	}
	t.Logf("%d grants acknowledged; duplicated RPCs: %v", len(f.acked), repeats.n)
	if !tested() {
		t.Error("nothing was tested")
	}
}

// A stale snapshot that arrives after later entries must not roll the node back. Raft would drop entries
// that the node has acknowledged and continue after a gap.
func TestStaleSnapshotChangesNothing(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		t.Run(store, func(t *testing.T) {
			c := newClusterOn(t, 3, store)
			snapshotOften(c)
			c.start()
			lead, tn, keys := c.leader(), c.follower(), 0
			write := func() { keys++; c.grant(fmt.Sprint("k", keys)) }
			eventually(t, "a snapshot", func() bool { write(); return len(snapshotsOf(t, lead)) > 0 })
			for range 3 {
				write()
			}
			same := func(what string) {
				t.Helper()
				eventually(t, what, func() bool { return tn.n.Table().Hash() == lead.n.Table().Hash() })
			}
			same("the follower has it all")
			before, _ := tn.n.store.Log.LastIndex()
			if err := lead.sendSnapshot(tn); err != nil { // success lets the leader continue after the snapshot
				t.Errorf("an old snapshot was answered %v", err)
			}
			if last, _ := tn.n.store.Log.LastIndex(); last < before {
				t.Errorf("the log ended at entry %d, now at %d", before, last)
			}
			write()
			same("the follower goes on")
			if tn.n.hasFailed() {
				t.Error(tn.n.failure())
			}
		})
	}
}

// sendSnapshot sends a node's newest snapshot to another, as raft does.
func (tn *testNode) sendSnapshot(to *testNode) error {
	tn.t.Helper()
	snaps, err := tn.n.store.Snapshots.List()
	if err != nil {
		tn.t.Fatal(err)
	}
	meta, data, err := tn.n.store.Snapshots.Open(snaps[0].ID)
	if err != nil {
		tn.t.Fatal(err)
	}
	defer data.Close()
	return tn.install(to, raft.InstallSnapshotRequest{
		LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	}, data)
}

// install sends a snapshot as the leader of this node's term.
func (tn *testNode) install(to *testNode, req raft.InstallSnapshotRequest, data io.Reader) error {
	self, peer := tn.n.id.Self, to.n.id.Self
	addr := tn.n.transport.NetworkTransport.EncodePeer(self.ID(), self.At(tn.n.addr))
	req.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self.ID()), Addr: addr}
	req.SnapshotVersion, req.Term, req.Leader = raft.SnapshotVersionMax, tn.n.raft.Load().CurrentTerm(), addr
	if req.Configuration == nil {
		req.Configuration = raft.EncodeConfiguration(raft.Configuration{})
	}
	resp := new(raft.InstallSnapshotResponse)
	err := tn.n.transport.InstallSnapshot(peer.ID(), peer.At(to.n.addr), &req, resp, data)
	if err == nil && !resp.Success {
		err = errors.New("the snapshot was rejected")
	}
	return err
}

// stuck is a snapshot stream that stalls.
type stuck struct{ released chan struct{} }

func (s stuck) Read([]byte) (int, error) { <-s.released; return 0, io.ErrUnexpectedEOF }

// A leader that disappears while it sends a snapshot does not block the receiver.
func TestSnapshotThatStopsHalfWay(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	c.grant("a")
	lead, tn := c.leader(), c.follower()
	for _, other := range c.nodes {
		if other != lead && other != tn {
			other.kill()
		}
	}
	released, sent := make(chan struct{}), make(chan error, 1)
	go func() {
		sent <- lead.install(tn, raft.InstallSnapshotRequest{LastLogIndex: 1 << 20, LastLogTerm: 1, Size: 1 << 20}, stuck{released})
	}()
	eventually(t, "the follower to read the snapshot", func() bool { return len(tn.n.applier.snapshotting) == 1 })
	c.grant("b") // needs both remaining nodes
	close(released)
	if err := <-sent; err == nil {
		t.Error("a partial snapshot was installed")
	}
}

// responseDropper drops the response to the first entries that follow a snapshot.
type responseDropper struct {
	*transport.Transport
	sent, lost atomic.Bool
}

func (f *responseDropper) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := f.Transport.InstallSnapshot(id, to, args, resp, data)
	if err == nil && resp.Success {
		f.sent.Store(true)
	}
	return err
}

func (f *responseDropper) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := f.Transport.AppendEntries(id, to, args, resp)
	if err == nil && len(args.Entries) > 0 && f.sent.Load() && f.lost.CompareAndSwap(false, true) {
		return errLostResponse
	}
	return err
}

// A node whose log starts after a snapshot can still match the entry before its first one, so the leader
// can resume there when it does not know the node's progress.
func TestResponseLostAfterASnapshot(t *testing.T) {
	t.Parallel()
	const threshold = 32
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		t.Run(store, func(t *testing.T) {
			c := newClusterOn(t, 3, LogStoreBolt) // unlike the WAL, bolt never serves compacted entries
			snapshotOften(c)
			var all []*responseDropper
			for _, tn := range c.nodes {
				tn.cfg.SnapshotThreshold = threshold
				tn.opt.trans = func(p *transport.Transport) raft.Transport {
					f := &responseDropper{Transport: p}
					all = append(all, f)
					return f
				}
			}
			c.start()
			c.grant("before")
			tn, keys := c.follower(), 0
			tn.kill()
			tn.wipe()
			eventually(t, "a few entries behind a snapshot, and no other due soon", func() bool {
				lead, behind := c.leader(), uint64(0)
				snaps, err := lead.n.store.Snapshots.List()
				if err != nil {
					t.Fatal(err)
				}
				if behind = lead.n.raft.Load().LastIndex(); len(snaps) > 0 {
					behind -= snaps[0].Index
				}
				if lead.compacted() && behind > 1 && behind < threshold/2 {
					return true
				}
				if behind <= threshold { // otherwise another snapshot is due, and this one would be stale on arrival
					keys++
					c.grant(fmt.Sprint("k", keys))
				}
				return false
			})
			tn.cfg.LogStore = store
			tn.start()
			eventually(t, "a response to be dropped", func() bool {
				return slices.ContainsFunc(all, func(f *responseDropper) bool { return f.lost.Load() })
			})
			c.voters(c.nodes...)
			eventually(t, "the same state", func() bool { return tn.n.Table().Hash() == c.leader().n.Table().Hash() })
		})
	}
}
