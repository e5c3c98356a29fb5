package memnet

import (
	"container/list"
	"context"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/wire/tcp"
)

const (
	firstEphemeralPort = 32768
	synTimeout         = time.Second // until the first SYN is repeated
)

// Host is one run of a process on a named machine. After Crash or Vanish all its operations fail at once and
// for good, so goroutines that outlive the process cannot reach the network.
type Host struct {
	net  *Network
	name string
	ip   netip.Addr

	state     hostState
	stopped   chan struct{} // closed when state leaves running
	thawed    chan struct{} // nil unless frozen
	listeners map[uint16]*listener
	conns     list.List // of *conn; those that still send
	ports     int       // ephemeral ports handed out
}

type hostState int

const (
	running  hostState = iota
	crashed            // the kernel still completes the closing of the sockets
	vanished           // the sockets are forgotten
)

// Host returns the current run of the named host, and creates it on first use. A name that is an IP address
// is also the host's address. Other hosts get one in 10.0.0.0/8.
func (n *Network) Host(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.hosts[name]; h != nil {
		return h
	}
	ip, err := netip.ParseAddr(name)
	if err != nil {
		for ip = netip.AddrFrom4([4]byte{10, 0, 0, 1}); n.byIP[ip] != nil; {
			ip = ip.Next()
		}
	}
	if h := n.byIP[ip]; h != nil {
		return h
	}
	return n.boot(name, ip)
}

func (n *Network) boot(name string, ip netip.Addr) *Host {
	h := &Host{net: n, name: name, ip: ip, stopped: make(chan struct{}), listeners: map[uint16]*listener{}}
	n.hosts[name], n.byIP[ip] = h, h
	return h
}

// Name returns the name under which other hosts dial h.
func (h *Host) Name() string { return h.name }

// Crash ends the process as kill -9 does. Its ports refuse connections. Its connections are closed, which
// resets those with unread data, and the others as soon as the peer writes.
func (h *Host) Crash() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.stop(crashed)
}

// Vanish cuts the machine's power. It sends and answers nothing until Restart.
func (h *Host) Vanish() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.stop(vanished)
}

// Freeze stops the process's use of the network until Thaw, as SIGSTOP does. Its reads, writes, dials and accepts
// block, whatever their deadlines, and its peers do not learn of a Close. The kernel still accepts connections
// and acknowledges data.
func (h *Host) Freeze() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.thawed == nil && h.state == running {
		h.thawed = make(chan struct{})
	}
}

// Thaw ends Freeze.
func (h *Host) Thaw() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.thaw()
}

func (h *Host) thaw() {
	if h.thawed == nil {
		return
	}
	close(h.thawed)
	h.thawed = nil
	for _, c := range h.openConns() {
		c.finishClose()
	}
}

// awaitThaw blocks while the host is frozen, and releases the network's mutex meanwhile.
func (h *Host) awaitThaw() {
	for h.thawed != nil {
		thawed := h.thawed
		h.net.mu.Unlock()
		<-thawed
		h.net.mu.Lock()
	}
}

// Restart returns the host's next run, with the same name and address. It crashes a run that has not ended.
// A machine that had vanished answers packets of its old connections with a reset.
func (h *Host) Restart() *Host {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	last := h.net.hosts[h.name]
	last.stop(crashed)
	next := h.net.boot(h.name, h.ip)
	next.ports = last.ports
	return next
}

func (h *Host) stop(state hostState) {
	if h.state == running {
		close(h.stopped)
	}
	h.state = max(h.state, state)
	h.thaw()
	for _, l := range h.listeners {
		l.close()
	}
	for _, c := range h.openConns() {
		c.close()
		if h.state == vanished {
			c.fail(syscall.ECONNRESET)
		}
	}
}

// openConns returns a copy of h.conns, oldest first.
func (h *Host) openConns() []*conn {
	conns := make([]*conn, 0, h.conns.Len())
	for e := h.conns.Front(); e != nil; e = e.Next() {
		conns = append(conns, e.Value.(*conn))
	}
	return conns
}

func (h *Host) ephemeralPort() uint16 {
	for {
		port := uint16(firstEphemeralPort + h.ports%firstEphemeralPort)
		if h.ports++; h.listeners[port] == nil {
			return port
		}
	}
}

