package fingerprint

import (
	"regexp"
	"strings"
)

// Rules that recognise an error which is not the fault of the calling code, such as an outage of another service.

// transientError matches, in lower case, a status of 429 or 502 to 504, a timeout, or a connection that has failed. It
// is stricter than [isOutage], because a refused card or a field named timeout does not heal by itself.
var transientError = regexp.MustCompile(`(status|code|http|error|answered|returned)\W{1,3}(429|50[234])\b|bad gateway|too many requests|` +
	`deadline.?exceeded|timed.?out|(gateway|read|connect|connection|request|socket|i/o).?time-?out|timeout(error|exception| of | exceeded| expired)|` +
	`conn(ection)?.?(refused|reset)|(service|temporarily|code =).?unavailable|(host|network)( is)?.?unreach|enotfound|max retries`)

// LooksTransient reports whether the line of an error says that something else is down or busy.
func LooksTransient(line string) bool {
	return transientError.MatchString(strings.ToLower(cut(line, maxSearchedBytes)))
}

// isSameForAllCallers reports whether an error has one cause, whichever function meets it: an outage of a named
// address, or a fault in the database or the machine. Its group's title then names no function, so that all callers
// share one group.
func isSameForAllCallers(line string) bool {
	lower := strings.ToLower(cut(line, maxSearchedBytes))
	// The address must be in the message, which follows the error's type and ": ".
	isOutageAtAddress := isOutage(line) && serverAddress.MatchString(after(lower, ": "))
	return isOutageAtAddress || namesSchemaOrResource(lower)
}

// serverAddress matches a sign that a line names a server: "db:5432", a URL, "port=443", Python's "('db', 5432)", or
// Node's "enotfound bank.example".
var serverAddress = regexp.MustCompile(`[\w\]]:\d{2,5}\b|://|port[ =]\d|', \d+\)|enotfound \w`)

// isOutage reports whether a line has a word that suggests that another service is down.
func isOutage(line string) bool {
	lower := strings.ToLower(cut(line, maxSearchedBytes))
	return containsAny(lower, "refused", "timed out", "timeout", "timedout", "unavailable",
		"connection reset", "econnreset", "unreachable", "enotfound", "max retries")
}

// namesSchemaOrResource reports whether a line in lower case names a table, column or constraint, or a resource that is
// exhausted or locked.
func namesSchemaOrResource(lower string) bool {
	return containsAny(lower, `constraint "`, "constraint failed: ", "no such table", "no such column", "no column named",
		"unknown column", `relation "`, `column "`,
		"no space left", "outofmemory", "too many connections", "database is locked")
}
