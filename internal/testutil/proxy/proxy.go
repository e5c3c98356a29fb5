// Package proxy is a TCP proxy for fault injection. A Proxy sits in front of one server. It can delay or
// block traffic, cut a connection after a number of bytes, or reject connections. Faults are set per
// direction and can change at any time.
package proxy

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// dialTimeout bounds the proxy's dial to the server.
const dialTimeout = 2 * time.Second

// Proxy forwards connections to one server. It is safe for concurrent use.
type Proxy struct {
	addr, target string
	name         func(*bufio.Reader) (string, error)
	wg           sync.WaitGroup

	mu      sync.Mutex
	ln      net.Listener // nil while refusing
	links   map[string]*Link
	pending map[net.Conn]struct{} // connections not yet assigned to a link
	closed  bool
}

// New forwards the connections that ln accepts to target (host:port). It takes ownership of ln.
//
// name assigns each connection to a Link by its first bytes, so that every peer of a server can have its
// own faults. It may only Peek at the reader, and an error closes the connection. If name is nil, all
// connections belong to Link("").
func New(ln net.Listener, target string, name func(*bufio.Reader) (string, error)) *Proxy {
	if name == nil {
		name = func(*bufio.Reader) (string, error) { return "", nil }
	}
	p := &Proxy{
		addr: ln.Addr().String(), target: target, name: name, ln: ln,
		links: map[string]*Link{}, pending: map[net.Conn]struct{}{},
	}
	p.wg.Go(func() { p.accept(ln) })
	return p
}

// Addr returns the address that the proxy listens on.
func (p *Proxy) Addr() string { return p.addr }

// Link returns the link with the given name, which covers present and future connections.
func (p *Proxy) Link(name string) *Link {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.links[name]
	if l == nil {
		l = newLink()
		p.links[name] = l
	}
	return l
}

// Refuse stops or resumes listening. While it is on, new connections get ECONNREFUSED. Resuming fails if
// another process has taken the port.
func (p *Proxy) Refuse(on bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.closed:
		return net.ErrClosed
	case on && p.ln != nil:
		err := p.ln.Close()
		p.ln = nil
		return err
	case !on && p.ln == nil:
		ln, err := net.Listen("tcp", p.addr)
		if err != nil {
			return fmt.Errorf("listen again: %w", err)
		}
		p.ln = ln
		p.wg.Go(func() { p.accept(ln) })
	}
	return nil
}

// Close closes the listener and all connections, and waits for the proxy's goroutines.
func (p *Proxy) Close() {
	p.mu.Lock()
	p.closed = true
	if p.ln != nil {
		_ = p.ln.Close()
		p.ln = nil
	}
	links := make([]*Link, 0, len(p.links))
	for _, l := range p.links {
		links = append(links, l)
	}
	for c := range p.pending {
		_ = c.Close()
	}
	p.mu.Unlock()
	for _, l := range links {
		l.close()
	}
	p.wg.Wait()
}

func (p *Proxy) accept(ln net.Listener) {
	for {
		c, err := ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			p.wg.Go(func() { p.serve(c.(*net.TCPConn)) })
		}
	}
}

// serve forwards one connection until it ends.
func (p *Proxy) serve(c *net.TCPConn) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		_ = c.Close()
		return
	}
	p.pending[c] = struct{}{}
	p.mu.Unlock()
	r := bufio.NewReader(c)
	name, err := p.name(r)
	p.mu.Lock()
	delete(p.pending, c)
	p.mu.Unlock()
	if err != nil {
		_ = c.Close()
		return
	}
	link := p.Link(name)
	if link.rejects() {
		reset(c)
		return
	}
	server, err := net.DialTimeout("tcp", p.target, dialTimeout)
	if err != nil {
		reset(c)
		return
	}
	k := &conn{link: link, client: c, server: server.(*net.TCPConn), done: make(chan struct{})}
	if !link.add(k) {
		k.end(Reset)
		return
	}
	k.carry(r)
	link.remove(k)
}

// reset closes a connection with RST.
func reset(c *net.TCPConn) {
	_ = c.SetLinger(0)
	_ = c.Close()
}
