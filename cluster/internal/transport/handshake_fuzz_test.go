package transport

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
)

// scriptedConn delivers fixed bytes and records what is written.
type scriptedConn struct {
	net.Conn // nil: nothing else is used
	in       io.Reader
	out      bytes.Buffer
}

func (c *scriptedConn) Read(b []byte) (int, error)  { return c.in.Read(b) }
func (c *scriptedConn) Write(b []byte) (int, error) { return c.out.Write(b) }
func (c *scriptedConn) Close() error                { return nil }
func (c *scriptedConn) SetDeadline(time.Time) error { return nil }
func (c *scriptedConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
}

// FuzzHandshake runs both sides of the handshake, and what follows it, against arbitrary
// bytes. A dialer that is accepted has named this cluster and this node, and reads one welcome.
func FuzzHandshake(f *testing.F) {
	self, other := serverid.Name{Node: "n1", Incarnation: 7}, serverid.Name{Node: "n2", Incarnation: 1}
	for p := range purposeForward + 2 {
		h := hello{purpose: p, name: "test", from: other, to: self}
		f.Add(append(h.encode(), `{"addr":"127.0.0.1:1"}`+"\n"...))
	}
	for _, from := range []serverid.Name{other, self} {
		w := welcome{server: from}
		f.Add(w.encode())
	}
	f.Add([]byte("HFPC\x02\x00\x00"))
	cluster := serverid.ClusterID{3}
	s := newStreamOn(f, memnet.New(0), self, "test", cluster)
	f.Fuzz(func(t *testing.T, b []byte) {
		c, raft := &scriptedConn{in: bytes.NewReader(b)}, false
		s.handshaking.Enter(c)
		s.wg.Go(func() { s.serve(c) })
		served := make(chan struct{})
		go func() { s.wg.Wait(); close(served) }()
		select {
		case conn := <-s.ready:
			raft = true
			_ = conn.Close()
			<-served
		case <-served:
		}
		if left := s.handshaking.Oldest(); left != nil || len(s.conns) != 0 {
			t.Errorf("%v counts as handshaking, %d as open", left, len(s.conns))
		}
		body, err := readHandshake(bytes.NewReader(b))
		h, bad := decodeHello(body)
		meant := err == nil && bad == nil && h.name == "test" && h.to.Node == "n1" && h.from.Node != "n1"
		if raft && !(meant && h.purpose == purposeRaft && h.to == self && h.from.Incarnation != 0) {
			t.Errorf("%+v reached raft", h)
		}
		if c.out.Len() > 0 {
			body, err := readHandshake(&c.out)
			if err != nil {
				t.Fatal(err)
			}
			w, err := decodeWelcome(body)
			if err != nil || w.server != self || w.code == welcomeOK && !meant {
				t.Errorf("%+v was told %+v, %v", h, w, err)
			}
			if rest := c.out.Bytes(); len(rest) > 0 && (w.code != welcomeOK || raft || !json.Valid(rest)) {
				t.Errorf("after %+v: %q", w, rest)
			}
		}

		c = &scriptedConn{in: bytes.NewReader(b)}
		w, err := s.sendHello(c, &hello{purpose: purposeRaft, cluster: cluster, name: "test", from: self, to: other})
		if err == nil && (w.code != welcomeOK || w.server != other || w.cluster.Known() && w.cluster != cluster) {
			t.Errorf("%+v passed for %v", w, other)
		}
	})
}
