package redact

import (
	"slices"
	"strings"
)

// Empty reports whether the user has named nothing to hide. Headers with credentials are hidden even then.
func (r Rules) Empty() bool { return len(r.headers)+len(r.fields) == 0 }

// MayHide reports whether the value that an edit sets at path could be hidden there, in any body. It does not see the
// body, so it errs towards true: the path may have wildcards, lack the root of XML, or use another name of a protobuf
// field.
func (r Rules) MayHide(path, value string) bool {
	plain := func(name string) string { return strings.ReplaceAll(name, "_", "") }
	names := Names(plain(path))
	indirect := strings.Contains(path, "*") || len(Names(path[strings.LastIndex(path, ".")+1:])) == 0
	named := func(rule []string) bool { return indirect || slices.Contains(names, plain(rule[len(rule)-1])) }
	return slices.ContainsFunc(r.fields, named) || slices.ContainsFunc(Names(path), r.isHiddenHeader) ||
		r.mayQuoteField(value) || r.isJSONWithHidden(value, headersMember)
}
