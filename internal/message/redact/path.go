package redact

import (
	"slices"
	"strings"
)

// Empty reports whether only credentials are hidden.
func (r Rules) Empty() bool { return len(r.headers)+len(r.fields) == 0 }

// MayHide reports whether a value that is written at a path could be hidden there, in any body. The path may have
// wildcards, lack the root of XML, or use another name of a protobuf field.
func (r Rules) MayHide(path, value string) bool {
	plain := func(name string) string { return strings.ReplaceAll(name, "_", "") }
	names := Names(plain(path))
	indirect := strings.Contains(path, "*") || len(Names(path[strings.LastIndex(path, ".")+1:])) == 0
	named := func(rule []string) bool { return indirect || slices.Contains(names, plain(rule[len(rule)-1])) }
	return slices.ContainsFunc(r.fields, named) || slices.ContainsFunc(Names(path), r.isHiddenHeader) ||
		r.mayQuoteField(value) || r.hiddenInJSON(value, headersMember)
}
