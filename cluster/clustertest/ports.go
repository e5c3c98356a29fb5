package clustertest

import (
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
)

var lastPort = struct {
	sync.Mutex
	n int
}{n: firstPort + os.Getpid()%100*100}

// Ports are chosen below the ephemeral range. Otherwise an outgoing connection could take the port of a
// node that is briefly down.
const firstPort, endPort = 20_000, 32_000

// reserve returns n listeners on free loopback ports. Close them just before starting the process that
// needs the ports. A conflict with another program is then rare enough to handle by retrying.
//
// The UDP port of the same number stays bound until the test ends. That keeps the harness of another test
// process from taking the port of a node that is down.
func reserve(t testing.TB, n int) ([]net.Listener, error) {
	lastPort.Lock()
	defer lastPort.Unlock()
	var got []net.Listener
	for range endPort - firstPort {
		lastPort.n++
		if lastPort.n >= endPort {
			lastPort.n = firstPort
		}
		addr := fmt.Sprintf("127.0.0.1:%d", lastPort.n)
		claim, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			_ = claim.Close()
			continue
		}
		t.Cleanup(func() { _ = claim.Close() })
		if got = append(got, ln); len(got) == n {
			return got, nil
		}
	}
	closeAll(got)
	return nil, fmt.Errorf("no %d free ports between %d and %d", n, firstPort, endPort)
}

func closeAll(lns []net.Listener) {
	for _, ln := range lns {
		_ = ln.Close()
	}
}
