//go:build integration

package clustertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// awaitDocument waits for a state without the help of the commands, so that each of those gets one attempt.
func awaitDocument[T any](t *testing.T, url string, reached func(T) bool) {
	t.Helper()
	Eventually(t, func() error {
		resp, err := http.Get(url)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var document T
		if err := json.NewDecoder(resp.Body).Decode(&document); err != nil || !reached(document) {
			return fmt.Errorf("%s: %+v (error: %v)", url, document, err)
		}
		return nil
	})
}

// The nodes run with the shipped configuration, each at its own IP address. The commands run on n1's host, where
// the admin address that every node advertises leads to n1.
func TestBareCommandsOnANode(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	expect := func(code int, pattern string, args ...string) {
		t.Helper()
		p := StartProcess(t, nil, Binary(t), args...)
		got := p.Wait(Patience)
		if out := p.Out.String() + p.Err.String(); got != code || !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("holdfast %s: exit code %d, want %d and %s:\n%s", args, got, code, pattern, out)
		}
	}
	settle := func(reached func(adminapi.Status) bool) {
		t.Helper()
		for i := 1; i <= 3; i++ {
			awaitDocument(t, fmt.Sprintf("http://127.0.0.%d:7422/v1/status", i), func(s adminapi.Status) bool { return s.Ready && reached(s) })
		}
	}
	expect(69, `set --endpoints .* or start "holdfast dev"`, "query", "k")

	shipped, err := os.ReadFile("../../../deploy/systemd/holdfast.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var nodes []*Process
	for i := 1; i <= 3; i++ {
		dir := t.TempDir()
		text := strings.NewReplacer("node-id: n1", fmt.Sprint("node-id: n", i), "/var/lib/holdfast", dir+"/data",
			"addr: 10.0.0.1:", fmt.Sprintf("addr: 127.0.1.%d:", i), "10.0.0.", "127.0.1.").Replace(string(shipped))
		config := filepath.Join(dir, "holdfast.yaml")
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, StartProcess(t, nil, Binary(t), "serve", "--config", config,
			"--heartbeat-timeout", "1s", "--leader-handover=false", // a busy machine must not move the leader
			"--admin-addr", fmt.Sprintf("127.0.0.%d:7422", i), "--advertise-admin-addr", "127.0.0.1:7422"))
	}
	const endpoints = "127.0.1.1:7420,127.0.1.2:7420,127.0.1.3:7420"
	settle(func(s adminapi.Status) bool { return s.Protocol2 == adminapi.Protocol2Available })
	expect(0, "to n2", "leader", "transfer", "n2")
	settle(func(s adminapi.Status) bool { return s.Leader.Node == "n2" })
	expect(0, `^ADMIN.*\n.* n1 +follower +n2 .*\n.* n2 +leader .*\n.* n3 +follower .*\n$`, "status")

	// With this wait, only an answer at once ends the command within the test's patience.
	expect(69, "cluster prod, set --endpoints .* to "+endpoints, "lock", "k", "--wait", "1h", "--", "true")
	expect(0, "", "acquire", "k", "--lease", "1h", "--endpoints", endpoints)
	StartProcess(t, nil, Binary(t), "acquire", "k", "--lease", "15s", "--wait", "1h", "--endpoints", endpoints)
	settle(func(s adminapi.Status) bool { return s.Node != "n2" || s.Waiters == 1 })
	expect(0, "1 held +1 waiting", "top")

	nodes[2].Kill()
	awaitDocument(t, "http://127.0.0.1:7422/v1/members", func(m adminapi.Members) bool { return m.Members[2].Problem != "" }) // it is cached
	expect(0, `(?s) n3 +unreachable .*127.0.1.3:7421`, "status")
}
