package compat

import (
	"go/ast"
	"go/types"
	"regexp"
	"strings"

	"golang.org/x/tools/go/packages"
)

const otel = "go.opentelemetry.io/otel/"

var instrumentMethod = regexp.MustCompile(`otel/metric\.Meter\)\.(?:Int|Float)64(?:Observable)?(\w+)$`)

// addMetrics reads the code, because a scrape lacks the metrics of what has not happened yet.
func (tr *tree) addMetrics(f facts) {
	for _, pkg := range tr.packages {
		builders := instrumentBuilders(pkg)
		for call := range nodes[*ast.CallExpr](pkg.Syntax...) {
			if len(call.Args) == 0 || stringValue(pkg, call.Args[0]) == "" {
				continue
			}
			name := stringValue(pkg, call.Args[0])
			if kind, found := builders[callee(pkg, call)]; found {
				if len(call.Args) == 3 { // name, unit, description
					kind += " " + stringValue(pkg, call.Args[1])
				}
				f["metric "+name] = strings.TrimSpace(kind)
			} else if kind := instrumentMethod.FindStringSubmatch(callee(pkg, call)); kind != nil {
				f["metric "+name] = kind[1]
			} else if pkg.TypesInfo.TypeOf(call).String() == otel+"attribute.Key" || strings.HasPrefix(callee(pkg, call), otel+"attribute.") {
				f["label or span attribute "+name] = ""
			}
		}
	}
}

// instrumentBuilders finds the functions that make an instrument. It returns the kind of each, with its unit if that is fixed.
func instrumentBuilders(pkg *packages.Package) map[string]string {
	kinds := map[string]string{}
	for decl := range nodes[*ast.FuncDecl](pkg.Syntax...) {
		name := pkg.TypesInfo.Defs[decl.Name].(*types.Func).FullName()
		for call := range nodes[*ast.CallExpr](decl) {
			if kind := instrumentMethod.FindStringSubmatch(callee(pkg, call)); kind != nil {
				kinds[name] = kind[1]
			} else if callee(pkg, call) == otel+"metric.WithUnit" {
				kinds[name] = strings.TrimSpace(kinds[name] + " " + stringValue(pkg, call.Args[0]))
			}
		}
	}
	return kinds
}