// resolve returns the host and port of an address. The empty name and the unspecified address mean h.
func (h *Host) resolve(addr string) (*Host, uint16, error) {
	name, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, 0, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return nil, 0, &net.AddrError{Err: "invalid port", Addr: addr}
	}
	ip, err := netip.ParseAddr(name)
	switch {
	case name == "" || ip.IsUnspecified():
		return h, uint16(port), nil
	case h.net.hosts[name] != nil:
		return h.net.hosts[name], uint16(port), nil
	case h.net.byIP[ip] != nil:
		return h.net.byIP[ip], uint16(port), nil
	case err == nil:
		return nil, 0, os.NewSyscallError("connect", syscall.EHOSTUNREACH)
	}
	return nil, 0, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// Listen listens on an address such as ":7421" or "n1:7421". Port 0 picks a free port.
func (h *Host) Listen(addr string) (net.Listener, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	owner, port, err := h.resolve(addr)
	switch {
	case h.state != running:
		err = net.ErrClosed
	case err != nil:
	case owner != h:
		err = os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)
	case h.listeners[port] != nil:
		err = os.NewSyscallError("bind", syscall.EADDRINUSE)
	case port == 0:
		port = h.ephemeralPort()
	}
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: namedAddr(addr), Err: err}
	}
	l := &listener{host: h, port: port, changed: sync.NewCond(&h.net.mu)}
	h.listeners[port] = l
	return l, nil
}

// Dial connects to a host's name or IP address and port. It has the signature of [net.Dialer.DialContext] and
// ignores the network. The connection also has the CloseWrite and SetLinger methods of a [net.TCPConn].
func (h *Host) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	c, err := h.dial(ctx, addr)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: namedAddr(addr), Err: err}
	}
	return c, nil
}

func (h *Host) dial(ctx context.Context, addr string) (*conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	answers := make(chan *listener, 1)
	giveUp := time.After(tcp.DeadPeerTimeout)
	for timeout := synTimeout; ; timeout *= 2 {
		if err := h.sendSYN(addr, answers); err != nil {
			return nil, err
		}
		select {
		case l := <-answers:
			return h.establish(l)
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-h.stopped:
			return nil, net.ErrClosed
		case <-giveUp:
			return nil, os.NewSyscallError("connect", syscall.ETIMEDOUT)
		case <-time.After(timeout):
		}
	}
}

// sendSYN asks for the listener at addr. The answer is nil if the connection is refused.
func (h *Host) sendSYN(addr string, answers chan<- *listener) error {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	h.awaitThaw()
	if h.state != running {
		return net.ErrClosed
	}
	to, port, err := h.resolve(addr)
	if err != nil {
		return err
	}
	if n.link(h, to).dials == drop {
		return nil
	}
	answer := func(l *listener) {
		select {
		case answers <- l:
		default: // an earlier SYN was answered
		}
	}
	n.send(h, to, func() {
		current := n.hosts[to.name]
		l := current.listeners[port]
		if n.link(h, to).dials == reject {
			l = nil
		}
		n.send(current, h, func() { answer(l) }, nil)
	}, func() { answer(nil) })
	return nil
}

// establish creates both ends of a connection. The listener gets its end with the first segment.
func (h *Host) establish(l *listener) (*conn, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.state != running {
		return nil, net.ErrClosed
	}
	if l == nil {
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	client, server := newConn(h, h.ephemeralPort()), newConn(l.host, l.port)
	client.peer, server.peer, server.acceptor = server, client, l
	client.open()
	client.enqueue(&segment{})
	return client, nil
}

// namedAddr is a listener's address, as name:port. It is not a [net.TCPAddr], which a server may take as a
// promise of file descriptors.
type namedAddr string

func (namedAddr) Network() string  { return "tcp" }
func (a namedAddr) String() string { return string(a) }

type listener struct {
	host    *Host
	port    uint16
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

func (l *listener) Addr() net.Addr {
	return namedAddr(net.JoinHostPort(l.host.name, strconv.Itoa(int(l.port))))
}

func (l *listener) Accept() (net.Conn, error) {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	for l.host.awaitThaw(); len(l.backlog) == 0; l.host.awaitThaw() {
		if l.closed {
			return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
		}
		l.changed.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

// Close resets the connections that were not accepted.
func (l *listener) Close() error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	l.close()
	return nil
}

func (l *listener) close() {
	delete(l.host.listeners, l.port)
	for _, c := range l.backlog {
		c.reset()
	}
	l.closed, l.backlog = true, nil
	l.changed.Broadcast()
}
