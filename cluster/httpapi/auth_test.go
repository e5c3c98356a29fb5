package httpapi

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// security holds a node's reloaded files.
type security struct {
	t        *testing.T
	dir      string
	reloader *secure.Reloader
}

func newSecurity(t *testing.T) security {
	return security{t, t.TempDir(), &secure.Reloader{Log: slog.New(slog.DiscardHandler)}}
}

func (s security) write(name string, data []byte) string {
	path := filepath.Join(s.dir, name)
	must(s.t, os.WriteFile(path+".new", data, 0o600))
	must(s.t, os.Rename(path+".new", path))
	return path
}

func (s security) reload() {
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(context.Background())
	running.Go(func() { s.reloader.Run(ctx) })
	s.t.Cleanup(func() { stop(); running.Wait() })
}

// rules allows app the keys under jobs/, and ops every key.
func (s security) rules(appSecret string) string {
	return s.write("access.yaml", fmt.Appendf(nil, "clients:\n  app: {secrets: [%q], acquire: [jobs/]}\n  ops: {secrets: [%q], acquire: ['*']}\n",
		secure.ProofOf([]byte(appSecret)), secure.ProofOf([]byte("ops-secret"))))
}

func (s security) access(c *frontend.Config) {
	var err error
	c.Access, err = s.reloader.Access(s.rules("app-secret"))
	must(s.t, err)
}

var (
	app = []string{"Authorization", "Bearer app-secret"}
	ops = []string{"Authorization", "bearer ops-secret"}
)

func TestSecrets(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t, newSecurity(t).access)
		grant := s.acquire("jobs/1", app...)
		s.do("acquire", `{"key":"other"}`, app...).fails(forbidden)
		s.do("holders?key=other", "", app...).fails(forbidden)
		s.do("release", "{"+grant+"}", ops...).fails(forbidden, "another client")
		if n := s.front.Stats().SessionsAccepted; n != 1 {
			t.Errorf("%d connections, want all identities on one", n)
		}
		for _, header := range [][]string{nil, {"Authorization", "Bearer wrong"}} { // the first is on that connection too
			if r := s.do("release", "{"+grant+"}", header...).fails(unauthenticated); !r.Close || r.Header.Get("WWW-Authenticate") == "" {
				t.Errorf("the connection stays open, or there is no challenge: %v", r.Header)
			}
		}
		s.do("leader", "").want(200)
		s.do("release", "{"+grant+"}", app...).want(200)
		if n := s.front.Stats().Forbidden; n != 5 {
			t.Errorf("%d denials were counted, want 5", n)
		}
	})
}

func TestOneDenialIsLoggedPerConnection(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "log")
		log, err := os.Create(path)
		must(t, err)
		t.Cleanup(func() { log.Close() })
		s := newSite(t, newSecurity(t).access, func(c *frontend.Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) })
		grant := s.acquire("jobs/1", app...)
		for range 3 {
			s.do("release", "{"+grant+"}", ops...).fails(forbidden) // denied by the table
			s.do("acquire", `{"key":"other"}`, app...).fails(forbidden)
		}
		if text := readFile(t, path); strings.Count(text, "denied a client request") != 1 {
			t.Errorf("want one denial in the log:\n%s", text)
		}
	})
}

func TestPlainSecretFromAnotherMachine(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		for allowed, status := range map[bool]int{false: 401, true: 200} {
			s := newSite(t, newSecurity(t).access, func(c *frontend.Config) { c.PlainSecrets = allowed })
			s.remote.Store(true)
			s.do("acquire", `{"key":"jobs/1"}`, app...).want(status)
		}
	})
}

func TestRemovedSecretEndsItsWait(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		sec := newSecurity(t)
		s := newSite(t, sec.access)
		sec.reload()
		s.acquire("jobs/1", ops...)
		waiter := s.send("acquire", `{"key":"jobs/1","wait":"1h"}`, app...)
		s.awaitWaiters(1)
		sec.rules("rotated")
		waiter.closed()
		s.awaitWaiters(0)
	})
}

func TestUnauthenticatedConnectionIsEvicted(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t, newSecurity(t).access, func(c *frontend.Config) { c.MaxSessions, c.FrameTimeout = 2, time.Hour })
		s.acquire("jobs/1", app...)
		idle := s.dial(s.addr)
		s.send("acquire", `{"key":"jobs/2"}`, app...).response().want(200)
		idle.closed()
	})
}

func TestCertificates(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		sec := newSecurity(t)
		ca, err := secure.NewCA("test", time.Hour)
		must(t, err)
		root, err := ca.Pair()
		must(t, err)
		save := func(p secure.Pair, err error) secure.Files {
			must(t, err)
			return secure.Files{Cert: sec.write("cert", p.Cert), Key: sec.write("key", p.Key), CA: sec.write("ca", root.Cert)}
		}
		s := newSite(t, sec.access, func(c *frontend.Config) {
			c.TLS, err = sec.reloader.Port("client", save(ca.Node("n1", []string{"127.0.0.1"}, time.Hour)), secure.Required, tls.VersionTLS13)
			must(t, err)
		})
		s.do("leader", "").want(400, "HTTPS")
		use := func(files secure.Files) {
			config, err := secure.Caller(files)
			must(t, err)
			s.disconnect()
			s.tls, config.ServerName = config, "127.0.0.1"
		}
		use(secure.Files{CA: filepath.Join(sec.dir, "ca")})
		if _, err := s.roundTrip(s.request("leader", "")); err == nil {
			t.Error("a caller without a certificate was served")
		}
		use(save(ca.Client("unlisted", time.Hour)))
		s.do("acquire", `{"key":"jobs/1"}`).fails(forbidden)
		use(save(ca.Client("app", time.Hour)))
		accepted := s.front.Stats().SessionsAccepted
		for i := range 10 { // more bytes than the handshake may have
			s.acquire(fmt.Sprint("jobs/", i), "X-Padding", strings.Repeat("x", 8<<10))
		}
		if n := s.front.Stats().SessionsAccepted - accepted; n != 1 {
			t.Errorf("%d connections, want 1", n)
		}
		s.do("acquire", `{"key":"other"}`).fails(forbidden)
		s.acquire("other", ops...) // a secret takes precedence
		s.follow("n2:7423")
		s.front.Follow()
		s.do("acquire", `{"key":"jobs/x"}`).fails(notLeader, "https://n2:7423/")
	})
}
