package secure

import (
	"strings"
	"testing"
)

func TestDigestDependsOnlyOnMeaning(t *testing.T) {
	const base = "clients:\n  a: {acquire: [x/, y/], quota: {lease: 1m}}\n  b: {}\n"
	sum := func(text string) string {
		r, err := parseRules([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return digest(r)
	}
	if sum(base) != sum("# note\nclients:\n  b:\n  a:\n    quota: {lease: 60s}\n    query: x/1\n    acquire: [y/, x/, x/]\n") {
		t.Error("equivalent rules have different digests")
	}
	seen := map[string]string{sum(base): "b: {}"}
	for _, b := range []string{
		"", "c: {}", "b: {admin: true}", "b: {query: x/}", "b: {query: '*'}", "b: {break: x/}", "b: {acquire: x/}",
		"b: {quota: {grants: 1}}", "b: {quota: {waiters: 1}}", "b: {}\ndefault-quota: {grants: 1}",
		"b: {}\nrevoked-certificates: {b: 2030-01-01}", "b: {}\nrevoked-certificates: {b: 2030-01-02}",
		"b: {secrets: '" + ProofOf([]byte("1")).String() + "'}", "b: {secrets: '" + ProofOf([]byte("2")).String() + "'}",
	} {
		got := sum(strings.Replace(base, "b: {}", b, 1))
		if other, taken := seen[got]; taken {
			t.Errorf("%q and %q have the same digest", b, other)
		}
		seen[got] = b
	}
}

func TestCADigestDependsOnlyOnTheCertificates(t *testing.T) {
	const a = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	b := strings.Replace(a, "AAAA", "BBBB", 1)
	both := digestCAs([]byte(a + b))
	for text, same := range map[string]bool{b + "# old\n" + a + b: true, a: false, b: false} {
		if (digestCAs([]byte(text)) == both) != same {
			t.Errorf("%q has the digest of both certificates: %t", text, !same)
		}
	}
}

// If a digest changed, a rolling upgrade would report differing rules.
func TestDigestIsStable(t *testing.T) {
	everyKey := `default-quota: {grants: 1, lease: 90s}
clients:
  billing: {acquire: [b/, a/], query: q/, break: x/, quota: {bytes: 2KiB, waiters: 3, sessions: 4}}
  "zoë": {admin: true, query: "*", secrets: "` + ProofOf([]byte("secret")).String() + `"}`
	for text, want := range map[string]string{
		"clients: {}":  "e3b0c44298fc",
		"clients: {a}": "4cd3efdd2d3f",
		everyKey:       "fbc35da1d931",

		"clients: {}\nrevoked-certificates: {a: 2030-01-01}": "240c352029cf",
	} {
		r, err := parseRules([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if got := digest(r); got != want {
			t.Errorf("digest %s, want %s, of:\n%s", got, want, text)
		}
	}
}
