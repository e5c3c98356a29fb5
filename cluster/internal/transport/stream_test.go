package transport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// dialer returns a Stream of a new incarnation of the given node.
func dialer(t *testing.T, node, cluster string, id serverid.ClusterID) *Stream {
	t.Helper()
	return newTestStream(t, serverid.Name{Node: node, Incarnation: serverid.NewIncarnation()}, cluster, id).Stream
}

func TestHandshakeRefusals(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newTestStream(t, n1, "test", serverid.ClusterID{3})
		s.cfg.Handler = fakeHandler{listed: map[string][]string{"n1": {"a"}, "n2": {"b"}, "n3": {"c"}}} // each gets its own log lines
		s.Start()
		self, addr := n1, s.cfg.Addr
		for _, tc := range []struct {
			name     string
			from     *Stream
			purpose  purpose
			to       serverid.Name
			code     welcomeCode
			reason   string
			expectOK bool
		}{
			{name: "right", from: dialer(t, "n2", "test", serverid.ClusterID{}), purpose: purposeRaft, to: self, expectOK: true},
			{name: "cluster name", from: dialer(t, "n2", "other", serverid.ClusterID{}), purpose: purposeRaft, to: self, code: refusedName, reason: "cluster test, not other"},
			{name: "cluster id", from: dialer(t, "n2", "test", serverid.ClusterID{1}), purpose: purposeRaft, to: self, code: refusedID, reason: "cluster ID"},
			{name: "node id", from: dialer(t, "n2", "test", serverid.ClusterID{}), purpose: purposeProbe, to: serverid.Name{Node: "n3"}, code: refusedServer, reason: "node n1, not n3"},
			{name: "incarnation", from: dialer(t, "n3", "test", serverid.ClusterID{}), purpose: purposeRaft, to: serverid.Name{Node: "n1", Incarnation: 5}, code: refusedServer, reason: "data directory"},
			{name: "own id", from: dialer(t, "n1", "test", serverid.ClusterID{}), purpose: purposeJoin, to: serverid.Name{Node: "n1"}, code: refusedSelf, reason: "same node ID"},
			{name: "raft without a name", from: dialer(t, "n4", "test", serverid.ClusterID{}), purpose: purposeRaft, to: serverid.Name{Node: "n1"}, code: refusedServer, reason: "exactly"},
			{name: "purpose", from: dialer(t, "n2", "test", serverid.ClusterID{}), purpose: 9, to: self, code: refusedPurpose, reason: "purpose"},
		} {
			conn, _, err := tc.from.connect(t.Context(), tc.purpose, tc.to, addr)
			r, refused := errors.AsType[*refusal](err)
			switch {
			case err == nil && tc.expectOK:
				_ = conn.Close()
			case !refused || tc.expectOK:
				t.Errorf("%s: got %v", tc.name, err)
			case r.code != tc.code || !strings.Contains(r.reason, tc.reason):
				t.Errorf("%s: code %d, reason %q", tc.name, r.code, r.reason)
			case !s.logged(tc.reason):
				t.Errorf("%s: the node did not log %q", tc.name, tc.reason)
			}
		}
	})
}

func TestGarbageNeverReachesRaft(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newTestStream(t, n1, "test", serverid.ClusterID{})
		s.Start()
		reached := make(chan struct{})
		go func() {
			defer close(reached)
			if conn, err := s.Accept(); err == nil {
				t.Error("a connection reached raft")
				_ = conn.Close()
			}
		}()
		good := hello{purpose: purposeRaft, name: "test", from: n2, to: n1}
		frame := good.encode()
		cases := [][]byte{
			[]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
			{0, 1, 2, 3, 4, 5, 6, 7, 8, 9},
			bytes.Repeat([]byte{0xff}, 4096),
			append([]byte("HFPC\x02"), frame[5:]...),                 // another version
			append([]byte("HFPC\x01\xff\xff"), frame[7:]...),         // too long
			appendFrame(nil, append(frame[handshakeHead:], 0)),       // trailing bytes
			appendFrame(nil, frame[handshakeHead:len(frame)-1]),      // short
			bytes.Replace(frame, []byte("test"), []byte("te\nt"), 1), // a name that would break a log line
		}
		for i, b := range cases {
			conn := bubble.Dial(t, bubble.Loopback, s.cfg.Addr)
			_, _ = conn.Write(b)
			_ = conn.SetReadDeadline(time.Now().Add(5 * time.Second))
			answer, err := io.ReadAll(conn)
			if ne := net.Error(nil); errors.As(err, &ne) && ne.Timeout() {
				t.Errorf("case %d: not closed", i)
			}
			if i == 3 {
				body, err := readHandshake(bytes.NewReader(answer))
				if err != nil {
					t.Fatalf("no answer to another version: %v", err)
				}
				if w, err := decodeWelcome(body); err != nil || w.code != refusedVersion {
					t.Fatalf("answer to another version: %+v %v", w, err)
				}
			}
			_ = conn.Close()
		}
		// Cut at every byte.
		for cut := range len(frame) {
			conn := bubble.Dial(t, bubble.Loopback, s.cfg.Addr)
			_, _ = conn.Write(frame[:cut])
			_ = conn.CloseWrite()
			_ = conn.SetReadDeadline(time.Now().Add(5 * time.Second))
			if n, _ := io.Copy(io.Discard, conn); n != 0 {
				t.Errorf("cut at %d: %d bytes of answer", cut, n)
			}
			_ = conn.Close()
		}
		if !s.logged("invalid handshake") {
			t.Error("garbage was not logged")
		}
		_ = s.Close()
		<-reached
	})
}

