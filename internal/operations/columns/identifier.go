package columns

import (
	"regexp"
	"slices"
)

var identifierPattern = regexp.MustCompile(`^body.*([._-](id|uuid|number)|Id|ID|Number)$`)

// Identifier returns the body field by which people know these messages, such as body.order_id, or "". Of the fields
// that are named like an id, it takes the one with the most different values.
func Identifier(rows map[int64]Row) string {
	all, _ := countFields(rows)
	all = slices.DeleteFunc(all, func(field *fieldCounts) bool {
		return !identifierPattern.MatchString(field.name) // countFields has already left out the hidden ones
	})
	if len(all) == 0 {
		return ""
	}
	return slices.MinFunc(all, mostValuesFirst).name
}
