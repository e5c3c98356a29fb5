package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// module writes a module in which package a declares T, and package b uses it.
func module(t *testing.T, a, internal string) string {
	t.Helper()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":          {Data: []byte("module m\ngo 1.26\n")},
		"a/a.go":          {Data: []byte("package a\n" + a)},
		"b/b.go":          {Data: []byte("package b\nimport \"m/a\"\nfunc Use(*a.T) {}")},
		"internal/x/x.go": {Data: []byte("package x\n" + internal)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestIncompatibleChanges(t *testing.T) {
	const moved = `import "m/internal/x"; type T = x.U; const C = 1`
	old := module(t, `type T struct{ F int }; func (T) M() {}; const C = 1`, `func Helper() {}`)
	for name, tc := range map[string]struct{ a, internal, want string }{
		"moved":                 {moved, `type U struct{ F int }; func (U) M() {}`, ""},
		"moved, field retyped":  {moved, `type U struct{ F uint }; func (U) M() {}`, "F: changed from int to uint"},
		"moved, method removed": {moved, `type U struct{ F int }`, "M: removed"},
		"constant changed":      {`type T struct{ F int }; func (T) M() {}; const C = 2`, ``, "C: value changed"},
		"constant removed":      {`type T struct{ F int }; func (T) M() {}`, ``, "C: removed"},
	} {
		t.Run(name, func(t *testing.T) {
			changes, err := incompatibleChanges(old, module(t, tc.a, tc.internal))
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(changes, "\n"); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}
