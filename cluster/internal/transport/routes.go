package transport

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// recheckOutsider is how long an address counts as outside the cluster before its node is asked again.
const recheckOutsider = 10 * time.Second

// routes keeps a node from contacting the cluster that its data was copied from.
//
// A copy has the original's cluster ID, server names and stored addresses, so it would pass every handshake. Only the
// peer list tells the two apart. An address that is not in the list is therefore used only if the node there has a
// member or a peer that is. A list that is merely out of date passes, because it still has this node or one other.
type routes struct {
	listed  map[string]string // node ID -> host:port
	inquire func(ctx context.Context, node, hostport string) (ProbeResponse, error)
	warn    func(key, msg string, args ...any)

	inside  sync.Map // route -> struct{}
	outside sync.Map // route -> time.Time of the inquiry
}

type route struct{ node, hostport string }

// resolve returns the address at which to dial a node that is said to be at hostport.
func (r *routes) resolve(ctx context.Context, node, hostport string) (string, error) {
	listedAt, listed := r.listed[node]
	listsNoPeer := len(r.listed) < 2 // such a list says nothing about where the others are
	if listedAt == hostport || listsNoPeer {
		return hostport, nil
	}

	outside, err := r.isOutside(ctx, route{node, hostport})
	switch {
	case err != nil:
		return "", err
	case !outside:
		return hostport, nil
	case listed:
		return listedAt, nil
	}
	return "", fmt.Errorf("its cluster has no address in this node's --peers: if %s has not been copied, add it there", node)
}

func (r *routes) isOutside(ctx context.Context, to route) (bool, error) {
	if _, ok := r.inside.Load(to); ok {
		return false, nil
	}
	if asked, ok := r.outside.Load(to); ok && time.Since(asked.(time.Time)) < recheckOutsider {
		return true, nil
	}

	answer, err := r.inquire(ctx, to.node, to.hostport)
	if err != nil || len(answer.Servers) == 0 { // a node without a configuration may still join either cluster
		return false, err
	}
	for node, hostport := range r.listed {
		if answer.Lists(node, hostport) {
			r.inside.Store(to, struct{}{})
			return false, nil
		}
	}

	r.outside.Store(to, time.Now())
	r.warn("outside "+to.hostport, "ignoring a stored address, because its cluster has no address in --peers; "+
		"this node is a copy, or all addresses have changed or are now written differently", "peer", to.node, "addr", to.hostport)
	return true, nil
}

// Lists reports whether the answering node has the given node at that address, in its configuration or its peer list.
func (p *ProbeResponse) Lists(node, hostport string) bool {
	return p.Peers[node] == hostport || slices.ContainsFunc(p.Servers, func(s ServerInfo) bool {
		return serverid.NodeOf(raft.ServerID(s.ID)) == node && strings.HasSuffix(s.Addr, "@"+hostport)
	})
}
