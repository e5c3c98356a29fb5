package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// The handshake opens every peer connection, before raft decodes a byte:
//
//	hello    "HFPC" version:1 length:2 | purpose:1 cluster:16 from-inc:8 to-inc:8 name:s from:s to:s
//	welcome  "HFPC" version:1 length:2 | code:1 cluster:16 inc:8 node:s reason:s
//
// Integers are big-endian, s is length:1 and that many bytes. The first seven
// bytes keep their meaning in every version. to-inc 0 = any incarnation.
const (
	handshakeMagic   = "HFPC"
	handshakeVersion = 1
	handshakeHead    = len(handshakeMagic) + 1 + 2 // magic, version and length
	maxHandshake     = 1024                        // bytes of the body; checked before it is read
)

// anyIncarnation, in a hello, names a node without saying which of its data directories is meant.
const anyIncarnation = 0

// purpose is what a peer connection is for.
type purpose byte

const (
	purposeRaft    purpose = 1 // Raft RPCs follow
	purposeProbe   purpose = 2 // a ProbeResponse follows
	purposeJoin    purpose = 3 // a JoinRequest and its response follow
	purposeForward purpose = 4 // an operator's request and its response follow
	// Never reuse 5: early releases ask for a separate AppendEntries connection with it.
)

// welcomeCode says whether the connection is accepted.
type welcomeCode byte

const (
	welcomeOK      welcomeCode = 0
	refusedVersion welcomeCode = 1 // another handshake version
	refusedName    welcomeCode = 2 // another cluster name
	refusedID      welcomeCode = 3 // another cluster id
	refusedServer  welcomeCode = 4 // not the server that the dialer expects
	refusedSelf    welcomeCode = 5 // the dialer has this node's ID
	refusedPurpose welcomeCode = 6 // unknown purpose
	refusedBusy    welcomeCode = 7 // too many connections, or shutting down
	refusedCert    welcomeCode = 8 // the certificate is not that of the node
)

// hello identifies the dialer and the server that it expects.
type hello struct {
	purpose  purpose
	cluster  serverid.ClusterID // zero = not yet known
	name     string             // cluster name
	from, to serverid.Name
	pings    bool // for the probeRequest that follows; not encoded
}

// welcome answers a hello.
type welcome struct {
	code    welcomeCode
	cluster serverid.ClusterID
	server  serverid.Name
	reason  string // one line; if accepted, the result of namespaceStatement
}

var (
	errHandshake = errors.New("not a holdfast peer")
	errShort     = errors.New("truncated handshake")
)

// versionError is the peer's handshake version, if it differs.
type versionError byte

func (v versionError) Error() string {
	return fmt.Sprintf("it speaks peer protocol version %d and this node version %d: run compatible releases", byte(v), handshakeVersion)
}

func appendFrame(dst []byte, body []byte) []byte {
	dst = append(dst, handshakeMagic...)
	dst = append(dst, handshakeVersion)
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(body)))
	return append(dst, body...)
}

