package fingerprint

import (
	"regexp"
	"strings"
)

// transientError is narrower than isOutage: a refused card or a field named timeout does not heal by itself.
var transientError = regexp.MustCompile(`(status|code|http|error|answered|returned)\W{1,3}(429|50[234])\b|bad gateway|too many requests|` +
	`deadline.?exceeded|timed.?out|(gateway|read|connect|connection|request|socket|i/o).?time-?out|timeout(error|exception| of | exceeded| expired)|` +
	`conn(ection)?.?(refused|reset)|(service|temporarily|code =).?unavailable|(host|network)( is)?.?unreach|enotfound|max retries`)

// LooksTransient reports whether the line of an error says that something else is down or busy.
func LooksTransient(line string) bool {
	return transientError.MatchString(strings.ToLower(cut(line, maxJoined)))
}
