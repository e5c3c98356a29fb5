//go:build integration

package clustertest

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// secured is a cluster with TLS and client secrets, set up with the documented commands.
type secured struct {
	*Cluster
	t       *testing.T
	dir     string
	secrets map[string]string // by identity
}

func startSecured(t *testing.T, clients ...string) *secured {
	t.Helper()
	s := &secured{t: t, dir: t.TempDir(), secrets: map[string]string{}}
	s.run(0, "certs", s.dir, "--peers", "node=127.0.0.1")
	var rules strings.Builder
	rules.WriteString("clients:\n")
	for _, c := range clients {
		name, rights, _ := strings.Cut(c, " ")
		p := s.run(0, "secret")
		_, proof, _ := strings.Cut(p.Err.String(), "secrets: ")
		s.secrets[name] = strings.TrimSpace(p.Out.String())
		s.write(name+".secret", p.Out.String())
		fmt.Fprintf(&rules, "  %s: {secrets: %s, %s}\n", name, strings.TrimSpace(proof), rights)
	}
	s.write("access.yaml", rules.String())
	file := func(name string) string { return filepath.Join(s.dir, name) }
	s.Cluster = Start(t, 3, "--access-file", file("access.yaml"),
		"--client-tls-cert", file("node.pem"), "--client-tls-key", file("node-key.pem"),
		"--peer-tls-cert", file("node.pem"), "--peer-tls-key", file("node-key.pem"), "--peer-tls-ca", file("ca.pem"))
	return s
}

func (s *secured) write(name, text string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// run runs a command and checks its exit code.
func (s *secured) run(code int, args ...string) *Process {
	s.t.Helper()
	p := StartProcess(s.t, nil, Binary(s.t), args...)
	if got := p.Wait(Patience); got != code {
		s.t.Errorf("holdfast %s: code %d, want %d\n%s%s", strings.Join(args, " "), got, code, p.Out, p.Err)
	}
	return p
}

// as runs a command as the given client.
func (s *secured) as(who string, code int, args ...string) *Process {
	s.t.Helper()
	return s.run(code, append(args, s.flags(who)...)...)
}

func (s *secured) flags(who string) []string {
	flags := []string{"--tls-ca", filepath.Join(s.dir, "ca.pem"), "--endpoints", s.Endpoints()}
	if who != "" {
		flags = append(flags, "--secret-file", filepath.Join(s.dir, who+".secret"))
	}
	return flags
}

func (s *secured) admins() string {
	var list []string
	for _, n := range s.Nodes {
		list = append(list, n.Admin)
	}
	return strings.Join(list, ",")
}

func TestSecuredCluster(t *testing.T) {
	t.Parallel()
	s := startSecured(t, "app acquire: [jobs/]", "other acquire: ['*']", "oncall break: ['*'], query: ['*']")
	token := func(p *Process) string {
		fields := strings.Fields(p.Out.String())
		return fields[len(fields)-2]
	}
	held := token(s.as("app", 0, "acquire", "jobs/1", "--lease", "60s"))
	s.as("app", 77, "acquire", "elsewhere", "--lease", "15s")
	s.as("", 77, "acquire", "jobs/2", "--lease", "15s")
	s.as("other", 77, "release", "jobs/1", held)
	s.as("other", 77, "keep", "jobs/1", held)
	s.as("app", 0, "keep", "jobs/1", held)
	s.as("oncall", 0, "query", "jobs/1")

	// A mistyped secret is nearly the real one, so it must not leak either.
	s.write("wrong.secret", s.secrets["app"]+"x")
	one := s.Nodes[0].Client // a refusal is definite only once every endpoint has refused
	s.run(77, "ping", "--tls-ca", filepath.Join(s.dir, "ca.pem"), "--endpoints", one, "--secret-file", filepath.Join(s.dir, "wrong.secret"))
	// Hold another lock while the command lines of the processes are searched.
	lock := StartProcess(t, nil, Binary(t), append(append([]string{"lock", "jobs/3"}, s.flags("app")...), "--", "sh", "-c", "echo held; exec sleep 60")...)
	Eventually(t, func() error {
		if !lock.Out.Has("held") {
			return fmt.Errorf("the command does not run yet: %s", lock.Err)
		}
		return nil
	})
	breaking := []string{"break", "--now", "jobs/1", "--token", held, "--admin-endpoints", s.admins()}
	s.run(77, breaking...)
	s.run(77, append(breaking, "--secret-file", filepath.Join(s.dir, "app.secret"))...)
	s.run(0, append(breaking, "--secret-file", filepath.Join(s.dir, "oncall.secret"))...)

	s.searchForSecrets()
	lock.Kill()

	// New certificates are in use without a restart.
	before := s.expiry()
	s.run(0, "certs", s.dir, "--peers", "node=127.0.0.1", "--life", "100h")
	Eventually(t, func() error {
		if now := s.expiry(); len(now) != 2 || now[0] == before[0] || now[1] == before[1] {
			return fmt.Errorf("certificates that expire at %v are in use; before it was %v", now, before)
		}
		return nil
	})
	s.as("app", 0, "acquire", "jobs/4", "--lease", "15s")
}

// expiry returns the first node's certificate expiry metrics.
func (s *secured) expiry() (lines []string) {
	s.t.Helper()
	_, metrics, err := s.Nodes[0].Get("/metrics")
	if err != nil {
		s.t.Fatal(err)
	}
	for line := range strings.Lines(metrics) {
		if strings.HasPrefix(line, "holdfast_certificate_expiry_timestamp_seconds{") {
			lines = append(lines, line)
		}
	}
	return lines
}

// searchForSecrets searches logs, HTTP responses, data files and command lines for the clients' secrets.
func (s *secured) searchForSecrets() {
	s.t.Helper()
	places := map[string]string{}
	for _, n := range s.Nodes {
		places["log of "+n.ID] = n.Log()
		for _, path := range []string{"/", "/v1/status", "/v1/members", "/v1/overview", "/v1/locks", "/metrics"} {
			code, body, err := n.Get(path)
			if err != nil || code != 200 {
				s.t.Fatalf("%s: %d %v", path, code, err)
			}
			places[n.ID+path] = body
		}
		err := filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			raw, err := os.ReadFile(path)
			places[path] = string(raw)
			return err
		})
		if err != nil {
			s.t.Fatal(err)
		}
	}
	cmdlines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		s.t.Fatal(err)
	}
	for _, path := range cmdlines {
		raw, _ := os.ReadFile(path) // the process may be gone
		places[path] = string(raw)
	}
	seen := false
	for place, text := range places {
		seen = seen || strings.Contains(text, "jobs/3")
		for who, secret := range s.secrets {
			for _, form := range []string{secret, secret[:len(secret)/2], hex.EncodeToString([]byte(secret)), base64.StdEncoding.EncodeToString([]byte(secret))[:40]} {
				if strings.Contains(text, form) {
					s.t.Errorf("%s shows the secret of %s", place, who)
				}
			}
		}
	}
	if !seen {
		s.t.Error("the search is broken: it did not even find a lock's key")
	}
}

