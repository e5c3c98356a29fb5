//go:build integration

package clustertest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// TestMovedAddresses restarts all nodes with the same host names and new IP addresses, as happens to
// containers. Each node gets its own /etc/hosts. That needs root, and without it the test is skipped.
func TestMovedAddresses(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", "-m", "true").CombinedOutput(); err != nil {
		t.Skipf("NOT TESTED: changing addresses needs a mount namespace: %v %s", err, out)
	}
	c := New(t, 3)
	hosts := filepath.Join(t.TempDir(), "hosts")
	place := func(network string) {
		var peers, names []string
		for i, n := range c.Nodes {
			ip := fmt.Sprintf("%s.%d", network, i+1)
			names = append(names, ip+" "+n.ID+".test")
			_, port, _ := net.SplitHostPort(n.Peer)
			peers = append(peers, n.ID+"="+n.ID+".test:"+port)
			n.Peer = net.JoinHostPort(ip, port)
		}
		if err := os.WriteFile(hosts, []byte(strings.Join(names, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.Nodes {
			n.Flags = []string{"--peers", strings.Join(peers, ",")}
			n.Within = []string{"unshare", "-m", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts}
		}
	}
	place("127.0.1")
	for _, n := range c.Nodes {
		n.Start()
	}
	token := c.WaitReady().Dial().Lock("job", 200)
	for _, n := range c.Nodes {
		n.Stop()
	}
	place("127.0.2")
	for _, n := range c.Nodes {
		n.Start()
	}
	if op := c.WaitReady().Dial().Keep("job", token, 200); op != wire.OpKept {
		t.Fatalf("keep after all nodes have moved: %c", op)
	}
	// One moves while the others run.
	leader := c.WaitLeader()
	leader.Stop()
	place("127.0.3")
	leader.Start()
	c.WaitReady()
	c.WaitApplied(leader)
	c.WaitVoters("n1 n2 n3")
}
