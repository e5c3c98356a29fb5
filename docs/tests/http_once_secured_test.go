//go:build integration

package tests

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// A curlJob is one copy of the script of the HTTP reference, with the real timeout and the credentials from "holdfast setup".
type curlJob struct {
	shell       string // sh by default
	key, addr   string
	job         string   // the body of export.sh
	credentials string   // stands for /etc/holdfast
	variables   string   // replace those of holdfast.env
	redirection string   // of the script's input
	edits       []string // pairs of a text in the script and its replacement
}

func (j curlJob) start(t *testing.T) *clustertest.Process {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "export.sh"), []byte(j.job), 0o600); err != nil {
		t.Fatal(err)
	}
	script := strings.NewReplacer(
		"/etc/holdfast", j.credentials, "10.0.0.1:7423", j.addr, "billing/export", j.key,
		"./export.sh", "sh export.sh", "\ntls=", "\n"+j.variables+"\ntls=",
	).Replace(jobRecipe(t, "docs/reference/http-api.md", "Complete a job once", "sh"))
	for edit := range slices.Chunk(j.edits, 2) {
		script = replaceOnce(t, script, edit[0], edit[1])
	}

	temporary := t.TempDir()
	t.Cleanup(func() {
		if left, _ := os.ReadDir(temporary); len(left) > 0 {
			t.Errorf("the script has left %v", left)
		}
	})
	return clustertest.StartProcess(t, []string{"TMPDIR=" + temporary}, "env", "-C", dir, "--default-signal=INT",
		"sh", "-c", `exec "$0" -c "$1" `+j.redirection, cmp.Or(j.shell, "sh"), script)
}

// ends checks a script's exit code, and that its job has printed exactly the output.
func ends(t *testing.T, p *clustertest.Process, code int, output string) {
	t.Helper()
	if got := p.Wait(clustertest.Patience); got != code || p.Out.String() != output {
		t.Fatalf("got exit code %d, output %q and errors %q, want %d and %q", got, p.Out, p.Err, code, output)
	}
}

func awaitMatch(t *testing.T, log *clustertest.Log, pattern string) {
	t.Helper()
	clustertest.Eventually(t, func() error {
		if !regexp.MustCompile(pattern).MatchString(log.String()) {
			return fmt.Errorf("got %q, want %s", log, pattern)
		}
		return nil
	})
}

// TestOnceOverHTTPS runs the script at each node, so two of the three follow a redirect.
func TestOnceOverHTTPS(t *testing.T) {
	t.Parallel()
	c, credentials := startSecuredCluster(t, 3)
	for _, n := range c.Nodes {
		job := curlJob{key: "billing/" + n.ID, addr: n.HTTP, job: "echo ran", credentials: credentials}
		ends(t, job.start(t), 0, "ran\n")
		ends(t, job.start(t), 0, "")
	}
}

func TestOnceOverHTTPSFailsAtOnceWithABadCertificate(t *testing.T) {
	t.Parallel()
	c, credentials := startSecuredCluster(t, 1)
	other := startSecured(t) + "/clients/billing/"
	for name, variables := range map[string]string{
		"another CA":                  "HOLDFAST_TLS_CA=" + other + "ca.pem",
		"a missing CA":                "HOLDFAST_TLS_CA=missing",
		"a certificate of another CA": "HOLDFAST_TLS_CERT=" + other + "cert.pem HOLDFAST_TLS_KEY=" + other + "key.pem",
		"a missing certificate":       "HOLDFAST_TLS_CERT=missing",
		"another key":                 "HOLDFAST_TLS_KEY=" + other + "key.pem",
	} {
		t.Run(name, func(t *testing.T) {
			job := curlJob{key: "billing/export", addr: c.Nodes[0].HTTP, job: "echo ran", credentials: credentials, variables: variables}
			ends(t, job.start(t), 1, "")
		})
	}
}

