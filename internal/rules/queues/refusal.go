package queues

import (
	"fmt"
	"regexp"
)

// A refusal says why a message was not replayed or removed. It is passed on and stored as a string, because released
// interfaces have no other type for it. So the string ends with its code, as in "… [refusal: malformed]".
//
// How to get past a refusal depends on where a person sees it: the command has flags, and the web console has forms.
// So the text names neither, and each of them replaces the code with its own advice, through [Reword].

// The refusals that follow from a message and the options of its move. docs/reference/refusals.md explains each, and
// risk.go has the other codes.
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
	InPlace        Code = "in-place"
	UnfitChange    Code = "unfit-change"
)

// MalformedRefusal refuses a message that was parked because its consumer could not decode it.
var MalformedRefusal = Malformed.Refusef(malformedText)

const (
	malformedText = "malformed: its consumer could not decode it, or found it invalid"

	// Earlier releases have written this text, which has no code, into the failure store.
	earlierMalformedRefusal = malformedText + "; once that is fixed, replay it with --malformed"
)

// refusalCode matches the two endings that [Code.Refusef] writes.
var refusalCode = regexp.MustCompile(` \[refusal: ([a-z-]+)\]|\. Or accept the risk "([a-z-]+)"`)

// Refusef returns a refusal with this code. If a person can accept the risk, the ending says so.
func (c Code) Refusef(format string, args ...any) string {
	text := fmt.Sprintf(format, args...)
	if c.Acceptable() {
		return fmt.Sprintf("%s. Or accept the risk %q", text, c)
	}
	return fmt.Sprintf("%s [refusal: %s]", text, c)
}

// CodeOf returns the code of a refusal, or "".
func CodeOf(refusal string) (code Code) {
	// The last match wins, because the text before it may quote a producer, who could imitate a code.
	for _, found := range refusalCode.FindAllStringSubmatch(refusal, -1) {
		code = Code(found[1] + found[2]) // one of the two is empty
	}
	return code
}

// Reword replaces the code of each refusal in text with the sentence that adviceFor returns, which may be empty.
func Reword(text string, adviceFor func(Code) string) string {
	if text == earlierMalformedRefusal {
		text = MalformedRefusal
	}
	return refusalCode.ReplaceAllStringFunc(text, func(ending string) string {
		if sentence := adviceFor(CodeOf(ending)); sentence != "" {
			return ". " + sentence
		}
		return ""
	})
}
