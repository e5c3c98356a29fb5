package secure

import (
	"slices"
	"sort"
	"strings"
)

// shortestPrefixes returns the sorted prefixes without those that another one covers. The result is never nil.
func shortestPrefixes(prefixes []string) []string {
	kept := []string{}
	for _, p := range slices.Sorted(slices.Values(prefixes)) {
		// In sorted order, the strings that a prefix covers follow it directly, so only the last one kept can cover p.
		covered := len(kept) > 0 && strings.HasPrefix(p, kept[len(kept)-1])
		if !covered {
			kept = append(kept, p)
		}
	}
	return kept
}

// covers reports whether the key starts with one of the prefixes, which must be a result of shortestPrefixes. Only the
// last prefix that does not sort after the key can match.
func covers(prefixes []string, key []byte) bool {
	after := sort.Search(len(prefixes), func(i int) bool { return prefixes[i] > string(key) })
	if after == 0 {
		return false
	}
	p := prefixes[after-1]
	return len(key) >= len(p) && string(key[:len(p)]) == p
}
