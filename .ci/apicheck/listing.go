package main

import (
	"fmt"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

const listingHeader = "# The promised Go API. \"make api\" compares the code with it, and \"make api UPDATE=1\" rewrites it.\n"

// checkListing compares the API in root with its listing, or with update rewrites the listing.
func checkListing(root string, update bool) error {
	m, err := load(root)
	if err != nil {
		return err
	}
	now, path := list(m), filepath.Join(root, listingFile)
	if update {
		return os.WriteFile(path, []byte(listingHeader+strings.Join(now, "\n")+"\n"), 0o644)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var listed, diff []string
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			listed = append(listed, line)
		}
	}
	for _, line := range listed {
		if !slices.Contains(now, line) {
			diff = append(diff, "- "+line)
		}
	}
	for _, line := range now {
		if !slices.Contains(listed, line) {
			diff = append(diff, "+ "+line)
		}
	}
	if len(diff) == 0 {
		return nil
	}
	return fmt.Errorf("the promised Go API differs from %s:\n  %s\nUsers may rely on each name once it is released. Unexport what users do not need, "+
		"or move it under internal/. Then run \"make api UPDATE=1\" and commit the listing", listingFile, strings.Join(diff, "\n  "))
}

// list returns one sorted line for each name that another module can use.
func list(m *apidiff.Module) []string {
	var lines []string
	for _, pkg := range m.Packages {
		l := lister{module: m.Path, pkg: pkg, seen: map[*types.TypeName]bool{}}
		for _, name := range pkg.Scope().Names() {
			if obj := pkg.Scope().Lookup(name); obj.Exported() {
				l.object(obj)
			}
		}
		lines = append(lines, l.lines...)
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// lister lists one package.
type lister struct {
	module string
	pkg    *types.Package
	seen   map[*types.TypeName]bool // hidden types whose members are listed
	lines  []string
}

func (l *lister) path(pkg *types.Package) string { return strings.TrimPrefix(pkg.Path(), l.module+"/") }

func (l *lister) add(name, kind string, t types.Type) {
	l.lines = append(l.lines, l.path(l.pkg)+"."+name+" "+strings.TrimSpace(kind+" "+l.describe(t)))
	l.reach(t)
}

// describe returns a type without the names of its parameters, which are no part of the API.
func (l *lister) describe(t types.Type) string {
	if t == nil {
		return ""
	}
	if sig, ok := t.(*types.Signature); ok {
		unnamed := func(vars *types.Tuple) *types.Tuple {
			var all []*types.Var
			for v := range vars.Variables() {
				all = append(all, types.NewParam(v.Pos(), v.Pkg(), "", v.Type()))
			}
			return types.NewTuple(all...)
		}
		t = types.NewSignatureType(nil, nil, nil, unnamed(sig.Params()), unnamed(sig.Results()), sig.Variadic())
	}
	return types.TypeString(t, func(p *types.Package) string {
		if p == l.pkg {
			return ""
		}
		return p.Name()
	})
}

func (l *lister) object(obj types.Object) {
	switch obj := obj.(type) {
	case *types.Const:
		l.add(obj.Name(), "const", obj.Type())
	case *types.Var:
		l.add(obj.Name(), "var", obj.Type())
	case *types.Func:
		l.add(obj.Name(), "", obj.Type())
	case *types.TypeName:
		if obj.IsAlias() {
			l.add(obj.Name(), "type =", types.Unalias(obj.Type()))
		} else {
			l.members(obj.Name(), obj.Type())
		}
	}
}

// members lists a defined type with its fields and methods.
func (l *lister) members(name string, t types.Type) {
	methods := types.NewMethodSet(types.NewPointer(t))
	switch under := t.Underlying().(type) {
	case *types.Struct:
		if name[0] != '(' { // a hidden struct matters only through its members
			l.add(name, "type struct", nil)
		}
		for f := range under.Fields() {
			if f.Exported() {
				l.add(name+"."+f.Name(), "field", f.Type())
			} else if f.Embedded() {
				l.reach(f.Type()) // its exported fields are promoted
			}
		}
	case *types.Interface:
		l.add(name, "type interface", nil)
		methods = types.NewMethodSet(t)
	default:
		l.add(name, "type", under)
	}
	for m := range methods.Methods() {
		if m.Obj().Exported() {
			l.add(name+"."+m.Obj().Name(), "", m.Type())
		}
	}
}

// reach lists the module's unexported and internal types that t mentions, with their names in parentheses.
// They cannot be imported, but their fields and methods can be used.
func (l *lister) reach(t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		obj := t.Obj()
		if pkg := obj.Pkg(); pkg != nil && strings.HasPrefix(pkg.Path(), l.module+"/") && (!obj.Exported() || !slices.Contains(promised, l.path(pkg))) && !l.seen[obj] {
			l.seen[obj] = true
			l.members("("+l.describe(t.Origin())+")", t.Origin())
		}
		for arg := range t.TypeArgs().Types() {
			l.reach(arg)
		}
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
			l.reach(v.Type())
		}
	case *types.Map:
		l.reach(t.Key())
		l.reach(t.Elem())
	case interface{ Elem() types.Type }: // pointer, slice, array, channel
		l.reach(t.Elem())
	}
}