func TestConnectionCaps(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const most = 8 // fewer than may come from one address
		s := newTestStream(t, n1, "test", serverid.ClusterID{})
		s.cfg.MaxConns = most
		s.Start()
		begin := time.Now()
		var open []net.Conn
		for range 40 {
			conn := bubble.Dial(t, bubble.Loopback, s.cfg.Addr)
			open = append(open, conn)
		}
		closed := make(chan struct{}, len(open))
		for _, conn := range open {
			go func() {
				_, _ = conn.Read(make([]byte, 1))
				closed <- struct{}{}
			}()
		}
		for range len(open) - most {
			<-closed
		}
		if took := time.Since(begin); took >= handshakeTimeout {
			t.Errorf("connections over the limit were closed only after %v, by the handshake timeout", took)
		}
		for _, conn := range open {
			_ = conn.Close()
		}
	})
}

func FuzzHello(f *testing.F) {
	good := hello{purpose: purposeRaft, name: "test", from: n2, to: n1}
	f.Add(good.encode())
	f.Add([]byte("HFPC\x01\x00\x05abcde"))
	f.Fuzz(func(t *testing.T, b []byte) {
		body, err := readHandshake(bytes.NewReader(b))
		if err != nil {
			return
		}
		h, err := decodeHello(body)
		if err != nil {
			return
		}
		body2, err := readHandshake(bytes.NewReader(h.encode()))
		if err != nil {
			t.Fatal(err)
		}
		if again, err := decodeHello(body2); err != nil || again != h {
			t.Fatalf("%+v became %+v: %v", h, again, err)
		}
	})
}

func FuzzWelcome(f *testing.F) {
	good := welcome{code: refusedID, cluster: serverid.ClusterID{3}, server: serverid.Name{Node: "n1", Incarnation: 9}, reason: "why"}
	f.Add(good.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		body, err := readHandshake(bytes.NewReader(b))
		if err != nil {
			return
		}
		w, err := decodeWelcome(body)
		if err != nil {
			return
		}
		body2, err := readHandshake(bytes.NewReader(w.encode()))
		if err != nil {
			t.Fatal(err)
		}
		if again, err := decodeWelcome(body2); err != nil || again != w {
			t.Fatalf("%+v became %+v: %v", w, again, err)
		}
	})
}

// Idle connections keep out neither other addresses nor new connections from their own.
func TestIdleConnectionsDoNotBlockHandshakes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newTestStream(t, n1, "test", serverid.ClusterID{})
		s.Start()
		dial := func(host byte) net.Conn { return bubble.Dial(t, fmt.Sprint("127.0.0.", host), s.cfg.Addr) }
		h := hello{purpose: purposeProbe, name: "test", from: n2, to: serverid.Name{Node: "n1", Incarnation: 0}}
		welcome := func(host byte, want bool) {
			t.Helper()
			conn := dial(host)
			_, _ = conn.Write(h.encode())
			if got := welcomed(conn); got != want {
				t.Errorf("from 127.0.0.%d: welcome %v, want %v", host, got, want)
			}
		}
		for range maxHandshaking / 4 {
			dial(1)
		}
		welcome(1, true)
		welcome(2, true)
		for host := range byte(5) { // more than the total limit
			for range maxHandshaking / 4 {
				dial(10 + host)
			}
		}
		welcome(2, true)
	})
}
