package connect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// The ports of a dev cluster, which are also the commands' defaults. Each further node adds DevStride.
const (
	DevNodes    = 3
	DevBasePort = 7420
	DevStride   = 10
)

// The offsets of a node's ports from its first. Only n1 has a Redis gateway.
const (
	ClientPort = iota
	PeerPort
	AdminPort
	HTTPPort
	RedisPort
)

// DevAddrs returns the address of one port on each node of a dev cluster.
func DevAddrs(base, offset int) []string {
	addrs := make([]string, DevNodes)
	for i := range addrs {
		addrs[i] = net.JoinHostPort("127.0.0.1", strconv.Itoa(base+i*DevStride+offset))
	}
	return addrs
}

// localNodeTimeout limits the search for a node on this machine.
const localNodeTimeout = 3 * time.Second

// explainDefaultEndpoints adds the remedy to a failure to reach the default endpoints, those of "holdfast dev".
// final means that waiting is useless, because this machine's node serves clients at another address. The command
// does not go there by itself: a lock that was meant for a test would be taken in a production cluster.
func explainDefaultEndpoints(ctx context.Context, admins *adminclient.Client, endpoints []string, cause error) (final bool, err error) {
	if !slices.Equal(endpoints, DevAddrs(DevBasePort, ClientPort)) || !allRefuse(ctx, endpoints) {
		return false, cause
	}
	const setting = "set --endpoints (HOLDFAST_ENDPOINTS) to"
	ctx, cancel := context.WithTimeout(ctx, localNodeTimeout)
	defer cancel()
	for _, s := range admins.Statuses(ctx, localNodeTimeout) {
		if s.Refused {
			return true, exit.Errorf(exit.Unavailable, "no node listens at the default endpoints: %s the nodes' client addresses (%s: %s)", setting, s.Address, s.Error)
		}
		if !s.Responded() {
			continue
		}
		all, _ := admins.MembersAt(ctx, s.Endpoint) // a failure lists no addresses
		var addrs []string
		for _, m := range all.Members {
			if m.ClientAddr != "" {
				addrs = append(addrs, m.ClientAddr)
			}
		}
		if len(addrs) > 0 && !slices.ContainsFunc(addrs, func(addr string) bool { return slices.Contains(endpoints, addr) }) {
			return true, exit.Errorf(exit.Unavailable, "no node listens at the default endpoints: to use cluster %s, %s %s",
				escape.Text(s.Cluster), setting, escape.Text(strings.Join(addrs, ",")))
		}
	}
	return false, fmt.Errorf(`%w; %s the nodes' client addresses, or start "holdfast dev"`, cause, setting)
}

// allRefuse reports whether nothing listens at any of the addresses.
func allRefuse(ctx context.Context, addrs []string) bool {
	dialer := net.Dialer{Timeout: time.Second}
	return !slices.ContainsFunc(addrs, func(addr string) bool {
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if err == nil {
			_ = conn.Close()
		}
		return !errors.Is(err, syscall.ECONNREFUSED)
	})
}
