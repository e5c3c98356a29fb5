package secure

import (
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Identities returns the sorted names that the rules list.
func (a *Access) Identities() []string { return slices.Sorted(maps.Keys(a.rules.Load().clients)) }

// Prefixes returns the sorted key prefixes on which an identity has any of the rights. The result is never nil.
func (a *Access) Prefixes(identity string, rights ...Right) []string {
	var prefixes []string
	if c := a.rules.Load().clients[identity]; c != nil {
		for _, right := range rights {
			prefixes = append(prefixes, c.keys[right]...)
		}
	}
	return shortestPrefixes(prefixes)
}

// Proofs returns the hashes of an identity's secrets, in the order of the file.
func (a *Access) Proofs(identity string) []Proof {
	if c := a.rules.Load().clients[identity]; c != nil {
		return slices.Clone(c.proofs)
	}
	return nil
}

// Digest returns a short hash of what the rules allow, regardless of the file's comments, order, units and encoding.
func (a *Access) Digest() string { return digest(a.rules.Load()) }

// CADigest returns a short hash of the CAs that the port trusts.
func (p *Port) CADigest() string { return p.current.Load().caDigest }

// digest hashes one line for each fact in the rules. Nodes of different versions compare the result, so these formats
// must not change. A new kind of rule gets a line of its own, and none in a file that does not use it.
func digest(r *rules) string {
	var lines []string
	for name, c := range r.clients {
		q := c.quota
		lines = append(lines, fmt.Sprintf("%q {[[] [] []] %t {{%d %d %d %d} %d}}",
			name, c.admin, q.Grants, q.Bytes, q.Waiters, q.Lease.Nanoseconds(), q.Sessions))
		for i, right := range []Right{Acquire, Query, Break} {
			lines = append(lines, fmt.Sprintf("%q %d %q", name, i, c.keys[right]))
		}
		for _, proof := range c.proofs {
			lines = append(lines, fmt.Sprintf("%q %s", name, proof))
		}
	}

	for name, before := range r.revoked {
		lines = append(lines, fmt.Sprintf("%q revoked %d", name, before.Unix()))
	}
	return digestSet(lines)
}

// digestCAs identifies the certificates in a PEM file, regardless of their order and the text around them.
func digestCAs(text []byte) string {
	var lines []string
	for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
		if b.Type == "CERTIFICATE" {
			lines = append(lines, fmt.Sprintf("%x", b.Bytes))
		}
	}
	return digestSet(lines)
}

func digestSet(lines []string) string {
	slices.Sort(lines)
	text := strings.Join(slices.Compact(lines), "\n")
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte(text)))
}
