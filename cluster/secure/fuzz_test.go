package secure

import (
	"slices"
	"testing"
)

// In any accepted file, identities are valid, a secret has one owner, and the right to acquire implies that to query.
func FuzzAccessFile(f *testing.F) {
	proof := ProofOf([]byte("s")).String()
	for _, text := range []string{
		"",
		"clients: {}",
		"clients:\n  billing:\n    secrets: [" + proof + "]\n    acquire: [billing/, jobs/]\n  ops: {query: '*', break: '*', admin: true}\n",
		"default-quota: {grants: 10, bytes: 64MiB}\nclients: {a: {acquire: a/, quota: {lease: unlimited}}}",
		"clients: {a: }\nrevoked-certificates: {a: 2026-01-31T03:15:00Z}",
		"clients: {a: &same {secrets: '" + proof + "'}, b: {<<: *same}}",
		"clients: {' a': {}}",
		"clients: {}\n---\nclients: {}",
	} {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		access, err := ParseAccess(text)
		if err != nil {
			return
		}

		parsed := access.rules.Load()
		for name, c := range parsed.clients {
			for _, proof := range c.proofs {
				if owner := access.Who(proof); owner != name {
					t.Errorf("the secret of %q identifies %q", name, owner)
				}
			}
			if err := checkIdentity(name); err != nil {
				t.Error(err)
			}
			hidden := func(prefix string) bool { return !access.May(name, Query, []byte(prefix)) }
			if slices.ContainsFunc(c.keys[Acquire], hidden) {
				t.Errorf("%q may not query all of %q", name, c.keys[Acquire])
			}
		}
	})
}
