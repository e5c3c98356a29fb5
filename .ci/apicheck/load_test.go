package main

import (
	"go/types"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// library returns a package of one file, as if from the module cache.
func library(t *testing.T, name, source string) packages.Package {
	t.Helper()
	dir := t.TempDir()
	write(t, dir, "lib.go", "package "+name+"\n"+source)
	return packages.Package{PkgPath: name, Dir: dir, GoFiles: []string{filepath.Join(dir, "lib.go")}}
}

func checked(t *testing.T, p packages.Package, imports ...*packages.Package) *packages.Package {
	t.Helper()
	p.Imports = map[string]*packages.Package{}
	for _, imported := range imports {
		p.Imports[imported.PkgPath] = imported
	}
	var err error
	p.Types, err = declarations(&p)
	if err != nil {
		t.Fatal(err)
	}
	return &p
}

// An upgrade of a library can change the API, also through another library that stays the same.
func TestLibrariesAreSharedOnlyWithinAVersion(t *testing.T) {
	outer := library(t, "outer", `import "inner"; const C = inner.C`)
	for _, value := range []string{"1", "2"} {
		inner := checked(t, library(t, "inner", "const C = "+value))
		pkg := checked(t, outer, inner).Types
		if got := pkg.Scope().Lookup("C").(*types.Const).Val().String(); got != value {
			t.Errorf("the constant is %s, want %s", got, value)
		}
		if checked(t, outer, inner).Types != pkg {
			t.Error("the same version was checked twice")
		}
	}
}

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
