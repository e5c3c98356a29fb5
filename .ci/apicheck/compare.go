package main

import (
	"errors"
	"fmt"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// compare returns the incompatible changes.
//
// It is golang.org/x/exp/cmd/apidiff with one difference. That command reports a type that
// has moved behind an alias as changed, along with every signature that mentions it, and does not compare
// its fields and methods. This function compares such a type as if it had not moved.
func compare(oldDir, newDir string) (incompatible []string, err error) {
	before, err := load(oldDir)
	if err != nil {
		return nil, err
	}
	after, err := load(newDir)
	if err != nil {
		return nil, err
	}
	undoMoves(before, after)
	for _, c := range apidiff.ModuleChanges(before, after).Changes {
		if !c.Compatible {
			incompatible = append(incompatible, c.Message)
		}
	}
	return incompatible, nil
}

// nestedModule is the only module besides the root that users import.
const nestedModule = "client/gocronlock"

// load returns the importable packages of the repository in dir, as one module.
func load(dir string) (*apidiff.Module, error) {
	root, err := loadModule(dir)
	if err != nil {
		return nil, err
	}
	dir = filepath.Join(dir, nestedModule)
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) { // an older release
		return root, nil
	}
	nested, err := loadModule(dir)
	if err != nil {
		return nil, err
	}
	root.Packages = append(root.Packages, nested.Packages...)
	return root, nil
}

// loadModule returns the packages of the module in dir that other modules can import.
func loadModule(dir string) (*apidiff.Module, error) {
	// NeedImports makes all packages share one object per type, on which undoMoves relies.
	mode := packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedModule
	pkgs, err := packages.Load(&packages.Config{
		Dir: dir, Mode: mode, BuildFlags: []string{"-tags=hashicorpmetrics", "-trimpath"},
		Env: append(os.Environ(), "GOOS=linux", "CGO_ENABLED=0"), // the same result on every machine
	}, "./...")
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", dir, err)
	}
	if packages.PrintErrors(pkgs) > 0 || len(pkgs) == 0 {
		return nil, errors.New("load " + dir + ": no packages, or they do not compile")
	}
	m := &apidiff.Module{Path: pkgs[0].Module.Path}
	for _, p := range pkgs {
		if p.Name != "main" && !isInternal(p.PkgPath) {
			m.Packages = append(m.Packages, p.Types)
		}
	}
	return m, nil
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

// undoMoves finds the types that were defined in before and are aliases in after, and gives the
// target of each alias the old package and name. apidiff identifies types by those two.
func undoMoves(before, after *apidiff.Module) {
	for _, old := range before.Packages {
		i := slices.IndexFunc(after.Packages, func(p *types.Package) bool { return p.Path() == old.Path() })
		if i < 0 {
			continue
		}
		pkg := after.Packages[i]
		for _, name := range old.Scope().Names() {
			was, _ := old.Scope().Lookup(name).(*types.TypeName)
			is, _ := pkg.Scope().Lookup(name).(*types.TypeName)
			if was == nil || is == nil || !was.Exported() || was.IsAlias() || !is.IsAlias() {
				continue
			}
			if target, ok := types.Unalias(is.Type()).(*types.Named); ok && target.Obj().Pkg() != pkg {
				*target.Obj() = *types.NewTypeName(is.Pos(), pkg, name, target)
			}
		}
	}
}
