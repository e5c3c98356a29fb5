package servecmd

import (
	"context"
	"slices"
)

// needsInit reports whether this node, while it is empty, forms a cluster only at "holdfast init". A cluster that other
// machines use may have holders that would not notice a second one. Either value of --join-only decides instead.
func (c *serveConfig) needsInit(ctx context.Context, lookup lookupFunc) bool {
	isReachable := func(addr string) bool { return addr != "" && !listensOnLoopback(ctx, lookup, addr) }
	return c.table.Assumed("join-only") && slices.ContainsFunc([]string{c.clientAddr, c.httpAddr, c.node.PeerAddr}, isReachable)
}
