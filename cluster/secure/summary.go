package secure

import (
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/seam"
)

func init() {
	seam.SessionQuota = func(access any, identity string) int { return access.(*Access).sessionQuota(identity) }
	seam.AccessIdentities = func(access any) []string { return slices.Sorted(maps.Keys(access.(*Access).rules.Load().clients)) }
	seam.AccessDigest = func(access any) string { return digest(access.(*Access).rules.Load()) }
	seam.CADigest = func(port any) string { return port.(*Port).current.Load().caDigest }
	seam.AccessPrefixes = func(access any, identity string) (query, queryOrBreak []string) {
		c := access.(*Access).rules.Load().clients[identity]
		if c == nil {
			c = new(client)
		}
		return shortestPrefixes(c.keys[Query]), shortestPrefixes(c.keys[Query], c.keys[Break])
	}
}

// digest identifies what the rules allow, regardless of the file's comments, order, units and encoding.
func digest(r *rules) string {
	var lines []string
	for name, c := range r.clients {
		rest := *c
		rest.keys = [rightCount][]string{}
		lines = append(lines, fmt.Sprintf("%q %v", name, rest))
		for right, prefixes := range c.keys {
			lines = append(lines, fmt.Sprintf("%q %d %q", name, right, shortestPrefixes(prefixes)))
		}
	}
	for _, s := range r.secrets {
		lines = append(lines, fmt.Sprintf("%q %s", s.identity, s.sum))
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
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte(strings.Join(slices.Compact(lines), "\n"))))
}

// shortestPrefixes returns the sorted prefixes without those that another one covers. The result is never nil.
func shortestPrefixes(lists ...[]string) []string {
	kept := []string{}
	for _, p := range slices.Sorted(slices.Values(slices.Concat(lists...))) {
		if len(kept) == 0 || !strings.HasPrefix(p, kept[len(kept)-1]) {
			kept = append(kept, p)
		}
	}
	return kept
}
