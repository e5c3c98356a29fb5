package clustertest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// Node is one holdfast server and its data directory, across restarts.
type Node struct {
	ID                  string
	Client, Peer, Admin string   // addresses
	HTTP                string   // address of the HTTP API; empty if it is off
	Dir                 string   // data directory
	Flags               []string // appended to the other flags at the next start
	Env                 []string // extra environment for the next start
	Program             string   // path of the holdfast to start; empty for the working tree's
	Within              []string // optional wrapper command
	Disk                *Disk    // the file system of Dir, if the node has its own

	t       testing.TB
	c       *Cluster
	via     proxies
	log     *Log // output of the processes that have exited
	proc    *Process
	running bool
	paused  bool
}

// Raft timeouts for tests. Several clusters share a busy machine, and a spurious election would break
// any test that acts on the leader it has just found.
var (
	SteadyTimeouts     = timeouts("1500ms") // six times the defaults
	briskTimeouts      = timeouts("500ms")  // for tests that force many elections
	singleNodeTimeouts = timeouts("100ms")  // a single node cannot lose an election, and bootstraps sooner
)

func timeouts(limit string) []string {
	return []string{"--heartbeat-timeout", limit, "--election-timeout", limit, "--leader-lease-timeout", limit, "--commit-timeout", "100ms"}
}

func (n *Node) args() []string {
	args := []string{
		"serve", "--node-id", n.ID, "--data-dir", n.Dir, "--cluster-name", n.c.Name,
		"--client-addr", n.Client, "--peer-addr", n.Peer, "--admin-addr", n.Admin,
		"--advertise-client-addr", n.Advertised(),
	}
	if n.HTTP != "" {
		args = append(args, "--http-addr", n.HTTP)
	}
	if !slices.Contains(n.Flags, "--peers") {
		args = append(args, "--peers", n.c.peers())
	}
	if len(n.c.Nodes) == 1 {
		args = append(args, singleNodeTimeouts...)
	} else {
		args = append(args, SteadyTimeouts...)
	}
	if store := os.Getenv("HOLDFAST_TEST_LOG_STORE"); store != "" {
		args = append(args, "--log-store", store)
	}
	return append(append(args, n.c.Flags...), n.Flags...)
}

// Start starts the node on its existing data and returns once it serves. It may not know a leader yet.
func (n *Node) Start() {
	n.t.Helper()
	if n.running {
		n.t.Fatalf("%s is already running", n.ID)
	}
	proc := n.TryStart()
	Eventually(n.t, func() error {
		if proc.Ended() || proc.Err.Has("msg=serving") {
			return nil
		}
		return fmt.Errorf("%s is not serving yet:\n%s", n.ID, proc.Err)
	})
	if proc.Ended() {
		n.t.Fatalf("%s exited with code %d instead of serving:\n%s", n.ID, proc.code(), proc.Err)
	}
	n.proc, n.running, n.paused = proc, true, false
}

// TryStart starts the node and returns its process at once. Use it when the node should refuse to start.
func (n *Node) TryStart() *Process {
	n.t.Helper()
	line := append(append(append([]string{}, n.Within...), cmp.Or(n.Program, n.c.binary())), n.args()...)
	return StartProcess(n.t, n.Env, line[0], line[1:]...)
}

// ended records that the node's process has exited, and checks its log.
func (n *Node) ended() {
	n.running, n.paused = false, false
	_, _ = io.WriteString(n.log, n.proc.Err.String())
	checkClean(n.t, n.ID, n.proc.Err)
}

// Kill sends the node SIGKILL and waits for it to exit.
func (n *Node) Kill() {
	n.t.Helper()
	if !n.running {
		n.t.Fatalf("%s is not running", n.ID)
	}
	n.proc.Kill()
	n.ended()
}

// Stop sends the node SIGTERM and requires a clean exit.
func (n *Node) Stop() {
	n.t.Helper()
	n.proc.Signal(syscall.SIGTERM)
	if code := n.WaitExit(); code != 0 {
		n.t.Errorf("%s stopped with code %d", n.ID, code)
	}
}

// WaitExit waits for the node to exit on its own and returns its exit code.
func (n *Node) WaitExit() int {
	n.t.Helper()
	code := n.proc.Wait(Patience)
	n.ended()
	return code
}

// Pause suspends the node with SIGSTOP until Continue.
func (n *Node) Pause() { n.proc.Signal(syscall.SIGSTOP); n.paused = true }

// Continue resumes a paused node.
func (n *Node) Continue() { n.proc.Signal(syscall.SIGCONT); n.paused = false }

// WipeDisk removes all of the node's data. The node must not be running.
func (n *Node) WipeDisk() {
	n.t.Helper()
	if n.running {
		n.t.Fatalf("%s is still running", n.ID)
	}
	entries, err := os.ReadDir(n.Dir)
	if err != nil {
		n.t.Fatal(err)
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(n.Dir, e.Name())); err != nil {
			n.t.Fatal(err)
		}
	}
}

// Running reports whether the node's process exists and is not paused.
func (n *Node) Running() bool { return n.running && !n.paused }

// Log returns everything that the node has logged, across restarts.
func (n *Node) Log() string {
	if !n.running {
		return n.log.String()
	}
	return n.log.String() + n.proc.Err.String()
}

var httpClient = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// Get fetches a path from the node's admin port.
func (n *Node) Get(path string) (code int, body string, err error) {
	resp, err := httpClient.Get("http://" + n.Admin + path)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(raw), err
}

// Status fetches /v1/status.
func (n *Node) Status() (s adminapi.Status, err error) {
	code, body, err := n.Get("/v1/status")
	if err != nil {
		return s, err
	}
	if code != http.StatusOK {
		return s, fmt.Errorf("status of %s: %d %s", n.ID, code, body)
	}
	return s, json.Unmarshal([]byte(body), &s)
}

// Locks lists the locks that the node has applied. query is empty or of the form "?limit=10".
func (n *Node) Locks(query string) (l adminapi.LockList) {
	n.t.Helper()
	n.read("/v1/locks"+query, &l)
	return l
}

// Digest fetches /v1/digest.
func (n *Node) Digest() (d adminapi.Digest) {
	n.t.Helper()
	n.read("/v1/digest", &d)
	return d
}

func (n *Node) read(path string, into any) {
	n.t.Helper()
	code, body, err := n.Get(path)
	if err != nil || code != http.StatusOK {
		n.t.Fatalf("%s of %s: %d %s %v", path, n.ID, code, body, err)
	}
	if err := json.Unmarshal([]byte(body), into); err != nil {
		n.t.Fatalf("%s of %s: %v", path, n.ID, err)
	}
}

// Dial opens a session with the node.
func (n *Node) Dial() *Conn {
	n.t.Helper()
	return mustDial(n.t, n.Client, n.c.clientTLS)
}

// voters returns the sorted node IDs of the voters in s, separated by spaces.
func voters(s adminapi.Status) string {
	var ids []string
	for _, m := range s.Members {
		if m.Voter {
			ids = append(ids, m.Node)
		}
	}
	slices.Sort(ids)
	return strings.Join(ids, " ")
}
