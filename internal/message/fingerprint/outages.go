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

// isShared reports whether an error is one cause, whoever meets it.
func isShared(line string) bool {
	lower := strings.ToLower(cut(line, maxJoined))
	isOutageAtAddress := isOutage(line) && address.MatchString(after(lower, ": "))
	return isOutageAtAddress || namesSchema(lower)
}

var address = regexp.MustCompile(`[\w\]]:\d{2,5}\b|://|port[ =]\d|', \d+\)|enotfound \w`)

func isOutage(line string) bool {
	lower := strings.ToLower(cut(line, maxJoined))
	return containsAny(lower, "refused", "timed out", "timeout", "timedout", "unavailable",
		"connection reset", "econnreset", "unreachable", "enotfound", "max retries")
}

func namesSchema(lower string) bool {
	return containsAny(lower, `constraint "`, "constraint failed: ", "no such table", "no such column", "no column named",
		"unknown column", `relation "`, `column "`,
		"no space left", "outofmemory", "too many connections", "database is locked")
}
