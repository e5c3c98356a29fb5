package admin

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// rules gives the site an ACL file in which each client's secret is its name.
func (s *site) rules() {
	s.t.Helper()
	proof := func(name string) string { return "secrets: ['" + secure.ProofOf([]byte(name)).String() + "']" }
	s.setRules("clients: {boss: {" + proof("boss") + ", admin: true}, oncall: {" + proof("oncall") + ", break: [jobs/]}, app: {" + proof("app") + ", acquire: ['*']}}")
}

func (s *site) setRules(text string) {
	s.t.Helper()
	s.reloadableRules(text)
}

// reloadableRules sets the access rules, and returns a function that changes their file and reloads it.
func (s *site) reloadableRules(text string) (reload func(text string)) {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "access.yaml")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text+"\n"), 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
	write(text)

	reloader := &secure.Reloader{Log: slog.New(slog.DiscardHandler)}
	access, err := reloader.Access(file)
	if err != nil {
		s.t.Fatal(err)
	}
	s.srv.h.cfg.Access = access
	return func(text string) {
		write(text)
		reloader.Look()
	}
}

// TestChangesRequirePermission tries every change with every identity.
func TestChangesRequirePermission(t *testing.T) {
	s := newSite(t)
	s.rules()
	bodies := map[string][]string{breakPath: {`{"key":"jobs/1","token":"7"}`, `{"key":"other","token":"7"}`},
		breakAllPath: {`{"prefix":"jobs/"}`, `{"prefix":"other"}`}}
	bodies[gracefulPath] = bodies[breakPath]
	bodies[gracefulAllPath] = bodies[breakAllPath]
	bodies[forgetJobPath] = []string{`{"key":"jobs/1"}`, `{"key":"other"}`}
	s.grant(0, "jobs/1", time.Minute)
	needsBreak := func(path string) bool { return strings.HasPrefix(path, breakPath) || path == forgetJobPath }
	may := map[string]func(path, body string) bool{
		"boss": func(path, _ string) bool { return !needsBreak(path) },
		"oncall": func(path, body string) bool {
			return needsBreak(path) && strings.Contains(body, "jobs/")
		},
		"app":   func(string, string) bool { return false },
		"":      func(string, string) bool { return false },
		"boss2": func(string, string) bool { return false },
	}
	bodies[pausePath] = []string{`{"pause_ms":1000}`, `{"pause_ms":0}`}
	for path := range s.srv.h.changes() {
		tries := bodies[path]
		if tries == nil {
			tries = []string{`{"node":"n2"}`}
		}
		for who, allowed := range may {
			for _, body := range tries {
				s.node.asked, s.clients.broken = nil, nil
				// The authenticated identity overrides the self-reported name.
				headers := []string{"Holdfast-Operator: boss"}
				want := http.StatusOK
				if who != "" {
					headers = append(headers, "Authorization: Bearer "+who)
				}
				if !allowed(path, body) {
					want = http.StatusForbidden
				}
				if who == "" || who == "boss2" {
					want = http.StatusUnauthorized
				}
				code, answer := s.post(path, body, here, headers...)
				if done := len(s.node.asked)+len(s.clients.broken) > 0; code != want || done != (want == http.StatusOK) {
					t.Errorf("%q, %s %s: %d %s (done: %v)", who, path, body, code, answer, done)
				}
			}
		}
	}
	// An identity is also accepted from another machine, but not over an unencrypted connection.
	if code, _ := s.post("/v1/members/remove", `{"node":"n2"}`, "10.0.0.9:999", "Authorization: Bearer boss"); code != http.StatusUnauthorized {
		t.Errorf("unencrypted secret from another machine: %d", code)
	}
	s.srv.h.cfg.PlainSecrets = true
	if code, _ := s.post("/v1/members/remove", `{"node":"n2"}`, "10.0.0.9:999", "Authorization: Bearer boss"); code != http.StatusOK {
		t.Errorf("unencrypted secret with PlainSecrets: %d", code)
	}
}

// The forwarding member authenticates the operator and the leader checks the permissions. The leader
// rejects changes forwarded by a member that does not authenticate.
func TestForwardedChangesRequirePermission(t *testing.T) {
	follower, leader := newSite(t), newSite(t)
	follower.node.answer, follower.node.leader = cluster.ErrNotLeader, leader.srv
	leader.rules()
	try := func(who string, want int) {
		t.Helper()
		code, answer := follower.post("/v1/members/remove", `{"node":"n2"}`, here, "Holdfast-Operator: boss", "Authorization: Bearer "+who)
		if done := len(leader.node.asked) > 0; code != want || done != (want == http.StatusOK) {
			t.Errorf("%s: %d %s, done: %v", who, code, answer, done)
		}
	}
	try("boss", http.StatusForbidden) // the follower does not authenticate
	follower.rules()
	try("oncall", http.StatusForbidden)
	try("boss", http.StatusOK)
}

