package frontend

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire"
)

// The certificate's name is the client's identity, a secret overrides it, and an identity that is
// removed from the rules is disconnected.
func TestRulesForCertificates(t *testing.T) {
	var caller func(name string) *tls.Config
	withRules(t, matrixRules, func(c *Config) { // runs in the bubble, so certificates use its clock
		ca, err := secure.NewCA("test", 24*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		own, err1 := ca.Pair()
		node, err2 := ca.Node("n1", []string{"n1"}, 24*time.Hour)
		dir := t.TempDir()
		authority, err3 := own.Save(dir, "ca")
		files, err4 := node.Save(dir, "n1")
		files.CA = authority.Cert
		port, err5 := (&secure.Reloader{}).Port("client", files, secure.Required, tls.VersionTLS13)
		if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
			t.Fatal(err)
		}
		c.TLS = port
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(own.Cert)
		caller = func(name string) *tls.Config {
			pair, err1 := ca.Client(name, 24*time.Hour)
			cert, err2 := tls.X509KeyPair(pair.Cert, pair.Key)
			if err := errors.Join(err1, err2); err != nil {
				t.Fatal(err)
			}
			return &tls.Config{RootCAs: pool, ServerName: "n1", Certificates: []tls.Certificate{cert}}
		}
	}, func(b *harness, g *rulesFile) {
		dial := func(name string) *peer {
			p := b.dialNoRead()
			p.conn = tls.Client(p.conn, caller(name))
			go p.read()
			return p
		}
		p := dial("billing")
		p.send(acquire(1, "billing/a", 0, 5))
		p.next(wire.OpAcquired, 1)
		p.send(acquire(2, "other", 0, 5))
		p.next(wire.OpRefused, 2)
		time.Sleep(time.Hour) // the authentication deadline does not apply
		p.send(wire.Request{Op: wire.OpPing, Owner: 3})
		p.next(wire.OpPong, 3)

		both := dial("billing")
		both.send(secretFrame(1, secretOf("auditor")))
		both.next(wire.OpKnown, 1)
		both.send(acquire(2, "billing/a", 0, 5))
		both.next(wire.OpRefused, 2)

		late := dial("late") // added to the rules after it connects
		late.send(wire.Request{Op: wire.OpPing, Owner: 1})
		late.next(wire.OpPong, 1)
		g.write(matrixRules + "  late: {acquire: ['*']}")
		g.reloader.Look()
		time.Sleep(time.Hour)
		late.send(wire.Request{Op: wire.OpPing, Owner: 3})
		late.next(wire.OpPong, 3)

		g.write("clients: {auditor: {secrets: SECRET(auditor), query: ['*']}}")
		g.reloader.Look()
		p.wantClosed()
		both.send(wire.Request{Op: wire.OpPing, Owner: 3})
		both.next(wire.OpPong, 3)
	})
}
