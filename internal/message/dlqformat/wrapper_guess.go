package dlqformat

import (
	"regexp"
	"strings"
)

// A wrapper is a JSON report of a failure, with the message inside (see wrapper.go). This file deals with bodies that
// resemble one, but have too few signs to be unwrapped. [wrapperRefusal] stops the replay of the likely ones, and
// [MayBeWrapper] makes a wider guess for a warning.

// otherErrorName matches names for an error that [errorName] misses, such as "err" or "stacktrace". attemptsName
// matches other signs of a failure, such as "retries" or "failed_at".
var (
	otherErrorName = regexp.MustCompile(`(?i)^(last[._-]?)?(err|failure|traceback|stack[._-]?trace)([._-]?(message|msg|text))?$`)
	attemptsName   = regexp.MustCompile(`(?i)^(attempts?|retries|(retry|attempt)[._-]?count|failed[._-]?at)$`)
)

// MayBeWrapper reports whether the body of l is not recognised as a wrapper, but has an error next to something that
// may be the message. A replay would send the whole body. It is a guess, so callers should only warn or ask.
func MayBeWrapper(l DeadLetter) bool {
	if !mayBeUnknownWrapper(l) {
		return false
	}
	return wrapper{letter: l, fields: parseObject(l.Body)}.looksLikeReport()
}

// looksLikeReport reports whether the body has a field that suggests a failure, and another that may be the message.
func (w wrapper) looksLikeReport() bool {
	hasPayloadField := len(w.payloadCandidates()) > 0
	var hasReason, hasError, hasAttempts, hasObject bool
	for name, value := range w.fields {
		singular := strings.TrimSuffix(name, "s")
		switch {
		case name == "reason": // weak: many ordinary events have a reason and some object
			hasReason = true
		case errorName.MatchString(singular), otherErrorName.MatchString(singular):
			hasError = true
		case attemptsName.MatchString(name):
			hasAttempts = true
		default:
			hasObject = hasObject || (payloadField{value: value}).isDocument()
		}
	}
	if hasPayloadField {
		return hasError || hasReason
	}
	// Any other object may be the message too, but then a reason needs a second sign of a failure.
	hasReasonOfFailure := hasReason && hasAttempts
	return hasObject && (hasError || hasReasonOfFailure)
}

// wrapperRefusal refuses a body such as {"error": "no", "payload": {}}, which may be a wrapper or the message itself.
// It returns "" for any other.
func wrapperRefusal(l DeadLetter) string {
	if !mayBeUnknownWrapper(l) {
		return ""
	}
	h := table(l.Headers)
	// With Holdfast's failure headers, or an error in the user's own headers, the failure is not in the body.
	if h.has("x-holdfast-id") || withCustom(Record{}, l).Error != "" {
		return ""
	}
	w := readWrapper(l)
	delete(w.fields, "reason") // many ordinary events have a reason, so it does not count as an error here
	if w.fields.first(errorFields...) != nil && len(w.payloadCandidates()) > 0 {
		return "its body has an error beside a payload, so it may be a wrapper"
	}
	return ""
}

// mayBeUnknownWrapper reports whether nothing settles how to read the body of l: no format has recognised l, the broker
// has not dead-lettered it, and the user has not asked for the whole body.
func mayBeUnknownWrapper(l DeadLetter) bool {
	lib, _ := libraryOf(l)
	return lib.name == "" && !l.DeadLettered && !l.Custom.sendsWholeBody()
}
