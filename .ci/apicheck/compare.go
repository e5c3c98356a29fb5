package main

import (
	"go/types"
	"slices"

	"golang.org/x/exp/apidiff"
)

// compare returns the incompatible changes.
//
// It is golang.org/x/exp/cmd/apidiff with one difference. That command reports a type that
// has moved behind an alias as changed, along with every signature that mentions it, and does not compare
// its fields and methods. This function compares such a type as if it had not moved, for which it modifies after.
func compare(before, after *apidiff.Module) (incompatible []string) {
	undoMoves(before, after)
	for _, c := range apidiff.ModuleChanges(before, after).Changes {
		if !c.Compatible {
			incompatible = append(incompatible, c.Message)
		}
	}
	return incompatible
}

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
