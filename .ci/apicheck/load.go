package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// promised lists the packages whose API docs/compatibility.md promises.
var promised = []string{"client", "client/fence", "client/shards", nestedModule, "holdfasttest", "wire", "wire/tcp"}

// nestedModule is the only module besides the root that users import.
const nestedModule = "client/gocronlock"

// load returns the promised packages of the repository in dir, as one module.
func load(dir string) (*apidiff.Module, error) {
	root, err := loadModule(dir, ".")
	if err != nil {
		return nil, err
	}
	nested, err := loadModule(dir, nestedModule)
	if err != nil {
		return nil, err
	}
	root.Packages = append(root.Packages, nested.Packages...)
	return root, nil
}

// loadModule returns the promised packages of a module, whose directory is relative to the repository. It reads their
// declarations from source, because go/packages would get the types by compiling them, which takes several times as long.
func loadModule(repository, module string) (*apidiff.Module, error) {
	dir := filepath.Join(repository, module)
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
		return !slices.Contains(promised, path.Join(module, strings.TrimPrefix(p.PkgPath, p.Module.Path)))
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

// declarations type-checks a package without the bodies of its functions. Its imports must have their types.
func declarations(p *packages.Package) (*types.Package, error) {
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

func (i importer) Import(name string) (*types.Package, error) { return i[name].Types, nil }
