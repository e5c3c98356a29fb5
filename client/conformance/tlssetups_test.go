//go:build linux

package conformance

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/client/internal/script"
)

// tlsSetups are what the clients in this repository handle alike, although the protocol does not require it.
var tlsSetups = []testCase{
	{"issuing-ca-without-its-root", func(c *trial) {
		issuing := newAuthority(c.t, newAuthority(c.t, nil))
		n := c.node(c.mutualTLS(issuing, issuing))
		c.open(newTLSFiles(c.t, issuing, "worker").openCommand(), n)
		c.hold(n, "k", long, 7)
	}},
	{"commented-out-certificates", func(c *trial) {
		ca := newAuthority(c.t, nil)
		files := newTLSFiles(c.t, ca, "worker")
		var retired []byte
		for line := range bytes.Lines(script.PEM(newAuthority(c.t, nil))) {
			retired = fmt.Appendf(retired, "# %s", line)
		}
		writeFile(c.t, files.ca, slices.Concat(retired, script.PEM(ca), retired))
		n := c.node(c.mutualTLS(ca, ca))
		c.open(files.openCommand(), n)
		c.hold(n, "k", long, 7)
	}},
	{"endpoint-ends-in-a-dot", func(c *trial) {
		c.useOwnDNS()
		c.process = c.startAdapter()
		c.dns.SetRecord(serviceName, "127.0.0.1")
		ca := newAuthority(c.t, nil)
		n := c.node(c.mutualTLS(ca, ca), func(config *script.Config) {
			config.TLS.Certificates[0] = *newCertificate(c.t, ca, "node", serviceName)
		})
		c.open(newTLSFiles(c.t, ca, "worker").openCommand(withHost(serviceName+".", n.Addr)))
		c.hold(n, "k", long, 7)
	}},
	{"handshake-times-out", func(c *trial) {
		unattended, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts the connections
		must(c.t, err)
		defer unattended.Close()
		ca := newAuthority(c.t, nil)
		n := c.node(c.mutualTLS(ca, ca))
		c.open(newTLSFiles(c.t, ca, "worker").openCommand(unattended.Addr().String()), n)
		n.Close()
		settle()
		message := c.acquire(command{Key: "k"}).reply().Message
		c.require(strings.Contains(message, "the TLS handshake timed out"), "the error does not name the step: %s", message)
	}},
}

func TestTLSSetups(t *testing.T) {
	ownTest(t)
	t.Parallel()
	for _, client := range jobClients(t) {
		if client.holderOnly || client.name == "asyncio" { // these share the TLS code of another client
			continue
		}
		setups := tlsSetups
		if client.name == "node" && !nodeTrustsPartialChains(t) {
			t.Log("omitting the issuing CA: this version of Node needs the root")
			setups = setups[1:]
		}
		t.Run(client.name, func(t *testing.T) {
			t.Parallel()
			runCases(t, client.adapter, setups)
		})
	}
}

// nodeTrustsPartialChains reports whether Node has the option allowPartialTrustChain, which came with 20.18 and 22.9.
func nodeTrustsPartialChains(t *testing.T) bool {
	version, err := shell("node --version").Output()
	must(t, err)
	var major, minor int
	_, err = fmt.Sscanf(string(version), "v%d.%d", &major, &minor)
	must(t, err)
	return major > 22 || (major == 22 && minor >= 9) || (major == 20 && minor >= 18)
}
