package postgres

import (
	"regexp"
	"strings"
)

// queryLimit is the most characters of a statement that are shown.
const queryLimit = 200

// sqlTokenPattern matches the values in a statement: numbers, and strings in any kind of quotes, even if the server has truncated
// them. Parameters ($1) and names (t1) match too, and isName tells them apart.
var sqlTokenPattern = regexp.MustCompile(`(?s)(?:[eEbBxXnN]|[uU]&)?'(?:[^'\\]|''|\\.)*(?:'|\\?$)|\$[A-Za-z_]*\$.*?(?:\$[A-Za-z_]*\$|$)|/\*.*?(?:\*/|$)|--[^\n]*|[A-Za-z_$][A-Za-z0-9_$]*|[0-9]+(?:\.[0-9]+)?`)

// withoutValues shows a statement's shape, without its data.
func withoutValues(query string) string {
	query = sqlTokenPattern.ReplaceAllStringFunc(query, func(found string) string {
		if isName(found) {
			return found
		}
		return "?"
	})
	runes := []rune(strings.Join(strings.Fields(query), " "))
	return string(runes[:min(len(runes), queryLimit)])
}

// isName reports whether a match of sqlTokenPattern is a name or a parameter.
func isName(found string) bool {
	return !strings.ContainsRune("0123456789/-'", rune(found[0])) &&
		!strings.Contains(found, "'") && strings.Count(found, "$") < 2
}
