//go:build integration

package browser

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// The addresses of a node and of a browser's machine, in a network namespace that has no other link.
const nodeIP, browserIP = "192.0.2.1", "192.0.2.2"

// startRemote starts a node that holds the lock "jobs/nightly", and returns a local address that leads to its admin
// port. The node sees each connection come from another machine.
func startRemote(t *testing.T, env []string, flags ...string) string {
	if err := exec.Command("unshare", "--net", "true").Run(); err != nil {
		t.Skip("SKIPPED: a network namespace needs root")
	}
	const script = `ip link set lo up; ip addr add ` + nodeIP + ` dev lo; ip addr add ` + browserIP + ` dev lo; exec "$0" "$@"`
	node := clustertest.StartProcess(t, env, "unshare", append([]string{"--net", "sh", "-ec", script, clustertest.Binary(t),
		"serve", "--node-id", "n1", "--peers", "n1=127.0.0.1:7421", "--data-dir", t.TempDir(), "--join-only=false",
		"--admin-addr", "0.0.0.0:7422", "--advertise-admin-addr", nodeIP + ":7422"}, flags...)...)
	clustertest.Eventually(t, func() error {
		if !node.Err.Has("serving") {
			return fmt.Errorf("the node has not started: %s", node.Err)
		}
		return nil
	})

	namespace := fmt.Sprintf("/proc/%d/ns/net", node.PID())
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("ops"), 0o600); err != nil {
		t.Fatal(err)
	}
	acquire := exec.Command("nsenter", "--net="+namespace, clustertest.Binary(t), "acquire", "jobs/nightly", "--lease", "1h",
		"--endpoints", "127.0.0.1:7420", "--secret-file", secret)
	if out, err := acquire.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go forward(conn, namespace)
		}
	}()
	return ln.Addr().String()
}

// forward connects conn with the admin port in a network namespace.
func forward(conn net.Conn, namespace string) {
	defer conn.Close()
	runtime.LockOSThread() // the thread ends with this goroutine, and so never leaves the namespace
	file, err := os.Open(namespace)
	if err != nil {
		return
	}
	defer file.Close()
	if unix.Setns(int(file.Fd()), unix.CLONE_NEWNET) != nil {
		return
	}

	admin, err := net.DialTCP("tcp", &net.TCPAddr{IP: net.ParseIP(browserIP)}, &net.TCPAddr{IP: net.ParseIP(nodeIP), Port: 7422})
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(admin, conn)
		admin.Close()
	}()
	_, _ = io.Copy(conn, admin)
}

func TestBrowserOnAnotherMachineWithAPlainPort(t *testing.T) {
	access, _ := accessFlags(t)
	b := openBrowser(t)
	for _, tc := range []struct {
		flags []string
		want  string
	}{
		{nil, "is not open to other machines"},
		{access, "Signing in requires TLS"},
		{[]string{"--insecure"}, "jobs/nightly"},
	} {
		b.do(chromedp.Navigate("http://" + startRemote(t, nil, tc.flags...) + "/locks"))
		b.shows("main", tc.want)
		if text := b.text("body"); tc.want != "jobs/nightly" && strings.Contains(text, "jobs/nightly") {
			t.Errorf("with %q, a stranger sees %s", tc.flags, text)
		}
	}
}

func TestBrowserOnAnotherMachineWithTLSUntilItsSignInExpires(t *testing.T) {
	_, flags := accessFlags(t)
	page := "https://" + startRemote(t, []string{"CLUSTERTEST_SIGN_IN_LIFE=6s"}, flags...) + "/history?key=jobs/nightly"
	b := openBrowser(t)
	b.do(chromedp.Navigate(page))
	for range 2 {
		b.awaitSignInForm()
		if text := b.text("body"); strings.Contains(text, "Holders") {
			t.Errorf("without a sign-in, the page shows %s", text)
		}
		b.signIn("ops")
		b.shows(".subject", "jobs/nightly")
	}
}
