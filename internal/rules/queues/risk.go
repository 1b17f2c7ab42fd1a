package queues

import (
	"fmt"
	"slices"
	"time"
)

// Level says what a risk means for a move, such as a replay or a discard.
type Level uint8

// The levels.
const (
	Info   Level = iota // routine: it may be listed with a move's details, but is no reason for a warning
	Note                // a warning
	Ask                 // the move needs a confirmation, or --yes
	Refuse              // the move is refused, unless a person accepts this very risk; see [acceptableCodes]
)

// Code names a kind of risk. People type these words, and the failure store keeps them. The texts in risk_text.go say
// what each one means. "A replay's path" in docs/dev/design.md lists the steps for a new one.
type Code string

// The risks of a whole move.
const (
	Overflow      Code = "overflow"
	Expiry        Code = "expiry"
	Unread        Code = "unread"
	MixedOrigins  Code = "mixed-origins"
	FailingAgain  Code = "failing-again"
	NewFailures   Code = "new-failures"
	UnknownLimits Code = "unknown-limits"
	NoConsumer    Code = "no-consumer"
	Detour        Code = "detour"
	OtherReaders  Code = "other-readers"
	Compacted     Code = "compacted"
	OtherRule     Code = "other-rule"
	Limit         Code = "limit"
)

// The risks of one message.
const (
	LiveWork        Code = "live-work"
	Secret          Code = "secret"
	Unreachable     Code = "unreachable"
	Superseded      Code = "superseded"
	Redriven        Code = "redriven"
	Duplicate       Code = "duplicate"
	DroppedProperty Code = "dropped-property"
	StuckCounter    Code = "stuck-counter"
	Untransformed   Code = "untransformed"
	ReadByOthers    Code = "read-by-others"
	MissingCopy     Code = "missing-copy"
	WrapperFields   Code = "wrapper-fields"
	Partitioner     Code = "partitioner"
	OtherCopies     Code = "other-copies"
	RetryPermission Code = "retry-permission"
	LargeHeaders    Code = "large-headers"
	OtherNamespace  Code = "other-namespace"
	LittleRoom      Code = "little-room"
	InferredFailure Code = "inferred-failure"
)

// acceptableCodes lists the refusals that a person can override, as with the flag --accept-risk.
func acceptableCodes() []Code {
	return []Code{Overflow, Expiry, MixedOrigins, FailingAgain, UnknownLimits, Superseded, Redriven, Duplicate, DroppedProperty, StuckCounter, Untransformed}
}

// AcceptableOfMessage lists the [acceptableCodes] risks that refuse single messages, while the rest of the move goes on. The
// console's form shows a box for each, but only for dead letters. If a message that Holdfast has parked can have the
// risk too, also add it to draftPage.MessageRisks there.
func AcceptableOfMessage() []Code {
	return []Code{Overflow, Superseded, Redriven, Duplicate, DroppedProperty, StuckCounter, Untransformed}
}

// Acceptable reports whether a person can accept the risk.
func (c Code) Acceptable() bool { return slices.Contains(acceptableCodes(), c) }

// ParseCodes reads the codes of risks that a person accepts.
func ParseCodes(words []string) (codes []Code, err error) {
	for _, word := range words {
		if !Code(word).Acceptable() {
			return nil, fmt.Errorf("the risks that you can accept are %s, not %.60q", acceptableCodes(), word)
		}
		codes = append(codes, Code(word))
	}
	return codes, nil
}

// Risk is one way in which a move may go wrong. Its code says which of the other fields it has.
type Risk struct {
	Code  Code
	Level Level

	// OfMessage says that the risk concerns one message. If it is refused, the other messages still move.
	OfMessage bool

	Queue  string   // usually the move's target
	Names  []string // of queues, groups, libraries or properties
	Detail string   // for people

	// N of Total messages do not fit, or have failed again.
	N, Total int64

	TTL time.Duration // for Expiry: when the broker removes a waiting copy
}

// Refusal returns the first of the risks that refuses a move.
func Refusal(risks []Risk) (Risk, bool) {
	for _, r := range risks {
		if r.Level == Refuse {
			return r, true
		}
	}
	return Risk{}, false
}

// Unchecked returns the risk that asks whether to go ahead although the limits of a target are unknown.
func Unchecked(risks []Risk) (Risk, bool) {
	for _, r := range risks {
		if r.Code == UnknownLimits && r.Level == Ask {
			return r, true
		}
	}
	return Risk{}, false
}

// YesAcceptsOverflow reports whether confirming a move also means accepting an overflow. That is so if nothing refuses
// the move, and it has more copies than fit, but sends them at a limited rate while a service makes room.
func YesAcceptsOverflow(risks []Risk) bool {
	_, refused := Refusal(risks)
	asksAboutSurplus := func(r Risk) bool { return r.Code == Overflow && r.Level == Ask && r.N > 0 }
	return !refused && slices.ContainsFunc(risks, asksAboutSurplus)
}
