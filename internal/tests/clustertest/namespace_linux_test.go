//go:build integration

package clustertest

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// namespaceVariable marks the copy of the test process that has its own network namespace.
const namespaceVariable = "CLUSTERTEST_NAMESPACE"

// inNetworkNamespace reports whether this process has a network namespace of its own, with only loopback. If
// not, it has run the test in a child process that has one, with the given flags. There the test has every port
// to itself, and its firewall rules affect nothing else and disappear with the process.
func inNetworkNamespace(t *testing.T, flags ...string) bool {
	if os.Getenv(namespaceVariable) != "" {
		runTool(t, "ip", "link", "set", "lo", "up", "mtu", "1500")
		return true
	}
	if out, err := exec.Command("unshare", "--net", "sh", "-c", "ip link && nft add table inet probe").CombinedOutput(); err != nil {
		t.Skipf("NOT TESTED: a network namespace needs root, nftables, iproute2 and util-linux: %v: %s", err, out)
	}
	cmd := exec.Command("unshare", append([]string{"--net", os.Args[0], "-test.v", "-test.run", "^" + strings.ReplaceAll(t.Name(), "/", "$/^") + "$"}, flags...)...)
	cmd.Env = append(os.Environ(), namespaceVariable+"=1")
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		t.Fatalf("test in the network namespace: %v", err)
	}
	return false
}
