package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// probeTimeout bounds one probe: connect, handshake, answer.
const probeTimeout = time.Second

// isFresh says whether this node never took part in a cluster up to now.
func (n *Node) isFresh() bool {
	r := n.raft.Load()
	return r != nil && !n.hadState && !n.id.ClusterID().Known() && r.LastIndex() == 0 && r.CurrentTerm() == 0
}

func (n *Node) answerProbe() transport.ProbeResponse {
	ans := transport.ProbeResponse{
		Run: n.run, Founders: n.cfg.founders(), Role: string(RoleStopped),
		ClientAddr: n.cfg.AdvertiseClientAddr, AdminAddr: n.cfg.AdvertiseAdminAddr, Version: n.cfg.Version,
	}
	r := n.raft.Load()
	if r == nil {
		return ans
	}
	if ans.Fresh = n.isFresh(); ans.Fresh {
		ans.Claimed = n.claimed()
	}
	ans.Term, ans.LastIndex = r.CurrentTerm(), r.LastIndex()
	ans.Applied, ans.Role = r.AppliedIndex(), string(n.role(r))
	addr, id := r.LeaderWithID()
	ans.LeaderID, ans.LeaderAddr = string(id), string(addr)
	ans.Servers, ans.Configuration = serverInfos(r.GetConfiguration().Configuration()), n.appliedConfiguration()
	return ans
}

func serverInfos(conf raft.Configuration) (infos []transport.ServerInfo) {
	for _, s := range conf.Servers {
		infos = append(infos, transport.ServerInfo{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return infos
}

// probed is the outcome of one probe.
type probed struct {
	peer Peer
	ans  transport.ProbeResponse
	err  error
}

// probeAll asks every other node of the static list, all at once, and the members
// that are not in it: a cluster outgrows the list that a node was started with. It remembers
// whom they have for members.
func (n *Node) probeAll(ctx context.Context) []probed {
	ask := slices.Clone(n.cfg.Peers)
	home := map[serverid.Name]string{} // by the log
	for _, s := range n.raft.Load().GetConfiguration().Configuration().Servers {
		if name, p, err := serverPeer(s); err == nil {
			home[name] = p.Addr
			if !slices.Contains(ask, p) {
				ask = append(ask, p)
			}
		}
	}
	res := n.probeEach(ctx, slices.DeleteFunc(ask, func(p Peer) bool { return p.ID == n.cfg.NodeID }))
	for _, p := range res {
		if p.err == nil {
			n.comparePeerConfiguration(p.ans)
			n.heard.Store(p.peer.ID, p.ans.Servers)
			if home[p.ans.Server] == p.peer.Addr { // who is in its place counts, whatever copies there are
				n.stream.ClearMoved(p.ans.Server)
				delete(home, p.ans.Server)
			}
		}
	}
	for _, p := range res {
		if _, away := home[p.ans.Server]; away && p.err == nil {
			n.stream.SetMoved(p.ans.Server, p.peer.Addr)
		}
	}
	return res
}

func (n *Node) probeEach(ctx context.Context, peers []Peer) []probed {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	res := make([]probed, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() {
			ans, err := n.stream.Probe(ctx, p.ID, p.Addr)
			res[i] = probed{peer: p, ans: ans, err: err}
		})
	}
	wg.Wait()
	return res
}

// serverPeer is where a server of a configuration answers.
func serverPeer(s raft.Server) (serverid.Name, Peer, error) {
	name, hostport, err := serverid.ParseAddress(s.Address)
	return name, Peer{ID: name.Node, Addr: hostport}, err
}
