package dlqformat

import (
	"regexp"
	"strings"
)

// These name what a report of a failure has beside its error.
var (
	failureLike  = regexp.MustCompile(`(?i)^(last[._-]?)?(err|failure|traceback|stack[._-]?trace)([._-]?(message|msg|text))?$`)
	attemptsLike = regexp.MustCompile(`(?i)^(attempts?|retries|(retry|attempt)[._-]?count|failed[._-]?at)$`)
)

// MayBeWrapper reports whether a replay would send the whole body of l, although that has an error beside what may be the
// message. It is a guess, so it may only lead to a warning or a question.
func MayBeWrapper(l DeadLetter) bool {
	if !mayBeUnknownWrapper(l) {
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
	if hasDocument {
		return hasError || hasReason
	}
	// Any other object may be the message too, but then a reason needs a second sign of a failure.
	hasReasonOfFailure := hasReason && hasAttempts
	return hasObject && (hasError || hasReasonOfFailure)
}

// wrapperRefusal refuses a body that may be a wrapper or the message itself.
func wrapperRefusal(l DeadLetter) string {
	if !mayBeUnknownWrapper(l) {
		return ""
	}
	h := table(l.Headers)
	if h.has("x-holdfast-id") || withCustom(Record{}, h).Error != "" { // the headers tell of its failure
		return ""
	}
	w := readWrapper(l)
	delete(w.fields, "reason") // many events have one
	if w.fields.first(errorFields...) != nil && len(w.payloadCandidates()) > 0 {
		return "its body has an error beside a payload, so it may be a wrapper"
	}
	return ""
}

// mayBeUnknownWrapper reports whether it is still open what the body of l is: no format has recognised l, the broker
// has not dead-lettered it, and the user has not asked for the whole body.
func mayBeUnknownWrapper(l DeadLetter) bool {
	lib, _ := libraryOf(l)
	return lib.name == "" && !l.DeadLettered && !sendsWholeBody()
}
