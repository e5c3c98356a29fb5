//go:build integration

package clustertest

import (
	"context"
	"crypto/tls"
	"flag"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

const (
	plainTCP  = "plain"
	mutualTLS = "tls"
)

var transportFlag = flag.String("transport", "",
	"force the fault tests and those of misbehaving clients onto one transport: plain or tls")

// startOnTransport is Start for a single node that follows -transport.
func startOnTransport(t *testing.T, flags ...string) *Cluster {
	t.Helper()
	c := New(t, 1, flags...)
	c.useTransport(*transportFlag)
	c.Start()
	c.WaitReady()
	return c
}

// useTransport selects the transport of the client, HTTP and peer ports, and of the harness's clients. Call it
// before Start. A peer port behind a proxy stays plain, because the proxy must read who dialed.
func (c *Cluster) useTransport(transport string) {
	c.t.Helper()
	if transport == "" || transport == plainTCP {
		return
	}
	if transport != mutualTLS {
		c.t.Fatalf("-transport %s: use plain or tls", transport)
	}
	dir := c.t.TempDir()
	certs := c.CLI("certs", dir, "--peers", "node=127.0.0.1", "--clients", "tester")
	if certs.Wait(Patience) != 0 {
		c.t.Fatalf("issue certificates: %s", certs.Err)
	}
	file := func(name string) string { return filepath.Join(dir, name+".pem") }
	for _, port := range []string{"client", "peer"} {
		if port == "peer" && c.canPartition() {
			continue
		}
		prefix := "--" + port + "-tls-"
		c.Flags = append(c.Flags, prefix+"cert", file("node"), prefix+"key", file("node-key"), prefix+"ca", file("ca"))
	}
	tester := secure.Files{Cert: file("tester"), Key: file("tester-key"), CA: file("ca")}
	cfg, err := secure.Caller(tester)
	if err != nil {
		c.t.Fatal(err)
	}
	cfg.ServerName = "127.0.0.1"
	cfg.CurvePreferences = []tls.CurveID{tls.CurveP256} // spares ML-KEM: the workload reconnects after every redirect
	c.clientTLS = cfg
	c.clientFlags = []string{"--tls-ca", tester.CA, "--tls-cert", tester.Cert, "--tls-key", tester.Key}
}

func (c *Cluster) canPartition() bool { return c.proxied && !c.directPeers }

// tlsDialer returns a function that connects and completes a handshake within the timeout.
func tlsDialer(cfg *tls.Config, timeout time.Duration) func(context.Context, string) (net.Conn, error) {
	d := tls.Dialer{NetDialer: &net.Dialer{Timeout: timeout}, Config: cfg}
	return func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
}

// requireMutualTLS checks that each node's own ports speak TLS and demand a certificate, so that all that they
// serve has used mutual TLS.
func requireMutualTLS(t *testing.T, c *Cluster) {
	t.Helper()
	anonymous := tlsDialer(&tls.Config{RootCAs: c.clientTLS.RootCAs}, Patience)
	for _, n := range c.Nodes {
		ports := map[string]string{"client": n.Client, "HTTP": n.HTTP}
		if !c.canPartition() {
			ports["peer"] = n.Peer
		}
		for port, addr := range ports {
			conn, err := anonymous(t.Context(), addr)
			if err == nil { // in TLS 1.3, the refusal follows the handshake
				_ = conn.SetDeadline(time.Now().Add(replyWait))
				_, err = conn.Read(make([]byte, 1))
				_ = conn.Close()
			}
			if err == nil || !strings.Contains(err.Error(), "certificate required") {
				t.Fatalf("the %s port of %s does not demand mutual TLS: %v", port, n.ID, err)
			}
		}
	}
}
