//go:build linux

package conformance

import (
	"crypto/tls"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// A testbed is three real nodes with host names and mutual TLS, and the hosts of their clients.
type testbed struct {
	t         *testing.T
	cluster   *clustertest.Cluster
	endpoints []string
	start     time.Time // of the transcripts' clock
	ca        *tls.Certificate
	lastIP    netip.Addr

	// witness runs the Go client, and is affected only by faults of the nodes themselves. It takes a key whose lease has
	// expired even when no other client can reach the cluster.
	witness *host
	exposed []*host // all other hosts
}

// startTestbed starts the nodes and the witness. With peerProxies, the links between the nodes can be cut.
func startTestbed(t *testing.T, peerProxies bool) *testbed {
	b := &testbed{t: t, start: time.Now(), ca: newAuthority(t, nil), lastIP: netip.MustParseAddr("127.1.0.0")}
	if peerProxies {
		b.cluster = clustertest.StartProxied(t, 3)
		b.stopNodes((*clustertest.Node).Kill, b.cluster.Nodes...) // to give each its own flags
	} else {
		b.cluster = clustertest.New(t, 3)
	}

	dns, wrapper := startDNS(t)
	for _, n := range b.cluster.Nodes {
		endpoint := withHost(hostName(n), n.Client)
		b.endpoints = append(b.endpoints, endpoint)
		dns.SetRecord(hostName(n), "127.0.0.1")
		files := newTLSFiles(t, b.ca, n.ID, hostName(n))
		n.Within = wrapper
		n.Flags = []string{
			"--advertise-client-addr", endpoint,
			"--client-tls-ca", files.ca, "--client-tls-cert", files.cert, "--client-tls-key", files.key,
		}
	}
	b.cluster.Start()
	b.witness = b.startHost("the witness", self(t, "adapter"))
	return b
}

func (b *testbed) startHost(name, command string) *host {
	h := &host{trial: newTrial(b.t, command), files: newTLSFiles(b.t, b.ca, "worker"), routes: map[*clustertest.Node]*route{}}
	h.start = b.start
	h.logf("transcript of %s", name)
	h.useOwnDNS()
	for _, n := range b.cluster.Nodes {
		h.setRoute(n, b.newIP())
	}
	h.updateDNS()
	h.process = h.startAdapter()
	b.t.Cleanup(h.end)
	return h
}

// addHost starts an adapter that is exposed to all faults.
func (b *testbed) addHost(name, command string) *host {
	h := b.startHost(name, command)
	b.exposed = append(b.exposed, h)
	return h
}

// holders returns the hosts that run a job.
func (b *testbed) holders() []*host {
	return slices.DeleteFunc(slices.Clone(b.exposed), func(h *host) bool { return h.granted.IsZero() })
}

// newIP returns an unused loopback address. Other testbeds use the same ones, but with other ports.
func (b *testbed) newIP() netip.Addr {
	b.lastIP = b.lastIP.Next()
	return b.lastIP
}

// note adds a line to the transcripts of the exposed hosts.
func (b *testbed) note(format string, args ...any) {
	for _, h := range b.exposed {
		h.logf("fault: "+format, args...)
	}
}

// waitReady returns the leader's status once all running nodes are ready. Cluster.WaitReady would expect them to advertise
// IP addresses.
func (b *testbed) waitReady() adminapi.Status {
	var statuses []adminapi.Status
	leads := func(s adminapi.Status) bool { return s.Role == "leader" }
	clustertest.Eventually(b.t, func() error {
		statuses = nil
		for _, n := range b.cluster.Nodes {
			if !n.Running() {
				continue
			}
			s, err := n.Status()
			if err != nil {
				return err
			}
			if !s.Ready {
				return fmt.Errorf("%s is not ready: %s", n.ID, s.NotReady)
			}
			statuses = append(statuses, s)
		}
		if !slices.ContainsFunc(statuses, leads) {
			return fmt.Errorf("none of %d nodes leads", len(statuses))
		}
		return nil
	})
	return statuses[slices.IndexFunc(statuses, leads)]
}

// stopNodes ends the nodes' processes. Their addresses then refuse connections.
func (b *testbed) stopNodes(stop func(*clustertest.Node), nodes ...*clustertest.Node) {
	for _, n := range nodes {
		b.note("%s goes down", n.ID)
		stop(n)
		for _, h := range b.exposed {
			h.routes[n].Close()
		}
	}
}

// startNodes starts stopped nodes at their previous addresses.
func (b *testbed) startNodes(nodes ...*clustertest.Node) {
	for _, n := range nodes {
		n.Start()
		b.note("%s is back", n.ID)
		for _, h := range b.exposed {
			h.setRoute(n, h.routes[n].ip)
		}
	}
}

// moveNodes starts stopped nodes at new addresses. It does not change DNS.
func (b *testbed) moveNodes(nodes ...*clustertest.Node) {
	for _, n := range nodes {
		n.Start()
		b.note("%s is back at a new address", n.ID)
		for _, h := range b.exposed {
			h.setRoute(n, b.newIP())
		}
	}
}

func (b *testbed) updateDNS() {
	b.note("DNS has the new addresses")
	for _, h := range b.exposed {
		h.updateDNS()
	}
}
