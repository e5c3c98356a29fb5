package admin

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/testutil/certtest"
)

const (
	elsewhere    = "10.0.0.9:999"
	plantedKey   = "planted/key"
	plantedValue = "planted-value"
)

// forStrangers are all the routes that may answer an anonymous caller on another machine.
var forStrangers = []string{
	"/livez", "/readyz", "/metrics", "/v1/leader", "/v1/status", "/v1/members", "/v1/quorum", "/v1/settings",
	"/sign-in", "/session", "/sign-out", "/page.css", "/page.js", "/icon.svg",
}

// getFrom sends a request from an address, with headers of the form "Name: value".
func (s *site) getFrom(from, path string, headers ...string) (int, string) {
	r := httptest.NewRequest(http.MethodGet, path, nil)
	r.RemoteAddr = from
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	s.srv.Handler.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// relayTo makes the other site the member n2.
func (s *site) relayTo(other *site) {
	other.node.status.NodeID = "n2"
	s.node.peer = other.srv
}

func TestStrangersGetOnlyPublicRoutes(t *testing.T) {
	callers := map[string]struct {
		from    string
		headers []string
	}{
		"remote":                  {elsewhere, nil},
		"browser":                 {elsewhere, []string{"Accept: text/html"}},
		"claims to be local":      {elsewhere, []string{"X-Forwarded-For: 127.0.0.1", "X-Real-Ip: 127.0.0.1", "Forwarded: for=127.0.0.1"}},
		"behind a local proxy":    {here, []string{"X-Forwarded-For: 10.0.0.9"}},
		"empties the proxy's row": {here, []string{"X-Forwarded-For: ", "X-Forwarded-For: 10.0.0.9"}},
	}
	for setup, configure := range map[string]func(*site){
		"no authentication": func(*site) {},
		"changes from any":  func(s *site) { s.srv.h.cfg.RemoteChanges = true },
		"access file":       (*site).rules,
	} {
		s, lenient := newSite(t), newSite(t)
		configure(s)
		s.srv.h.cfg.Profiles = true
		s.srv.Handler = s.srv.h.routes()
		lenient.srv.h.cfg.Insecure = true
		s.relayTo(lenient)
		s.share(plantedKey, 1, plantedValue)
		lenient.share(plantedKey, 1, plantedValue)
		planted := []string{plantedKey, plantedValue, s.list("/v1/locks").Locks[0].Token}

		for _, e := range s.srv.h.endpoints() {
			paths := []string{e.path}
			if e.relayable() {
				paths = append(paths, "/nodes/n1"+e.path, "/nodes/n2"+e.path)
			}
			for _, path := range paths {
				for name, c := range callers {
					var code int
					var body string
					if e.mutates {
						code, body = s.post(path, `{"node":"n2"}`, c.from, c.headers...)
					} else {
						code, body = s.getFrom(c.from, path, c.headers...)
					}

					refused := code == http.StatusUnauthorized || code == http.StatusForbidden
					allowed := slices.Contains(forStrangers, strings.TrimPrefix(path, "/nodes/n1"))
					if refused == allowed && path != "/session" { // the form has no secret
						t.Fatalf("%s, %s, %s: %d %s", setup, name, path, code, body) // an open CPU profile would take 30 s per caller
					}
					if refused && !strings.Contains(body, "--") {
						t.Errorf("%s, %s, %s names no way to get in: %s", setup, name, path, body)
					}
					if slices.ContainsFunc(planted, func(text string) bool { return strings.Contains(body, text) }) {
						t.Errorf("%s, %s, %s shows the lock: %s", setup, name, path, body)
					}
				}
			}
		}
		if len(s.node.asked)+len(s.clients.broken) > 0 || s.srv.h.lastBackup.Load() != 0 {
			t.Errorf("%s: a stranger has changed something: %v %v", setup, s.node.asked, s.clients.broken)
		}
	}
}

func TestInsecurePortServesStrangers(t *testing.T) {
	s := newSite(t)
	s.srv.h.cfg.Insecure = true
	for _, e := range s.srv.h.endpoints() {
		if e.mutates {
			continue
		}
		want, _ := s.getFrom(here, e.path)
		if code, body := s.getFrom(elsewhere, e.path); code != want {
			t.Errorf("%s: %d, want %d: %s", e.path, code, want, body)
		}
	}
	if code, body := s.post("/v1/members/remove", `{"node":"n2"}`, elsewhere); code != http.StatusForbidden {
		t.Errorf("a change without RemoteChanges: %d %s", code, body)
	}
}

// The member that serves a relayed read applies its own rule, whatever the relaying node allows.
func TestRelayKeepsTheCallersOrigin(t *testing.T) {
	lenient, strict := newSite(t), newSite(t)
	lenient.srv.h.cfg.Insecure = true
	lenient.relayTo(strict)
	for from, want := range map[string]int{here: http.StatusOK, elsewhere: http.StatusForbidden} {
		if code, body := lenient.getFrom(from, "/nodes/n2/v1/locks"); code != want {
			t.Errorf("from %s: %d %s", from, code, body)
		}
	}

	// A caller is a stranger unless the relaying node says otherwise.
	for path, want := range map[string]int{"/v1/status": http.StatusOK, "/v1/locks": http.StatusForbidden} {
		var res relayedResponse
		err := json.Unmarshal(strict.srv.Relayed(t.Context(), "n1", []byte(`{"read":"`+path+`","identity":""}`)), &res)
		if err != nil || res.Status != want {
			t.Errorf("%s: %d, %v", path, res.Status, err)
		}
	}
}

func TestRemoteIdentitySeesOnlyItsKeys(t *testing.T) {
	s := newSite(t)
	s.rules()
	s.srv.h.cfg.PlainSecrets = true
	s.share("jobs/1", 1, "")
	s.share(plantedKey, 1, "")
	for from, seesAll := range map[string]bool{here: true, elsewhere: false} {
		_, body := s.getFrom(from, "/v1/locks", "Authorization: Bearer oncall")
		if !strings.Contains(body, "jobs/1") || strings.Contains(body, plantedKey) != seesAll {
			t.Errorf("from %s: %s", from, body)
		}
	}
}

// remoteListener makes every caller appear to be on another machine.
type remoteListener struct{ net.Listener }

type remoteConn struct{ net.Conn }

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return remoteConn{c}, err
}

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 9), Port: 999} }