func TestOnceOverHTTPSFailsAtOnceIfMisconfigured(t *testing.T) {
	t.Parallel()
	c, credentials := startSecuredCluster(t, 1)
	plain := clustertest.StartHTTP(t, 1).WaitReady()
	for name, job := range map[string]curlJob{
		"no credentials":       {addr: c.Nodes[0].HTTP, credentials: t.TempDir()},
		"http at a TLS port":   {addr: c.Nodes[0].HTTP, credentials: credentials, edits: []string{"https://", "http://"}},
		"https at a plain one": {addr: plain.HTTP, credentials: credentials},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			job.key, job.job = "billing/export", "echo ran"
			ends(t, job.start(t), 1, "")
		})
	}
}

// A node that stops ends TLS connections in ways that resemble a refused certificate.
func TestOnceOverHTTPSOutlastsARestart(t *testing.T) {
	t.Parallel()
	c, credentials := startSecuredCluster(t, 1)
	node := c.Nodes[0]
	h := jobHost{t: t, credentials: credentials, dir: t.TempDir()}
	done := filepath.Join(t.TempDir(), "done")
	job := curlJob{key: "billing/export", addr: node.HTTP, credentials: credentials, job: "echo ran; until [ -e " + done + " ]; do sleep 0.1; done"}
	holder := job.start(t)
	awaitMatch(t, holder.Out, "ran")
	waiter := job.start(t)
	h.expect(0, `"waiters": 1`, asClient("billing", "holdfast query billing/export -o json"))

	node.Kill()
	if err := os.WriteFile(done, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	awaitMatch(t, holder.Err, `curl: \(7\)`)

	// The job is complete, so a deploy must not keep the script from recording that.
	holder.Signal(syscall.SIGTERM)
	holder.Signal(syscall.SIGHUP)

	// A balancer without a healthy node accepts connections, and closes them during the handshake.
	balancer, err := net.Listen("tcp", node.HTTP)
	if err != nil {
		t.Fatal(err)
	}
	defer balancer.Close()
	go func() {
		for {
			conn, err := balancer.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	awaitMatch(t, holder.Err, `curl: \(35\)`)
	awaitMatch(t, waiter.Err, `curl: \(35\)`)
	balancer.Close()

	node.Start()
	ends(t, holder, 0, "ran\n")
	ends(t, waiter, 0, "")
}

func TestOnceOverHTTPSAtSIGTERM(t *testing.T) {
	t.Parallel()
	c, credentials := startSecuredCluster(t, 1)
	for _, shell := range []string{"sh", "bash"} {
		t.Run(shell, func(t *testing.T) {
			h := jobHost{t: t, credentials: credentials, dir: t.TempDir()}
			key := "billing/" + shell
			query := asClient("billing", "holdfast query "+key+" -o json")
			done := filepath.Join(t.TempDir(), "done")
			job := curlJob{shell: shell, key: key, addr: c.Nodes[0].HTTP, credentials: credentials}
			job.job = "stop() { trap '' TERM; echo stopping; until [ -e " + done + " ]; do sleep 0.1; done; exit 0; }\n" +
				"trap stop TERM; echo started; while :; do sleep 0.1; done"
			holder := job.start(t)
			awaitMatch(t, holder.Out, "started")

			// A curl that outlived its script would get the key, and nothing would release it.
			waiter := job.start(t)
			h.expect(0, `"waiters": 1`, query)
			waiter.Signal(syscall.SIGTERM)
			ends(t, waiter, 1, "")
			h.expect(0, `"waiters": 0`, query)

			// The key stays taken while the job stops, even after a second signal. The job's exit code 0 is no success.
			holder.Signal(syscall.SIGTERM)
			awaitMatch(t, holder.Out, "stopping")
			holder.Signal(syscall.SIGTERM)
			job.job = "[ -e " + done + " ] && echo took over"
			successor := job.start(t)
			h.expect(0, `"waiters": 1`, query)
			if err := os.WriteFile(done, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			ends(t, holder, 1, "started\nstopping\n")
			ends(t, successor, 0, "took over\n")
			h.expect(0, `(?s)succeeded.*failed`, asClient("billing", "holdfast history "+key))
		})
	}
}
