package activity

import "testing"

func TestRestriction(t *testing.T) {
	const some = `identity "app" may see only keys that start with "a/" or "b/"`
	for prefix, want := range map[string]string{"": some, "a": some, "a/": "", "b/1": "", "c/": some + `, so nothing is shown for "c/"`} {
		s := Scope{Identity: "app"}
		if got := s.Restriction([]string{"a/", "b/"}, prefix); got != want {
			t.Errorf("prefix %q: got %q, want %q", prefix, got, want)
		}
		if all, none := s.Restriction([]string{""}, prefix), s.Restriction(nil, prefix); all != "" || none == "" {
			t.Errorf("prefix %q: %q with every key, %q with none", prefix, all, none)
		}
	}
}
