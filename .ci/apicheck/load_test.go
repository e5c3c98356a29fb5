//go:build integration

package main

import (
	"strings"
	"testing"
)

func TestTypesOfTheStandardLibrary(t *testing.T) {
	const imports = `import ("time"; "unsafe"); const Size = unsafe.Sizeof(int32(0)); `
	before := mustLoad(t, module(t, imports+`type T struct{ F time.Duration }`, ``))
	after := mustLoad(t, module(t, imports+`type T struct{ F time.Month }`, ``))
	changes := compare(before, after)
	if len(changes) != 1 || !strings.Contains(changes[0], "from time.Duration to time.Month") {
		t.Errorf("got %q, want only the change of F", changes)
	}
}

func TestInvalidDeclaration(t *testing.T) {
	_, err := load(module(t, `import "m/internal/x"; type T = x.U`, `type U missing`))
	requireError(t, err, "undefined: missing")
}
