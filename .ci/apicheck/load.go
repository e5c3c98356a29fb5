package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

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

// loadModule returns the packages of the module in dir that other modules can import. It reads their declarations from
// source, because go/packages would get the types by compiling each release, which takes several times as long.
func loadModule(dir string) (*apidiff.Module, error) {
	mode := packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps | packages.NeedModule
	pkgs, err := packages.Load(&packages.Config{
		Dir: dir, Mode: mode, BuildFlags: []string{"-tags=hashicorpmetrics"},
		Env: append(os.Environ(), "GOOS=linux", "CGO_ENABLED=0"), // the same result on every machine
	}, "./...")
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", dir, err)
	}
	if packages.PrintErrors(pkgs) > 0 || len(pkgs) == 0 {
		return nil, errors.New("load " + dir + ": no packages, or their files or imports are invalid")
	}

	public := slices.DeleteFunc(slices.Clone(pkgs), func(p *packages.Package) bool {
		return p.Name == "main" || isInternal(p.PkgPath)
	})
	for p := range packages.Postorder(public) {
		p.Types, err = declarations(p)
		if err != nil {
			return nil, fmt.Errorf("load %s: %w", dir, err)
		}
	}

	m := &apidiff.Module{Path: pkgs[0].Module.Path}
	for _, p := range public {
		m.Packages = append(m.Packages, p.Types)
	}
	return m, nil
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

// libraries has the packages of the standard library and the module cache, most of which all releases have in common.
var libraries = map[string]*types.Package{}

// declarations is checkDeclarations, but checks each library only once for the same versions of its imports.
func declarations(p *packages.Package) (*types.Package, error) {
	inRepository := p.Module != nil && (p.Module.Main || p.Module.Replace != nil)
	if inRepository {
		return checkDeclarations(p)
	}

	// The directory identifies the library's version, and the addresses of its imports identify theirs.
	key := p.Dir
	for _, path := range slices.Sorted(maps.Keys(p.Imports)) {
		key += fmt.Sprintf(" %p", p.Imports[path].Types)
	}
	if libraries[key] == nil {
		pkg, err := checkDeclarations(p)
		if err != nil {
			return nil, err
		}
		libraries[key] = pkg
	}
	return libraries[key], nil
}

// checkDeclarations type-checks a package without the bodies of its functions. Its imports must have their types.
func checkDeclarations(p *packages.Package) (*types.Package, error) {
	if p.PkgPath == "unsafe" {
		return types.Unsafe, nil
	}

	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(fileSet, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	config := types.Config{Importer: importer(p.Imports), IgnoreFuncBodies: true}
	return config.Check(p.PkgPath, fileSet, files, nil)
}

var fileSet = token.NewFileSet()

// importer maps the import paths of one package. All importers of a load share one object per type, on which undoMoves relies.
type importer map[string]*packages.Package

func (i importer) Import(path string) (*types.Package, error) { return i[path].Types, nil }
