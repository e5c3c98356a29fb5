package secure

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSpellingsOfTheSameRules(t *testing.T) {
	const (
		one = `clients: {a: {acquire: ["x/"]}}`
		two = `clients: {a: {acquire: ["x/"]}, b: {acquire: ["x/"]}}`
	)
	for text, plain := range map[string]string{
		"clients: {a: &r {acquire: [x/]}, b: *r}":                                                                                  two,
		"clients: {a: {acquire: &l [x/]}, b: {acquire: *l}}":                                                                       two,
		"clients: {a: {acquire: &p x/}, b: {acquire: [*p]}}":                                                                       two,
		"clients: {a: &r {acquire: x/}, b: {<<: *r}}":                                                                              two,
		"clients: {a: &r {acquire: x/}, b: {<<: [*r, {acquire: y/}]}}":                                                             two,
		"clients: {a: &r {<<: {acquire: x/}}, b: {<<: *r}}":                                                                        two,
		"clients: {<<: {a: {admin: true}, b: {acquire: x/}}, a: {acquire: x/}}":                                                    two,
		"clients: {a: {<<: {acquire: y/, admin: true}, acquire: x/, admin: no}}":                                                   one,
		"clients: {a: {<<: {break: y/}, acquire: x/, break: }}":                                                                    one,
		"<<: {clients: {a: {acquire: x/}}}":                                                                                        one,
		"---\nclients:\n  a:\n    acquire:\n    - x/\n    -\n    quota:\n    admin:\ndefault-quota:\nrevoked-certificates:\n...\n": one,
		"clients: {a: {acquire: [!!binary eC8=]}}":                                                                                 one,
		"clients: {007: {acquire: [1.10, true, 2030-01-01], admin: on}}":                                                           `clients: {"007": {acquire: ["1.10", "true", "2030-01-01"], admin: true}}`,
		"clients: {&n a: {acquire: *n}}":                                                                                           "clients: {a: {acquire: a}}",
		"default-quota: &q {grants: &g 5}\nclients: {a: {quota: {<<: *q, waiters: *g}}}":                                           "clients: {a: {quota: {grants: 5, waiters: 5}}}",
		"clients: {}\nrevoked-certificates: {<<: {a: &t 2030-01-31T12:00:00Z}, b: *t}":                                             "clients: {}\nrevoked-certificates: {a: 2030-01-31T12:00:00Z, b: '2030-01-31T12:00:00Z'}",
	} {
		got, err := ParseAccess([]byte(text))
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		want, err := ParseAccess([]byte(plain))
		if err != nil {
			t.Fatal(err)
		}
		if got.Digest() != want.Digest() {
			t.Errorf("%s differs from %s", text, plain)
		}
	}
}

func TestTypographicQuotes(t *testing.T) {
	for _, place := range []string{
		"clients: {a: {acquire: %s}}",
		"clients: {a: {acquire: [%s]}}",
		"clients: {a: {query: [x/, %s]}}",
		"clients:\n  a:\n    break:\n    - %s\n",
		"clients: {a: {<<: {acquire: [&p %s]}, acquire: [*p]}}",
		"clients: {%s: {}}",
		"clients: {}\nrevoked-certificates: {%s: 2030-01-31T12:00:00Z}",
	} {
		for word, isSlip := range map[string]bool{"“b/”": true, "‘b/’": true, "„b/“": true, `"“b”/"`: false, "'“b”/'": false, "l’été/": false} {
			text := fmt.Sprintf(place, word)
			_, err := ParseAccess([]byte(text))
			isRefused := err != nil && strings.Contains(err.Error(), "typographic quotes")
			if isSlip && !isRefused || !isSlip && err != nil {
				t.Errorf("%s: %v", text, err)
			}
		}
	}

	a, err := ParseAccess([]byte(`clients: {a: {acquire: ["“draft”/"]}}`))
	if err != nil || !a.May("a", Acquire, []byte("“draft”/1")) {
		t.Errorf("a quoted prefix does not match its key: %v", err)
	}
}

// clientsSharing returns rules in which all clients have one list of prefixes.
func clientsSharing(clients, prefixes int) []byte {
	text := []byte("clients:\n  first:\n    query: &shared\n")
	for i := range prefixes {
		text = fmt.Appendf(text, "    - team-%d/jobs/\n", i)
	}
	for i := range clients {
		text = fmt.Appendf(text, "  client-%d: {query: *shared}\n", i)
	}
	return text
}

func TestManyClientsShareAList(t *testing.T) {
	a, err := ParseAccess(clientsSharing(8000, 100))
	if err != nil || !a.May("client-7999", Query, []byte("team-99/jobs/x")) {
		t.Errorf("the last client lacks the last prefix: %v", err)
	}
}

// Parsing a large file every second would take CPU time from the node until the operator repairs the file.
func TestRefusedRulesAreNotParsedAgain(t *testing.T) {
	fx := newFixture(t)
	path := filepath.Join(fx.dir, "rules.yaml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("clients: {}\n")
	if _, err := fx.reloader.Access(path); err != nil {
		t.Fatal(err)
	}

	write(string(clientsSharing(1000, 1)) + "typo: 1\n")
	fx.reloader.Look()
	fx.reloader.Look()
	if n := testing.AllocsPerRun(3, fx.reloader.Look); n > 1000 || fx.reloader.Stale() != 1 {
		t.Errorf("a poll makes %v allocations, and %d files are stale", n, fx.reloader.Stale())
	}

	write("clients: {}\n")
	fx.reloader.Look()
	if fx.reloader.Stale() != 0 {
		t.Error("the repaired file is not loaded")
	}
}

func BenchmarkParseAccess(b *testing.B) {
	for _, clients := range []int{3000, 30000} {
		text := clientsSharing(clients, 1)
		b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) {
			for b.Loop() {
				if _, err := ParseAccess(text); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