// TestFilesAreForTheirOwnerAlone starts a node with umask 000 and checks that only the owner can access
// its files.
func TestFilesAreForTheirOwnerAlone(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"wal", "bolt"} {
		c := New(t, 1, "--log-store", store, "--snapshot-threshold", "1", "--snapshot-interval", "100ms", "--tick-interval", "20ms")
		n := c.Nodes[0]
		if err := os.MkdirAll(n.Dir, 0o755); err != nil { // as a packager would
			t.Fatal(err)
		}
		p := StartProcess(t, nil, "/bin/sh", append([]string{"-c", `umask 000; exec "$0" "$@"`, Binary(t)}, n.args()...)...)
		Eventually(t, func() error {
			if s, err := n.Status(); err != nil || !s.Ready {
				return fmt.Errorf("not ready: %v\n%s", err, p.Err)
			}
			return nil
		})
		if r, err := askOnce(t, n, wire.Request{Op: wire.OpAcquire, Lease: 60, Owner: 1, Text: []byte("k")}); err != nil || r.Op != wire.OpAcquired {
			t.Fatal(r, err)
		}
		snapshots := filepath.Join(n.Dir, "snapshots", "*", "state.bin")
		Eventually(t, func() error {
			if found, _ := filepath.Glob(snapshots); len(found) == 0 {
				return fmt.Errorf("no %s yet", snapshots)
			}
			return nil
		})
		err := filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil // a snapshot is renamed when complete, and removed when superseded
			}
			if err != nil || path == n.Dir {
				return err
			}
			info, err := d.Info()
			if err == nil && info.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s, %s: %v", store, path, info.Mode())
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		p.Kill()
	}
}
