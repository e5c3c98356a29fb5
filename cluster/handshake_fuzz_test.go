package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// said is a connection on which the peer says these bytes and no more.
type said struct {
	net.Conn // nil: nothing else is used
	in       io.Reader
	out      bytes.Buffer
}

func (c *said) Read(b []byte) (int, error)  { return c.in.Read(b) }
func (c *said) Write(b []byte) (int, error) { return c.out.Write(b) }
func (c *said) Close() error                { return nil }
func (c *said) SetDeadline(time.Time) error { return nil }
func (c *said) RemoteAddr() net.Addr        { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

// FuzzHandshake runs both sides of the handshake, and what follows it, against a peer that says
// anything. Whoever gets through has named this cluster and this node, and reads one welcome.
func FuzzHandshake(f *testing.F) {
	self, other := serverid.Name{Node: "n1", Incarnation: 7}, serverid.Name{Node: "n2", Incarnation: 1}
	for p := range purposeRetired + 2 {
		h := hello{purpose: p, name: "test", from: other, to: self}
		f.Add(append(h.encode(), `{"addr":"127.0.0.1:1"}`+"\n"...))
	}
	for _, from := range []serverid.Name{other, self} {
		w := welcome{server: from}
		f.Add(w.encode())
	}
	f.Add([]byte("HFPC\x02\x00\x00"))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}
	id := &identity{Self: self, ClusterName: "test", cluster: serverid.ClusterID{3}}
	s := newPeerStream(id, self.At(ln.Addr().String()), ln, 16, slog.New(slog.DiscardHandler))
	f.Cleanup(func() { _ = s.Close() })
	s.probe = func() probeAnswer { return probeAnswer{} }
	s.join = func(context.Context, serverid.Name, joinRequest) joinAnswer { return joinAnswer{} }
	s.relay = func(_ context.Context, _ serverid.Name, req json.RawMessage) relayAnswer {
		if !json.Valid(req) {
			f.Errorf("passed on: %q", req)
		}
		return relayAnswer{}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, raft := &said{in: bytes.NewReader(b)}, false
		s.unproven.Enter(c)
		s.wg.Add(1)
		go s.serve(c)
		served := make(chan struct{})
		go func() { s.wg.Wait(); close(served) }()
		select {
		case conn := <-s.ready:
			raft = true
			_ = conn.Close()
			<-served
		case <-served:
		}
		if left := s.unproven.Oldest(); left != nil || len(s.conns) != 0 {
			t.Errorf("%v counts as unproven, %d as open", left, len(s.conns))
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

		c = &said{in: bytes.NewReader(b)}
		w, err := s.greet(c, &hello{purpose: purposeRaft, cluster: id.cluster, name: "test", from: self, to: other})
		if err == nil && (w.code != welcomeOK || w.server != other || w.cluster.Known() && w.cluster != id.cluster) {
			t.Errorf("%+v passed for %v", w, other)
		}
	})
}
