package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// explainNoLeader says why the cluster with the given configuration has no leader, in words that complete "waiting for".
func explainNoLeader(self serverid.Name, members []transport.ServerInfo, probes []probeResult) string {
	voters := slices.DeleteFunc(slices.Clone(members), func(s transport.ServerInfo) bool { return !s.Voter })
	running := []serverid.Name{self}
	var unreachable []string
	for _, p := range probes {
		if p.Err == nil {
			running = append(running, p.Resp.Server)
			continue
		}
		// The peer list can name nodes that do not exist yet, so other peers are reported only if no member is known.
		_, memberID := findServer(members, serverid.Name{Node: p.Peer.ID}) // any incarnation of the node
		if memberID != "" || len(members) == 0 {
			unreachable = append(unreachable, fmt.Sprintf("%s at %s (%v)", p.Peer.ID, p.Peer.Addr, peers.ShortErr(p.Err)))
		}
	}

	why := "a leader to be elected"
	lost := runningWithoutData(voters, running)
	lostQuorum := len(lost) > 0 && len(voters)-len(lost) <= len(voters)/2
	if lostQuorum {
		why = fmt.Sprintf(`an operator: there can be no leader, because these voters run without their data: %s; `+
			`if it still exists, restart them with it; otherwise see "Lost quorum" in the manual`, strings.Join(lost, ", "))
	}
	if len(unreachable) > 0 {
		why += "; these nodes are unreachable: " + strings.Join(unreachable, "; ")
	}
	return why
}

// runningWithoutData returns the sorted node IDs of the voters that run with another data directory.
func runningWithoutData(voters []transport.ServerInfo, running []serverid.Name) (nodes []string) {
	for _, name := range running {
		if _, otherIncarnation := findServer(voters, name); otherIncarnation != "" {
			nodes = append(nodes, name.Node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes) // a node can answer at two addresses
}

// reportedMembers returns the configuration of the peer with the longest log, or nil if no peer has one.
func reportedMembers(probes []probeResult) []transport.ServerInfo {
	var longest transport.ProbeResponse
	for _, p := range probes {
		if p.Err == nil && p.Resp.LastIndex > longest.LastIndex {
			longest = p.Resp
		}
	}
	return longest.Servers
}
