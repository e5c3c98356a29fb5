package secure

import (
	"fmt"
	"strings"
	"testing"
)

// rulesOfSize returns rules with n identities. Each has a secret and a revocation, and the first has n prefixes.
func rulesOfSize(t testing.TB, n int) *Access {
	var text strings.Builder
	text.WriteString("revoked-certificates:\n")
	for i := range n {
		fmt.Fprintf(&text, "  app%d: 2030-01-31T12:00:00Z\n", i)
	}
	text.WriteString("clients:\n")
	for i := range n {
		fmt.Fprintf(&text, "  app%d:\n    secrets: [%s]\n", i, ProofOf(fmt.Append(nil, "secret", i)))
		if i == 0 {
			text.WriteString("    acquire:\n")
			for j := range n {
				fmt.Fprintf(&text, "      - tenants/%05d/\n", j)
			}
		}
	}

	a, err := ParseAccess([]byte(text.String()))
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// BenchmarkRules measures what a node asks the rules for each session or request.
func BenchmarkRules(b *testing.B) {
	for _, n := range []int{800, 8000} {
		a := rulesOfSize(b, n)
		secret := []byte("secret7")
		lastKey := fmt.Appendf(nil, "tenants/%05d/job", n-1)

		for _, lookup := range []struct {
			name  string
			found func() bool
		}{
			{"secret", func() bool { return a.Who(ProofOf(secret)) == "app7" }},
			{"certificate", func() bool { return a.Knows("app7") }},
			{"revocation", func() bool { return !a.RevokedBefore("app7").IsZero() }},
			{"quota", func() bool { return a.Quota("app7") == noQuota }},
			{"prefix", func() bool { return a.May("app0", Acquire, lastKey) }},
			{"proofs", func() bool { return len(a.Proofs("app7")) == 1 }},
		} {
			b.Run(fmt.Sprintf("%s/size=%d", lookup.name, n), func(b *testing.B) {
				for b.Loop() {
					if !lookup.found() {
						b.Fatal("not found")
					}
				}
			})
		}
	}
}
