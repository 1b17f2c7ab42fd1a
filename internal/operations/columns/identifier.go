package columns

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

var identifierPattern = regexp.MustCompile(`^body.*([._-](id|uuid|number)|Id|ID|Number)$`)

// Identifier returns the body field by which people know these messages, such as body.order_id, or "".
func Identifier(rows map[int64]Row) string {
	all, _ := tallies(rows)
	all = slices.DeleteFunc(all, func(t *tally) bool { return !identifierPattern.MatchString(t.name) || t.values[redact.Mask] > 0 })
	if len(all) == 0 {
		return ""
	}
	return slices.MinFunc(all, func(a, b *tally) int { return cmp.Or(len(b.values)-len(a.values), a.rank()-b.rank()) }).name
}