func TestBothEndsDecideWhoIsLocal(t *testing.T) {
	for name, c := range map[string]struct {
		from, to string
		isLocal  bool
	}{
		"loopback":               {"127.0.0.1", "127.0.0.1", true},
		"Debian's own host name": {"127.0.0.1", "127.0.1.1", true},
		"IPv6 loopback":          {"::1", "::1", true},
		"own address":            {"10.0.0.1", "10.0.0.1", true},
		"sidecar":                {"127.0.0.6", "10.0.0.1", false},
		"sidecar, mapped":        {"::ffff:127.0.0.6", "::ffff:10.0.0.1", false},
		"sidecar with IPv6":      {"::6", "fd00::1", false},
		"another machine":        {"10.0.0.2", "10.0.0.1", false},
	} {
		s := newSite(t)
		for path, isOpen := range map[string]bool{"/v1/locks": c.isLocal, "/v1/snapshot": c.isLocal, "/v1/status": true, "/livez": true} {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.to), Port: 7422})
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil)
			r.RemoteAddr = net.JoinHostPort(c.from, "999")
			w := httptest.NewRecorder()
			s.srv.Handler.ServeHTTP(w, r)
			if (w.Code == http.StatusOK) != isOpen {
				t.Errorf("%s: %s returns %d", name, path, w.Code)
			}
		}
	}
}

