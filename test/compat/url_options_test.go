package compat

import (
	"cmp"
	"go/ast"
	"regexp"
	"strings"

	"golang.org/x/tools/go/packages"
)

var (
	opensURLs  = regexp.MustCompile(`/(broker/\w+|store/\w+|internal/(app|connection/amqpurl|connection/tlsfiles|driver/managementurl))$`)
	optionWord = regexp.MustCompile(`^[a-z][a-z0-9_-]+$`)

	// recordedUnder has the package that read a package's options when they were released.
	recordedUnder = map[string]string{"managementurl": "app"}
)

// addURLOptions adds the single words in each file that reads a URL's query: the names of options, and their fixed values.
// Trying an option instead would need its broker.
func (tr *tree) addURLOptions(f facts) {
	for _, pkg := range tr.packages {
		for _, file := range pkg.Syntax {
			if !opensURLs.MatchString(pkg.PkgPath) || !readsQuery(pkg, file) {
				continue
			}
			for _, word := range stringsIn(pkg, file) {
				if optionWord.MatchString(word) {
					f["URL option or value in "+cmp.Or(recordedUnder[pkg.Name], pkg.Name)+" "+word] = ""
				}
			}
		}
	}
}

func readsQuery(pkg *packages.Package, file *ast.File) bool {
	for name := range nodes[*ast.Ident](file) {
		v := pkg.TypesInfo.Defs[name]
		if v != nil && (name.Name == "query" || name.Name == "settings" || name.Name == "options") && v.Type().String() == "net/url.Values" {
			return true
		}
	}
	return false
}

func stringsIn(pkg *packages.Package, file *ast.File) (all []string) {
	for expr := range nodes[ast.Expr](file) {
		all = append(all, stringValue(pkg, expr))
		if call, ok := expr.(*ast.CallExpr); ok && callee(pkg, call) == "strings.Fields" {
			all = append(all, strings.Fields(stringValue(pkg, call.Args[0]))...)
		}
	}
	return all
}
