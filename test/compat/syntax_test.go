package compat

import (
	"go/ast"
	"go/constant"
	"go/types"
	"iter"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

// nodes yields the nodes of one type below the roots.
func nodes[T, Root ast.Node](roots ...Root) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, root := range roots {
			for node := range ast.Preorder(root) {
				if found, ok := node.(T); ok && !yield(found) {
					return
				}
			}
		}
	}
}

// stringValue returns "" unless expr is a constant string.
func stringValue(pkg *packages.Package, expr ast.Expr) string {
	if v := pkg.TypesInfo.Types[expr].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	return ""
}

// callee returns the full name of the function or method, such as net/url.ParseQuery, or "".
func callee(pkg *packages.Package, call *ast.CallExpr) string {
	if fn, ok := typeutil.Callee(pkg.TypesInfo, call).(*types.Func); ok {
		return fn.FullName()
	}
	return ""
}
