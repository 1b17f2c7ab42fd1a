package dlqformat

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// ErrorFieldHint suggests a field of a JSON body that may have the error, or returns "".
func ErrorFieldHint(body []byte) string {
	for _, name := range slices.Sorted(maps.Keys(members(body))) {
		if errorLike.MatchString(name) && !strings.Contains(name, ".") {
			return fmt.Sprintf("if the body's field %s says why, give --error-header body.%[1]s", name)
		}
	}
	return ""
}

// These name what a report of a failure has beside its error.
var (
	failureLike  = regexp.MustCompile(`(?i)^(last[._-]?)?(err|failure|traceback|stack[._-]?trace)([._-]?(message|msg|text))?$`)
	attemptsLike = regexp.MustCompile(`(?i)^(attempts?|retries|(retry|attempt)[._-]?count|failed[._-]?at)$`)
)

// MayBeWrapper reports whether a replay would send the whole body of l, although that has an error beside what may be the
// message. It is a guess, so it may only lead to a warning or a question.
func MayBeWrapper(l DeadLetter) bool {
	if lib, _ := libraryOf(l); lib.name != "" || l.DeadLettered || slices.Contains(InUse().Payload, wholeBody) {
		return false
	}
	return wrapper{letter: l, fields: parseObject(l.Body)}.looksLikeReport()
}

func (w wrapper) looksLikeReport() bool {
	hasDocument := len(w.payloadCandidates()) > 0
	var hasReason, hasError, hasAttempts, hasObject bool
	for name, value := range w.fields {
		singular := strings.TrimSuffix(name, "s")
		switch {
		case name == "reason": // many events have one, and some object beside it
			hasReason = true
		case errorLike.MatchString(singular), failureLike.MatchString(singular):
			hasError = true
		case attemptsLike.MatchString(name):
			hasAttempts = true
		default:
			hasObject = hasObject || (payloadField{value: value}).isDocument()
		}
	}
	hasError = hasError || hasReason && hasAttempts
	return hasReason && hasDocument || hasError && (hasDocument || hasObject)
}
