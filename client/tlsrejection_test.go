package client

import (
	"crypto/tls"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func TestRejectedCertificates(t *testing.T) {
	srv := httptest.NewTLSServer(nil) // for its certificate
	srv.Close()
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		g := newGranter(t, &tls.Config{Certificates: srv.TLS.Certificates, ClientAuth: tls.RequireAndVerifyClientCert, MaxVersion: version})
		for want, conf := range map[string]*tls.Config{"failed to verify": {}, "remote error": {InsecureSkipVerify: true}} {
			_, err := Open(t.Context(), []string{g.ln.Addr().String()}, WithTLS(conf))
			wantErr(t, err, ErrUnavailable, ErrTLS)
			if errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", tls.VersionName(version), err)
			}
		}
	}
}

func TestTLSRejectionEndsOnlyTheFirstDiscovery(t *testing.T) {
	requireTLS := func(wire.Request) wire.Reply { return wire.Reply{Op: wire.OpRefused, Code: wire.CodeForbidden} }
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("a:1", asLeader)
		cl, _, err := w.timeOpen("a:1")
		if err != nil {
			t.Fatal(err)
		}
		w.run("a:1", requireTLS)
		_, _, err = w.timeOpen("a:1")
		wantErr(t, err, ErrUnavailable, ErrTLS)

		cl.lock()
		cl.sessions[0].abort(errNoReply)
		cl.unlock()
		synctest.Wait()
		time.AfterFunc(2*time.Second, func() { w.run("a:1", asLeader) })
		if err := cl.Ping(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
