//go:build linux

package conformance

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
)

var fileCases = []testCase{
	{"last-valid-files:any-damage", func(c *trial) {
		n, a, files := c.waitingWithFiles()
		halfBundle := func() {
			// The complete certificate alone is a valid CA file, which would reject the node.
			writeFile(c.t, files.ca, slices.Concat(script.PEM(newAuthority(c.t, nil)), script.PEM(files.issuer)[:100]))
		}
		fill := func(text string) func() {
			return func() {
				writeFile(c.t, files.ca, []byte(text))
				writeFile(c.t, files.key, []byte(text))
			}
		}
		for i, damage := range []func(){files.renewWithoutKey, halfBundle, files.truncateAll, fill(""), fill("text\n"), files.deleteAll} {
			c.logf("damage %d", i+1)
			damage()
			c.reconnects(n, a, unchanged)
		}
	}},
	{"last-valid-files:one-warning-each-time", func(c *trial) {
		n, a, files := c.waitingWithFiles()
		for want := 1; want <= 2; want++ {
			must(c.t, os.Remove(files.key))
			c.reconnects(n, a, unchanged)
			c.reconnects(n, a, unchanged)
			c.await("a warning", func() bool { return len(c.logged("last valid")) >= want })
			files.renew("worker")
			c.reconnects(n, a, unchanged)
			settle()

			warnings := c.logged("last valid")
			c.require(len(warnings) == want, "the client has warned %d times, want %d", len(warnings), want)
			c.require(strings.Contains(warnings[want-1], files.key), "the warning does not name %s", files.key)
		}
	}},
	{"last-valid-files:new-ca-beside-a-broken-key-pair", func(c *trial) {
		n, a, files := c.waitingWithFiles()
		files.renewWithoutKey()
		next := newAuthority(c.t, nil)
		writeFile(c.t, files.ca, script.PEM(next))
		hellos := len(n.Requests("H"))
		c.interrupt(n, unchanged)
		// The call may fail, since no node is trusted.
		before := len(n.Sessions())
		c.await("handshakes", func() bool { return a.done() || len(n.Sessions()) > before+1 || len(n.Requests("H")) > hellos })
		c.require(len(n.Requests("H")) == hellos, "the client still trusts a CA that was removed from its file")

		n.Set(c.mutualTLS(next, files.issuer))
		settle()
		c.sent(n, c.acquire(command{Key: "later", WaitMS: long, Retry: true}))
	}},
	{"last-valid-files:new-key-pair-beside-a-broken-ca", func(c *trial) {
		n, a, files := c.waitingWithFiles()
		files.deleteAll()
		c.reconnects(n, a, unchanged)
		first := files.issuer
		files.issuer = newAuthority(c.t, nil)
		files.renew("worker")
		c.reconnects(n, a, c.mutualTLS(first, files.issuer))

		files.renewWithoutKey()
		c.reconnects(n, a, unchanged) // with the latest valid pair, not the first
	}},
	{"last-valid-files:kept-certificate-is-refused", func(c *trial) {
		n, _, files := c.waitingWithFiles()
		must(c.t, os.Remove(files.key))
		before := len(n.Sessions())
		n.Restart(c.mutualTLS(files.issuer, newAuthority(c.t, nil)))
		c.await("a new connection", func() bool { return len(n.Sessions()) > before })
		r := c.acquire(command{Key: "later"}).fails(adapter.Unavailable, adapter.Refused)
		c.require(strings.Contains(r.Message, files.key), "the error does not name %s: %s", files.key, r.Message)
	}},
	{"last-valid-files:never-valid", func(c *trial) {
		_, _, files := c.waitingWithFiles()
		files.renewWithoutKey()
		n := c.node(c.mutualTLS(files.issuer, files.issuer))
		second := c.startAdapter()
		kind := second.tryOpen(files.openCommand(), n)
		if kind == "" {
			kind = second.acquire(command{Key: "k", WaitMS: long}).reply().Error
		}
		c.require(kind != "" && len(n.Sessions()) == 0, "the client dialed although it never had valid files")
	}},
}

// mutualTLS gives a node a certificate from serverCA, and makes it require one from clientCA.
func (c *trial) mutualTLS(serverCA, clientCA *tls.Certificate) func(*script.Config) {
	config := &tls.Config{
		Certificates: []tls.Certificate{*newCertificate(c.t, serverCA, "node", "127.0.0.1")},
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ClientCAs:    x509.NewCertPool(),
		MinVersion:   tls.VersionTLS13,

		SessionTicketsDisabled: true, // a resumed session would use none of the files
	}
	config.ClientCAs.AddCert(clientCA.Leaf)
	return func(c *script.Config) { c.TLS = config }
}

// waitingWithFiles returns a leader with mutual TLS, a call that waits there, and the client's files. The rule is only for
// clients that read files, so it skips the case if the adapter ignores the key pair.
func (c *trial) waitingWithFiles() (*script.Node, *call, *tlsFiles) {
	ca := newAuthority(c.t, nil)
	files := newTLSFiles(c.t, ca, "worker")
	var anonymous atomic.Bool
	n := c.node(c.mutualTLS(ca, ca), func(c *script.Config) {
		c.TLS.ClientAuth = tls.VerifyClientCertIfGiven
		c.TLS.VerifyConnection = func(state tls.ConnectionState) error {
			anonymous.Store(len(state.PeerCertificates) == 0)
			return nil
		}
	})
	c.open(files.openCommand(), n)
	a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
	c.sent(n, a)
	if anonymous.Load() {
		c.t.Skip("NOT TESTED: the adapter ignores the fields cert and private_key of open")
	}
	n.Set(c.mutualTLS(ca, ca))
	return n, a, files
}

// reconnects restarts a node, and requires that the call waits there again.
func (c *trial) reconnects(n *script.Node, a *call, change func(*script.Config)) {
	c.interrupt(n, change)
	c.sent(n, a)
}
