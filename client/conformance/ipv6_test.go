//go:build linux

package conformance

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// TestIPv6 has every client take a lock from nodes that listen only on IPv6, with mutual TLS. Each is given only a
// follower, so it must also parse the leader's address in a redirect, and match that address to a certificate.
// It is not parallel: the gateway has its default time limits, which the load of the other tests could exceed.
func TestIPv6(t *testing.T) {
	ownTest(t)
	skipWithoutIPv6(t)
	clients := jobClients(t)
	ca := newAuthority(t, nil)
	worker := newTLSFiles(t, ca, "worker")
	cluster := startOnIPv6(t, newTLSFiles(t, ca, "node", "::1"))
	follower := func(t *testing.T) *clustertest.Node {
		view := cluster.For(t)
		return view.Others(view.WaitReady())[0]
	}

	for _, client := range clients {
		runCases(t, client.adapter, []testCase{{client.name, func(c *trial) {
			open := worker.openCommand(follower(c.t).Client)
			open.ConnectMS = 10_000 // a JVM's first handshake is slow on a busy machine
			c.open(open)

			job := c.send("campaign", command{Key: client.name, LeaseMS: long})
			c.require(job.succeeds().Token != 0, "the job did not start")
			job.finish(false)
			job.succeeds()
		}}})
	}

	t.Run("http", func(t *testing.T) {
		config, err := secure.Caller(secure.Files{CA: worker.ca, Cert: worker.cert, Key: worker.key})
		must(t, err)
		web := &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}

		resp, err := web.Post("https://"+follower(t).HTTP+"/v1/acquire", "application/json", strings.NewReader(`{"key": "http"}`))
		must(t, err)
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", resp.Request.URL, resp.Status)
		}
	})
}

// startOnIPv6 starts three nodes on ::1. All but their admin ports, which the harness polls, require a certificate.
func startOnIPv6(t *testing.T, files *tlsFiles) *clustertest.Cluster {
	cluster := clustertest.New(t, 3,
		"--client-tls-ca", files.ca, "--client-tls-cert", files.cert, "--client-tls-key", files.key,
		"--peer-tls-ca", files.ca, "--peer-tls-cert", files.cert, "--peer-tls-key", files.key)
	for _, n := range cluster.Nodes {
		for _, addr := range []*string{&n.Client, &n.Peer, &n.Admin, &n.HTTP} {
			*addr = fmt.Sprint("[::1]:", testport.Reserve(t, 1))
		}
	}
	cluster.Start()
	cluster.WaitReady()
	return cluster
}

// skipWithoutIPv6 skips the test on a machine without ::1. With CI=true, it fails instead.
func skipWithoutIPv6(t *testing.T) {
	ln, err := net.Listen("tcp", "[::1]:0")
	if err != nil && os.Getenv("CI") != "true" {
		t.Skipf("this machine has no IPv6: %v", err)
	}
	must(t, err)
	ln.Close()
}