func TestCertificatesOnAPortWithoutCA(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	ours, theirs := certtest.New(t, log), certtest.New(t, log)
	node := func(i *certtest.Issuer, name, host string) secure.Files {
		return i.Save(name, i.Must(i.CA.Node(name, []string{host, "127.0.0.1"}, time.Hour)))
	}
	client := func(name string) secure.Files { return ours.Save(name, ours.Must(ours.CA.Client(name, time.Hour))) }
	port := func(name string, files secure.Files) *secure.Port {
		p, err := ours.Reloader.Port(name, files, secure.Required, tls.VersionTLS13)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}

	own := node(ours, "n1", "10.0.0.1")
	rulesFile := filepath.Join(ours.Dir, "access.yaml")
	const rules = "clients: {boss: {admin: true}, fired: {admin: true}}\n" +
		"revoked-certificates: {fired: 2999-01-01T00:00:00Z, stolen: 2999-01-01T00:00:00Z}"
	if err := os.WriteFile(rulesFile, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	access, err := ours.Reloader.Access(rulesFile)
	if err != nil {
		t.Fatal(err)
	}

	// Whether a caller may list locks, save a backup and make a change, without and with the access file.
	const none, lists, all = "---", "y--", "yyy"
	callers := map[string]struct {
		files        secure.Files
		want, byRule string
	}{
		"no certificate":       {secure.Files{}, none, none},
		"member":               {node(ours, "n2", "10.0.0.2"), all, lists},
		"revoked member":       {node(ours, "stolen", "10.0.0.2"), none, none},
		"node that has left":   {node(ours, "n9", "10.0.0.9"), none, none},
		"member of another CA": {node(theirs, "boss", "10.0.0.2"), none, none},
		"client with a rule":   {client("boss"), none, all},
		"revoked client":       {client("fired"), none, none},
		"client named as node": {client("10.0.0.2"), none, none},
	}
	for _, setup := range []struct{ ownTLS, rules, empty bool }{{}, {rules: true}, {ownTLS: true}, {ownTLS: true, rules: true}, {empty: true}} {
		s := newSite(t)
		s.node.status.ListedPeers = []string{"10.0.0.2:7421", "10.0.0.9:7421"} // a node that has left is still listed
		if setup.empty {
			s.node.status.Members = nil
			s.node.status.ListedPeers = s.node.status.ListedPeers[:1]
		}
		cfg := &s.srv.h.cfg
		cfg.Issuers = secure.Issuers{Peer: port("peer", own), Client: port("client", own)}
		if setup.ownTLS {
			cfg.TLS = port("admin", secure.Files{Cert: own.Cert, Key: own.Key})
		}
		if setup.rules {
			cfg.Access = access
		}
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		addr := s.serveOn(remoteListener{ln})

		succeeds := func(conf *tls.Config, method, url string) bool {
			r, _ := http.NewRequest(method, url, strings.NewReader(`{"node":"n2"}`))
			r.Header.Set("Content-Type", "application/json")
			resp, err := (&http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}).RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			_, _ = io.Copy(io.Discard, resp.Body)
			return resp.StatusCode == http.StatusOK
		}
		if succeeds(nil, http.MethodGet, "http://"+addr+"/metrics") == setup.ownTLS {
			t.Errorf("%+v: only a port without TLS settings must answer plain HTTP", setup)
		}
		for name, c := range callers {
			c.files.CA = own.CA
			conf, err := secure.Caller(c.files)
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for _, route := range []string{"GET /v1/locks", "GET /v1/snapshot", "POST /v1/members/promote"} {
				method, path, _ := strings.Cut(route, " ")
				got += map[bool]string{true: "y", false: "-"}[succeeds(conf, method, "https://"+addr+path)]
			}
			want := c.want
			if setup.rules {
				want = c.byRule
			}
			if got != want {
				t.Errorf("%+v, %s: %s, want %s", setup, name, got, want)
			}
		}
	}
}
