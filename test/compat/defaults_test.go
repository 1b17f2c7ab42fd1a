package compat

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// configured matches the structs that serve's file and the URLs fill. The settings of consume have the defaults of its flags.
var configured = regexp.MustCompile(`/(failures\.(Policy|ServerConfig)|console\.(Config|Access|OIDC|Proxy)|(broker|store)/\w+\.(Config|Layout))$`)

// addDefaults adds the constants that a package gives to the fields of its configuration, by cmp.Or or by an assignment.
// A field without one is recorded too, so that it cannot get a default unnoticed.
func (tr *tree) addDefaults(f facts) {
	for _, pkg := range tr.packages {
		defaults := fieldConstants(pkg)
		for _, name := range pkg.Types.Scope().Names() {
			fields, ok := pkg.Types.Scope().Lookup(name).Type().Underlying().(*types.Struct)
			if !ok || !configured.MatchString(pkg.PkgPath+"."+name) {
				continue
			}
			for field := range fields.Fields() {
				if _, basic := field.Type().Underlying().(*types.Basic); basic && field.Exported() {
					slices.Sort(defaults[field])
					f["default "+pkg.Name+"."+name+"."+field.Name()] = strings.Join(slices.Compact(defaults[field]), " or ")
				}
			}
		}
	}
}

func fieldConstants(pkg *packages.Package) map[types.Object][]string {
	found := map[types.Object][]string{}
	add := func(target, value ast.Expr) {
		if selector, ok := target.(*ast.SelectorExpr); ok && pkg.TypesInfo.Types[value].Value != nil {
			field := pkg.TypesInfo.Uses[selector.Sel]
			found[field] = append(found[field], pkg.TypesInfo.Types[value].Value.ExactString())
		}
	}
	for call := range nodes[*ast.CallExpr](pkg.Syntax...) {
		if callee(pkg, call) == "cmp.Or" {
			add(call.Args[0], call.Args[len(call.Args)-1])
		}
	}
	for assignment := range nodes[*ast.AssignStmt](pkg.Syntax...) {
		for i, value := range assignment.Rhs {
			add(assignment.Lhs[i], value)
		}
	}
	return found
}
