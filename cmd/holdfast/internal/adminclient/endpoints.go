package adminclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

const envEndpoints = "HOLDFAST_ENDPOINTS"

// servesEndpoints returns nil if a list of client endpoints leads to the cluster of the local nodes. The
// client protocol does not identify the cluster, so it looks for evidence, cheapest first:
//
//  1. An endpoint is, or resolves to, an address that a member advertises.
//  2. An endpoint, such as a load balancer, redirects to such an address.
//  3. Connections to an endpoint appear in the cluster's session count. This covers an endpoint that
//     never redirects because it leads only to the leader, or because there is none.
func (c *Client) servesEndpoints(ctx context.Context, local []NodeStatus, list string) error {
	var endpoints []string
	items := clientconf.SplitEndpoints(list)
	for i, item := range items {
		endpoint, err := tcp.NormalizeEndpoint(item, tcp.DefaultClientPort)
		if err != nil {
			return fmt.Errorf("%s: %w", envEndpoints, redact.AddressError(err, redact.NoPassword, items[i:]...))
		}
		endpoints = append(endpoints, endpoint)
	}
	if len(endpoints) == 0 || slices.Contains(endpoints, local[0].Leader.ClientAddr) {
		return nil
	}
	advertised, err := c.advertisedClientAddrs(ctx, local[0].Endpoint)
	if err != nil {
		return fmt.Errorf("list its members: %w", err)
	}
	if shareAddress(ctx, endpoints, advertised) {
		return nil
	}
	var causes []string
	for _, endpoint := range endpoints {
		err := c.probeEndpoint(ctx, endpoint, local, advertised)
		if err == nil {
			return nil
		}
		causes = append(causes, fmt.Sprintf("%s %v", endpoint, err))
		if errors.Is(err, errOtherCluster) {
			break
		}
	}
	return fmt.Errorf("%s is set, and %s", envEndpoints, strings.Join(causes, ", "))
}

var errOtherCluster = errors.New("appears to belong to another cluster")

// advertisedClientAddrs returns the members' client addresses. A member that is down reports none, and is
// assumed to use its peer host and the same port as the node that responds.
func (c *Client) advertisedClientAddrs(ctx context.Context, addr string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var m adminapi.Members
	if err := c.getJSON(ctx, addr, "/v1/members", nil, &m); err != nil {
		return nil, err
	}
	var addrs []string
	var port string
	for _, s := range m.Members {
		if s.ClientAddr != "" {
			addrs = append(addrs, s.ClientAddr)
		}
		if s.Node == m.Node {
			_, port, _ = net.SplitHostPort(s.ClientAddr)
		}
	}
	for _, s := range m.Members {
		if host, _, err := net.SplitHostPort(s.PeerAddr); err == nil && s.ClientAddr == "" {
			addrs = append(addrs, net.JoinHostPort(host, port))
		}
	}
	return addrs, nil
}

// shareAddress reports whether two lists of host:port have an address in common, as written or as resolved.
func shareAddress(ctx context.Context, a, b []string) bool {
	if slices.ContainsFunc(a, func(addr string) bool { return slices.Contains(b, addr) }) {
		return true
	}
	all := slices.Concat(a, b)
	resolved := make([][]string, len(all))
	var wg sync.WaitGroup
	for i, addr := range all {
		wg.Go(func() { resolved[i] = resolveAddress(ctx, addr) })
	}
	wg.Wait()
	ofB := slices.Concat(resolved[len(a):]...)
	return slices.ContainsFunc(slices.Concat(resolved[:len(a)]...), func(addr string) bool { return slices.Contains(ofB, addr) })
}

// resolveAddress returns each ip:port of a host:port, or nothing if the lookup fails.
func resolveAddress(ctx context.Context, addr string) (addrs []string) {
	host, port, _ := net.SplitHostPort(addr)
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for _, ip := range ips {
		addrs = append(addrs, net.JoinHostPort(ip.Unmap().String(), port))
	}
	return addrs
}

// Other clients also change the session count, so it must rise by exactly probeSessions in probeMatches
// of probeRounds rounds. A wrong result is far more likely to be a refusal than an acceptance.
const (
	probeSessions = 4
	probeMatches  = 3
	probeRounds   = 6
)

// probeEndpoint opens sessions at endpoint until one is redirected or the cluster's nodes have counted
// them. It returns nil if the endpoint leads to the cluster.
func (c *Client) probeEndpoint(ctx context.Context, endpoint string, local []NodeStatus, advertised []string) error {
	addr := endpoint
	matches := 0
	before := c.countSessions(ctx, local)
	for range probeRounds {
		for range probeSessions {
			conn, redirect, err := c.pingEndpoint(ctx, endpoint, addr)
			if err != nil {
				return fmt.Errorf("cannot be identified (%w)", err)
			}
			defer conn.Close() // stays open for the later rounds, so that the count only rises
			if redirect != "" && slices.Contains(advertised, redirect) {
				return nil
			} else if redirect != "" {
				return fmt.Errorf("%w (its leader is %s)", errOtherCluster, escape.Text(redirect))
			}
			addr = conn.RemoteAddr().String() // a lookup may be slow, so do not repeat it
		}
		after := c.countSessions(ctx, local)
		if after-before == probeSessions {
			matches++
		}
		if matches == probeMatches {
			return nil
		}
		before = after
	}
	return errOtherCluster
}

// countSessions sums the client sessions of the local nodes and, if it is reachable, of their leader.
func (c *Client) countSessions(ctx context.Context, local []NodeStatus) (n int) {
	var admins []string
	for _, s := range local {
		admins = append(admins, s.Endpoint)
	}
	if addr := local[0].Leader.AdminAddr; addr != "" && leaderOf(local) == nil && !c.plaintextSecret() {
		admins = append(admins, addr)
	}
	counted := make(map[string]bool)
	for _, s := range c.fetchStatuses(ctx, admins, statusTimeout/4) {
		if s.Responded() && s.sameCluster(local[0]) && !counted[s.Node] {
			counted[s.Node] = true
			n += s.Sessions
		}
	}
	return n
}

// pingEndpoint opens a session at addr, an address of endpoint, and pings it. redirect is the leader's
// address if the node names one. A ping needs no secret, so none is sent.
func (c *Client) pingEndpoint(ctx context.Context, endpoint, addr string) (conn net.Conn, redirect string, err error) {
	conf, err := c.tlsConfig()
	if err != nil {
		return nil, "", err
	}
	dialCtx, cancel := withResponseTimeout(ctx, statusTimeout)
	defer cancel()
	if conn, err = c.dialAny(dialCtx, addr); err != nil {
		if cause := context.Cause(dialCtx); cause != nil {
			err = cause
		}
		return nil, "", ClarifyTransportError(err)
	}
	if conf != nil {
		conf.ServerName, _, _ = net.SplitHostPort(endpoint)
		conn = tls.Client(conn, conf)
	}
	_ = conn.SetDeadline(time.Now().Add(statusTimeout))
	var reply wire.Reply
	ping, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpPing, Owner: 1})
	if err == nil {
		_, err = conn.Write(ping)
	}
	if err == nil {
		err = wire.NewReplyReader(conn).Read(&reply)
	}
	if err == nil && reply.Op == wire.OpRefused {
		err = errors.New(escape.Text(string(reply.Text)))
	}
	if err != nil {
		_ = conn.Close()
		return nil, "", err
	}
	return conn, string(reply.Text), nil
}
