package peers

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// Peer is another node and the address of its peer port. It converts to and from cluster.Peer.
type Peer struct {
	ID   string
	Addr string // host:port
}

// FromServer returns the name and peer address of a server in a configuration.
func FromServer(s raft.Server) (serverid.Name, Peer, error) {
	name, hostport, err := serverid.ParseAddress(s.Address)
	return name, Peer{ID: name.Node, Addr: hostport}, err
}

// CheckAddr validates host:port. dialled means that others connect to the address, which then also needs a specific
// host and port.
func CheckAddr(addr string, dialled bool) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return errors.New("use host:port")
	}

	number, err := strconv.Atoi(port)
	if err != nil || number < 0 || number > 65535 {
		return errors.New("the port must be a number from 1 to 65535")
	}
	if dialled && number == 0 {
		return errors.New("port 0 cannot be dialled: name the port")
	}

	if len(addr) > 255 {
		return errors.New("longer than 255 bytes")
	}
	if strings.ContainsFunc(addr, func(r rune) bool { return r <= ' ' || r > '~' }) { // it is shown to operators
		return errors.New("use printable ASCII without spaces")
	}

	if !dialled {
		return nil
	}
	if host == "" {
		return errors.New("the host is missing: name one that the other nodes can reach")
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		return errors.New("no node can dial this address: name one that the other nodes can reach")
	}
	return nil
}

// ShortErr describes a failed call to a peer, for a message that already names the peer and its address.
func ShortErr(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer"
	}

	var op *net.OpError
	if errors.As(err, &op) && op.Op == "dial" {
		var sys *os.SyscallError
		if errors.As(op.Err, &sys) {
			return sys.Err.Error()
		}
	}
	return err.Error()
}

// Concurrently asks all peers at once, and returns the results in their order.
func Concurrently[Answer any](ctx context.Context, timeout time.Duration, peers []Peer, ask func(context.Context, Peer) Answer) []Answer {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	res := make([]Answer, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() { res[i] = ask(ctx, p) })
	}
	wg.Wait()
	return res
}
