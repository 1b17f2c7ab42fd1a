package compat

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"reflect"
	"regexp"
	"strings"
)

const optional = "optional "

// The private structs of these packages follow the protocols of brokers and of Prometheus.
var foreignJSON = regexp.MustCompile("^" + regexp.QuoteMeta(module) + "/(broker/|doctor$|doctor/management$)")

func (tr *tree) addPublicJSON(f facts) {
	for name, typ := range tr.publicTypes() {
		addJSON(f, name, typ)
	}
}

// privateJSON has the fields of the structs that no user can name, such as the lines of --output json.
func (tr *tree) privateJSON() facts {
	f, seen := facts{}, map[string]int{}
	for _, pkg := range tr.packages {
		if foreignJSON.MatchString(pkg.PkgPath) {
			continue
		}
		declaration := ""
		for _, file := range pkg.Syntax {
			ast.Inspect(file, func(node ast.Node) bool {
				switch node := node.(type) {
				case *ast.FuncDecl:
					declaration = node.Name.Name
				case *ast.TypeSpec:
					declaration = node.Name.Name
					return !isPublic(pkg.Types) || !node.Name.IsExported()
				case *ast.StructType:
					name := pkg.Name + "." + declaration
					if seen[name]++; seen[name] > 1 {
						name += fmt.Sprint("#", seen[name])
					}
					addJSON(f, name, pkg.TypesInfo.TypeOf(node))
				}
				return true
			})
		}
	}
	return f
}

func addJSON(f facts, name string, typ types.Type) {
	if s, ok := typ.Underlying().(*types.Struct); ok && strings.Contains(s.String(), "json:") {
		for field, kind := range jsonFields(s) {
			f["json "+name+" "+field] = kind
		}
	}
}

func jsonFields(s *types.Struct) facts {
	all, own := facts{}, facts{}
	for i := range s.NumFields() {
		field := s.Field(i)
		name, options, _ := strings.Cut(reflect.StructTag(s.Tag(i)).Get("json"), ",")
		if inner, ok := dereference(field.Type()).Underlying().(*types.Struct); ok && field.Embedded() && name == "" {
			maps.Copy(all, jsonFields(inner))
		} else if field.Exported() && name != "-" {
			kind := jsonKind(field.Type())
			if strings.Contains(options, "string") {
				kind = "string"
			}
			if strings.Contains(options, "omit") {
				kind = optional + kind
			}
			own[cmp.Or(name, field.Name())] = kind
		}
	}
	maps.Copy(all, own)
	return all
}

func dereference(typ types.Type) types.Type {
	if p, ok := typ.(*types.Pointer); ok {
		return p.Elem()
	}
	return typ
}

func jsonKind(typ types.Type) string {
	typ = dereference(typ)
	methods := types.NewMethodSet(types.NewPointer(typ))
	if methods.Lookup(nil, "MarshalText") != nil {
		return "string"
	}
	switch typ := typ.Underlying().(type) {
	case *types.Basic:
		if typ.Kind() == types.Byte {
			return "byte"
		}
		if typ.Info()&types.IsInteger != 0 {
			return "integer"
		}
		return typ.Name()
	case *types.Map:
		return "map of " + jsonKind(typ.Elem())
	case interface{ Elem() types.Type }:
		return "list of " + jsonKind(typ.Elem())
	case *types.Struct:
		return "object"
	}
	return "any"
}
