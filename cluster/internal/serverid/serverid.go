// Package serverid names Raft servers and clusters.
//
// A server is a node ID together with the incarnation of its data directory: 64 random bits drawn when the
// directory is created. A node that loses its disk therefore returns as a different server, and can never
// vote or acknowledge entries as the one it was.
package serverid

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"

	"github.com/hashicorp/raft"
)

// Name identifies a Raft server.
type Name struct {
	Node        string
	Incarnation uint64 // 0 = any; only used to say which server a probe expects
}

// String returns "node.incarnation".
func (n Name) String() string { return fmt.Sprintf("%s.%016x", n.Node, n.Incarnation) }

// ID returns the name as a Raft server ID.
func (n Name) ID() raft.ServerID { return raft.ServerID(n.String()) }

// At returns the Raft address "node.incarnation@host:port". It includes the name so that the dialer can
// verify which server answers.
func (n Name) At(hostport string) raft.ServerAddress {
	return raft.ServerAddress(n.String() + "@" + hostport)
}

// Compare orders names by node ID, then by incarnation.
func Compare(a, b Name) int {
	return cmp.Or(strings.Compare(a.Node, b.Node), cmp.Compare(a.Incarnation, b.Incarnation))
}

// ParseID is the inverse of [Name.ID].
func ParseID(id raft.ServerID) (Name, error) {
	i := strings.LastIndexByte(string(id), '.')
	if i <= 0 || len(id)-i-1 != 16 {
		return Name{}, fmt.Errorf("server ID %q is not of the form node.incarnation", string(id))
	}
	raw, err := hex.DecodeString(string(id[i+1:]))
	if err != nil {
		return Name{}, fmt.Errorf("server ID %q: %w", string(id), err)
	}
	return Name{Node: string(id[:i]), Incarnation: binary.BigEndian.Uint64(raw)}, nil
}

// NodeOf returns the node ID in a server ID, or the whole of a malformed one.
func NodeOf(id raft.ServerID) string {
	name, err := ParseID(id)
	if err != nil {
		return string(id)
	}
	return name.Node
}

// ParseAddress is the inverse of [Name.At].
func ParseAddress(addr raft.ServerAddress) (name Name, hostport string, err error) {
	id, hostport, ok := strings.Cut(string(addr), "@")
	if !ok {
		return Name{}, "", fmt.Errorf("server address %q is not of the form node.incarnation@host:port", string(addr))
	}
	name, err = ParseID(raft.ServerID(id))
	return name, hostport, err
}

var validName = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,62}[A-Za-z0-9])?$`)

// ValidName reports whether s can be a node ID or a cluster name.
func ValidName(s string) bool { return validName.MatchString(s) }

// NewIncarnation returns a random, non-zero incarnation.
func NewIncarnation() uint64 {
	for {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails: it ends the process instead
		if inc := binary.BigEndian.Uint64(b[:]); inc != 0 {
			return inc
		}
	}
}

// ClusterID is the random ID of a cluster. The zero value means that it is not known yet.
type ClusterID [16]byte

// NewClusterID returns a random ID.
func NewClusterID() (id ClusterID) {
	_, _ = rand.Read(id[:])
	return id
}

// Known reports whether the ID is set.
func (c ClusterID) Known() bool { return c != ClusterID{} }

// String returns 32 hex digits.
func (c ClusterID) String() string { return hex.EncodeToString(c[:]) }
