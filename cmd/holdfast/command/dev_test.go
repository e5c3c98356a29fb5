package command

import (
	"net"
	"strings"
	"testing"
)

func TestDevReplacesUnavailableHTTPPorts(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for base, node := range map[int]int{taken.Addr().(*net.TCPAddr).Port - 3: 0, 65535 - 22: 2} {
		var stderr strings.Builder
		addrs, err := newApp(nil, Streams{Err: &stderr}).devHTTPAddrs(base)
		if err != nil || addrs[node] == devAddrs(base, 3)[node] || !strings.Contains(stderr.String(), "HTTP API at "+addrs[node]) {
			t.Errorf("base port %d: got %v, %v and the message %q", base, addrs, err, &stderr)
		}
	}
}