func TestProfilesNeedAFlag(t *testing.T) {
	s := newSite(t)
	s.get("/debug/pprof/heap", http.StatusNotFound)
	s.srv.h.cfg.Profiles = true
	s.srv.Handler = s.srv.h.routes()
	s.get("/debug/pprof/heap?debug=1", http.StatusOK)
	s.rules()
	s.get("/debug/pprof/heap", http.StatusUnauthorized)
	s.get("/v1/status", http.StatusOK)
}

// With a CA, every route except the probes requires a valid certificate, even on a connection that was
// established before the CA changed.
func TestPortWithACA(t *testing.T) {
	s := newSite(t)
	s.clients.view = frontend.View{
		Hot:    []frontend.HotKey{{Key: "other", Waiters: 3}},
		Lapsed: []frontend.Lapsed{{Grant: fsm.Grant{Key: "other"}, At: time.Now()}},
	}
	dir := t.TempDir()
	reloader := &secure.Reloader{Log: slog.New(slog.DiscardHandler)}
	newCA := func() *secure.CA {
		ca, err := secure.NewCA("test", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		return ca
	}
	save := func(name string, pair secure.Pair, err error) secure.Files {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		f, err := pair.Save(dir, name)
		if err != nil {
			t.Fatal(err)
		}
		f.CA = filepath.Join(dir, "ca.pem")
		return f
	}
	ca := newCA()
	pair, err := ca.Pair()
	save("ca", pair, err)
	pair, err = ca.Node("n1", []string{"127.0.0.1"}, time.Hour)
	port, err := reloader.Port("admin", save("n1", pair, err), secure.IfGiven, tls.VersionTLS13)
	if err != nil {
		t.Fatal(err)
	}
	s.srv.h.cfg.TLS = port
	addr := s.serve()

	caller := func(f secure.Files) *http.Client {
		conf, err := secure.Caller(f)
		if err != nil {
			t.Fatal(err)
		}
		tr := &http.Transport{TLSClientConfig: conf}
		t.Cleanup(tr.CloseIdleConnections)
		return &http.Client{Transport: tr}
	}
	get := func(c *http.Client, path string, want int) {
		t.Helper()
		resp, err := c.Get("https://" + addr + path)
		if err != nil {
			if want != 0 {
				t.Errorf("%s: %v", path, err)
			}
			return
		}
		_, _ = io.Copy(io.Discard, resp.Body) // so that the connection is reused
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: %d, want %d", path, resp.StatusCode, want)
		}
	}
	anonymous := caller(secure.Files{CA: filepath.Join(dir, "ca.pem")})
	pair, err = ca.Client("ops", time.Hour)
	ops := caller(save("ops", pair, err))
	pair, err = newCA().Client("ops", time.Hour)
	foreign := caller(save("foreign", pair, err))
	s.record()
	for _, e := range s.srv.h.endpoints() {
		if e.mutates {
			continue
		}
		want := http.StatusUnauthorized
		if slices.Contains([]string{"/livez", "/readyz", "/v1/leader", "/sign-in", "/page.css", "/page.js", "/icon.svg"}, e.path) {
			want = http.StatusOK
		}
		get(anonymous, e.path, want)
		get(ops, e.path, http.StatusOK)
		get(foreign, e.path, 0)
	}
	// Each identity sees only the locks that it may query or break.
	s.grant(0, "jobs/1", time.Minute)
	s.grant(0, "other", time.Minute)
	s.rules()
	for who, want := range map[string]int{"boss": 2, "app": 2, "oncall": 1, "unlisted": 0} {
		pair, err = ca.Client(who, time.Hour)
		c := caller(save(who, pair, err))
		read := func(path string) string {
			resp, err := c.Get("https://" + addr + path)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if err != nil {
				t.Fatal(err)
			}
			return string(body)
		}
		var list adminapi.LockList
		if err := json.Unmarshal([]byte(read("/v1/locks")), &list); err != nil || list.Total != want || len(list.Locks) != want {
			t.Errorf("%s is shown %d locks of %d, want %d: %v", who, len(list.Locks), list.Total, want, err)
		}
		for _, path := range []string{"/", "/locks", "/v1/overview"} {
			if strings.Contains(read(path), `other"`) != (want == 2) {
				t.Errorf("%s: %s shows or hides the wrong keys", who, path)
			}
		}
	}
	pair, err = newCA().Pair()
	save("ca", pair, err)
	reloader.Look()
	get(ops, "/v1/status", http.StatusUnauthorized)
	get(ops, "/livez", http.StatusOK)
}

// clientPort returns a reloader with a certificate for the client port, for the TLS metrics.
func clientPort(t testing.TB) *secure.Reloader {
	t.Helper()
	ca, err := secure.NewCA("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Node("n1", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	files, err := pair.Save(t.TempDir(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	reloader := &secure.Reloader{Log: slog.New(slog.DiscardHandler)}
	if _, err := reloader.Port("client", files, secure.Required, tls.VersionTLS13); err != nil {
		t.Fatal(err)
	}
	return reloader
}