// readHandshake reads the header and, if that is valid, the body.
func readHandshake(r io.Reader) ([]byte, error) {
	var head [handshakeHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	if string(head[:len(handshakeMagic)]) != handshakeMagic {
		return nil, errHandshake
	}
	if v := head[len(handshakeMagic)]; v != handshakeVersion {
		return nil, versionError(v)
	}

	n := int(binary.BigEndian.Uint16(head[len(handshakeMagic)+1:]))
	if n > maxHandshake {
		return nil, errHandshake
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, err
	}
	return body, nil
}

// appendString appends s with a one-byte length. It truncates a longer string, without splitting a character.
func appendString(dst []byte, s string) []byte {
	if len(s) > 255 {
		s = strings.ToValidUTF8(s[:255], "")
	}
	dst = append(dst, byte(len(s)))
	return append(dst, s...)
}

// reader decodes the fields of a body. The first error is kept.
type reader struct {
	b   []byte
	err error
}

// take consumes n bytes. After an error it returns n zero bytes, so that only end needs to be checked.
func (r *reader) take(n int) []byte {
	if r.err != nil || len(r.b) < n {
		r.err = errShort
		return make([]byte, n)
	}
	v := r.b[:n]
	r.b = r.b[n:]
	return v
}

func (r *reader) byte() byte     { return r.take(1)[0] }
func (r *reader) uint64() uint64 { return binary.BigEndian.Uint64(r.take(8)) }
func (r *reader) string() string { return string(r.take(int(r.byte()))) }

func (r *reader) id() (c serverid.ClusterID) {
	copy(c[:], r.take(len(c)))
	return c
}

// end returns the first error. Bytes that are left are an error too.
func (r *reader) end() error {
	if r.err == nil && len(r.b) != 0 {
		r.err = errHandshake
	}
	return r.err
}

func (h *hello) encode() []byte {
	b := []byte{byte(h.purpose)}
	b = append(b, h.cluster[:]...)
	b = binary.BigEndian.AppendUint64(b, h.from.Incarnation)
	b = binary.BigEndian.AppendUint64(b, h.to.Incarnation)
	b = appendString(b, h.name)
	b = appendString(b, h.from.Node)
	b = appendString(b, h.to.Node)
	return appendFrame(nil, b)
}

func decodeHello(body []byte) (h hello, err error) {
	r := reader{b: body}
	h.purpose = purpose(r.byte())
	h.cluster = r.id()
	h.from.Incarnation = r.uint64()
	h.to.Incarnation = r.uint64()
	h.name = r.string()
	h.from.Node = r.string()
	h.to.Node = r.string()
	if err := r.end(); err != nil {
		return hello{}, err
	}

	// The names end up in log lines and in the configuration.
	if !serverid.ValidName(h.name) || !serverid.ValidName(h.from.Node) || !serverid.ValidName(h.to.Node) {
		return hello{}, errHandshake
	}
	return h, nil
}

func (w *welcome) encode() []byte {
	b := []byte{byte(w.code)}
	b = append(b, w.cluster[:]...)
	b = binary.BigEndian.AppendUint64(b, w.server.Incarnation)
	b = appendString(b, w.server.Node)
	b = appendString(b, w.reason)
	return appendFrame(nil, b)
}

func decodeWelcome(body []byte) (w welcome, err error) {
	r := reader{b: body}
	w.code = welcomeCode(r.byte())
	w.cluster = r.id()
	w.server.Incarnation = r.uint64()
	w.server.Node = r.string()
	w.reason = r.string()
	if err := r.end(); err != nil {
		return welcome{}, err
	}

	if w.server.Node != "" && !serverid.ValidName(w.server.Node) {
		return welcome{}, errHandshake
	}
	w.reason = strings.ToValidUTF8(w.reason, "?")
	return w, nil
}

// checkHello decides whether to accept a connection.
func (s *Stream) checkHello(h *hello) (welcomeCode, string) {
	own := s.cfg.ClusterID()
	otherCluster := own.Known() && h.cluster.Known() && own != h.cluster
	otherIncarnation := h.to.Incarnation != anyIncarnation && h.to.Incarnation != s.cfg.Self.Incarnation
	namesBothIncarnations := h.to.Incarnation != anyIncarnation && h.from.Incarnation != anyIncarnation

	switch {
	case h.purpose < purposeRaft || h.purpose > purposeForward:
		return refusedPurpose, fmt.Sprintf("unknown purpose %d", h.purpose)
	case h.name != s.cfg.ClusterName:
		return refusedName, fmt.Sprintf("this node belongs to cluster %s, not %s", s.cfg.ClusterName, h.name)
	case otherCluster:
		return refusedID, fmt.Sprintf("this node belongs to cluster ID %s, not %s", own, h.cluster)
	case h.to.Node != s.cfg.Self.Node:
		return refusedServer, fmt.Sprintf("this is node %s, not %s: check the peer list", s.cfg.Self.Node, h.to.Node)
	case h.from.Node == s.cfg.Self.Node && h.purpose != purposeProbe:
		// A probe is allowed, because that is how a node detects a copy of its own directory.
		return refusedSelf, fmt.Sprintf("this node has the same node ID %s: give each node its own", h.from.Node)
	case otherIncarnation:
		return refusedServer, fmt.Sprintf("this is %s, not %s: the data directory was replaced", s.cfg.Self, h.to)
	case h.purpose == purposeRaft && !namesBothIncarnations:
		// A node that has lost its disk must not vote or acknowledge entries as the server that it was.
		return refusedServer, "a Raft connection must name both servers exactly"
	case h.purpose == purposeRaft && s.isolated.Load():
		return refusedBusy, errIsolated.Error()
	}
	return welcomeOK, ""
}

// refusal is a peer's explicit rejection. Unlike a network error, it says which node is at the address.
type refusal struct {
	code   welcomeCode
	reason string
}

func (r *refusal) Error() string { return "peer refused: " + r.reason }

// IsOtherCluster reports whether a peer has refused because it has another cluster ID.
func IsOtherCluster(err error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && r.code == refusedID
}
