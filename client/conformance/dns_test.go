//go:build linux

package conformance

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/nameserver"
)

const (
	// serviceName is the host name of a whole cluster.
	serviceName = "cluster.holdfast.test"
	// cacheLifetime is how long a JVM keeps a DNS answer by default. Until then, it notices no fault of DNS.
	cacheLifetime = 30 * time.Second
)

// mountScript replaces the resolver's configuration with that in the directory $0, and runs a command. It hides the socket
// of nscd, which would resolve names with the machine's configuration.
const mountScript = `mount --bind "$0/resolv.conf" /etc/resolv.conf
[ ! -e /etc/nsswitch.conf ] || mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf
[ ! -d /var/run/nscd ] || mount -t tmpfs none /var/run/nscd
exec "$@"`

var probeOwnDNS = sync.OnceValue(func() error {
	out, err := exec.Command("unshare", "--mount", "mount", "--bind", "/dev/null", "/etc/resolv.conf").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	server, err := nameserver.Listen()
	if err == nil {
		server.Close()
	}
	return err
})

func skipWithoutOwnDNS(t *testing.T) {
	if err := probeOwnDNS(); err != nil {
		t.Skipf("NOT TESTED: the suite's DNS server needs root and util-linux; see client/conformance/README.md: %v", err)
	}
}

// startDNS starts a DNS server. A command that follows wrapper runs in a private mount namespace, where it uses only that
// server, with the resolver's default options.
func startDNS(t *testing.T) (server *nameserver.Server, wrapper []string) {
	skipWithoutOwnDNS(t)
	server, err := nameserver.Listen()
	must(t, err)
	t.Cleanup(server.Close)

	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "resolv.conf"), []byte("nameserver "+server.IP+"\n"))
	writeFile(t, filepath.Join(dir, "nsswitch.conf"), []byte("passwd: files\ngroup: files\nhosts: files dns\n"))
	return server, []string{"unshare", "--mount", "sh", "-ec", mountScript, dir}
}

// useOwnDNS makes the adapters that start from now on resolve names with c.dns.
func (c *trial) useOwnDNS() {
	server, wrapper := startDNS(c.t)
	c.dns = server
	c.command = "exec " + quote(wrapper...) + " sh -c " + quote(c.command)
}
