package queues

import (
	"fmt"
	"regexp"
)

// A refusal is passed on and stored as a text, because released interfaces have only that. It ends with its code, and
// names no flag and no field of a form. The terminal and the console each put their own way on in the place of the code.

// The refusals that follow from a message and the options of its move.
const (
	Malformed      Code = "malformed"
	UnknownQueue   Code = "unknown-queue"
	OtherQueue     Code = "other-queue"
	UnprovenOrigin Code = "unproven-origin"
	UnusableRoute  Code = "unusable-route"
	RefusedKey     Code = "refused-key"
	Expired        Code = "expired"
	UnclearPayload Code = "unclear-payload"
	Unreplayable   Code = "unreplayable"
	AmbiguousID    Code = "ambiguous-id"
	UnfitChange    Code = "unfit-change"
)

// MalformedRefusal is that of a message that was parked as malformed.
var MalformedRefusal = Malformed.Refusef(malformedText)

const (
	malformedText = "malformed: its consumer could not decode it, or found it invalid"

	// Plans of earlier releases have this, without a code.
	earlierMalformedRefusal = malformedText + "; once that is fixed, replay it with --malformed"
)

var refusalCode = regexp.MustCompile(` \[refusal: ([a-z-]+)\]|\. Or accept the risk "([a-z-]+)"`)

// Refusef returns a refusal with this code.
func (c Code) Refusef(format string, args ...any) string {
	text := fmt.Sprintf(format, args...)
	if c.Acceptable() {
		return fmt.Sprintf("%s. Or accept the risk %q", text, c)
	}
	return fmt.Sprintf("%s [refusal: %s]", text, c)
}

// CodeOf returns the code of a refusal, or "".
func CodeOf(refusal string) (code Code) {
	for _, found := range refusalCode.FindAllStringSubmatch(refusal, -1) { // the last, because it may quote a producer
		code = Code(found[1] + found[2])
	}
	return code
}

// Reword replaces the code of each refusal in text with the sentence that wayOn has for it, which may be empty.
func Reword(text string, wayOn func(Code) string) string {
	if text == earlierMalformedRefusal {
		text = MalformedRefusal
	}
	return refusalCode.ReplaceAllStringFunc(text, func(mark string) string {
		if sentence := wayOn(CodeOf(mark)); sentence != "" {
			return ". " + sentence
		}
		return ""
	})
}
