package compat

import (
	"archive/zip"
	"bytes"
	"go/token"
	"go/types"
	"io/fs"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
)

func isPublic(pkg *types.Package) bool {
	return pkg.Name() != "main" && !strings.Contains(pkg.Path()+"/", "/internal/")
}

func (tr *tree) publicPackages() (public []*types.Package) {
	for _, pkg := range tr.packages {
		if isPublic(pkg.Types) {
			public = append(public, pkg.Types)
		}
	}
	return public
}

func (tr *tree) publicTypes() map[string]types.Type {
	all := map[string]types.Type{}
	for _, pkg := range tr.publicPackages() {
		for _, name := range pkg.Scope().Names() {
			if obj, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && obj.Exported() {
				all[pkg.Name()+"."+name] = types.Unalias(obj.Type())
			}
		}
	}
	return all
}

// addAliasMembers covers the aliases of internal types, of which apidiff compares only the names.
func (tr *tree) addAliasMembers(f facts) {
	for name, typ := range tr.publicTypes() {
		if named, ok := typ.(*types.Named); !ok || named.Obj().Pkg() == nil || isPublic(named.Obj().Pkg()) {
			continue
		}
		add := func(member types.Object) {
			if member.Exported() {
				f["go "+name+"."+member.Name()] = typeWithoutNames(member.Type())
			}
		}
		for method := range types.NewMethodSet(types.NewPointer(typ)).Methods() {
			add(method.Obj())
		}
		if s, ok := typ.Underlying().(*types.Struct); ok {
			for field := range s.Fields() {
				add(field)
			}
		}
	}
}

// typeWithoutNames leaves out the names of parameters, which no caller depends on.
func typeWithoutNames(typ types.Type) string {
	switch typ := typ.(type) {
	case *types.Signature:
		return "func" + typeWithoutNames(typ.Params()) + " " + typeWithoutNames(typ.Results())
	case *types.Tuple:
		var all []string
		for v := range typ.Variables() {
			all = append(all, typeWithoutNames(v.Type()))
		}
		return "(" + strings.Join(all, ", ") + ")"
	}
	return types.TypeString(typ, (*types.Package).Name)
}

func writeAPI(t *testing.T, file string, api []*types.Package) {
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	for _, pkg := range api {
		w, err := archive.Create(pkg.Path() + ".export")
		must(t, err)
		must(t, gcexportdata.Write(w, token.NewFileSet(), pkg)) // the empty set keeps this machine's paths out
	}
	must(t, archive.Close())
	write(t, file, packed.String())
}

func readAPI(t *testing.T, file string) (api []*types.Package) {
	archive, err := zip.OpenReader(file)
	must(t, err)
	defer archive.Close()
	for _, entry := range archive.File {
		data, err := fs.ReadFile(archive, entry.Name)
		must(t, err)
		pkg, err := gcexportdata.Read(bytes.NewReader(data), token.NewFileSet(), map[string]*types.Package{}, strings.TrimSuffix(entry.Name, ".export"))
		must(t, err)
		api = append(api, pkg)
	}
	return api
}

func apiChanges(was, now []*types.Package) (changes []string) {
	shorten := strings.NewReplacer(module+"/", "", module, "holdfast", "./", "")
	for _, change := range apidiff.ModuleChanges(&apidiff.Module{Path: module, Packages: was}, &apidiff.Module{Path: module, Packages: now}).Changes {
		if !change.Compatible {
			changes = append(changes, "go "+shorten.Replace(change.Message))
		}
	}
	return changes
}
