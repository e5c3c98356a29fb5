package secure

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Every list of three short prefixes is tried, so they nest, repeat and come in any order.
func TestMayMatchesAnyListedPrefix(t *testing.T) {
	t.Parallel()
	words := []string{"a", "b", "aa", "ab", "ba", "aab", "aba", "é"}
	keys := append([]string{"", "0", "c", "aaa", "abb", "abab", "bb", "éa", "\xff"}, words...)

	for i := range len(words) * len(words) * len(words) {
		listed := []string{words[i%len(words)], words[i/len(words)%len(words)], words[i/len(words)/len(words)]}
		a, err := ParseAccess(fmt.Appendf(nil, "clients: {app: {acquire: [%s], query: [%s, %s]}}", listed[0], listed[1], listed[2]))
		if err != nil {
			t.Fatal(err)
		}

		for right, prefixes := range map[Right][]string{Acquire: listed[:1], Query: listed, Break: nil} {
			for _, key := range keys {
				want := slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) })
				if got := a.May("app", right, []byte(key)); got != want {
					t.Fatalf("prefixes %q, key %q: %v, want %v", prefixes, key, got, want)
				}
			}
		}
	}
}
