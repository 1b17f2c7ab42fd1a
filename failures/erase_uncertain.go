package failures

import (
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
)

// An erasure cannot be undone, so it takes no message that may be another person's. Nor may it call itself complete
// while such a message stays. It lists those messages, and a person decides about each. The store keeps no decision,
// because it would have to keep the value with it.

// UncertainMatch is a message that may have the value of an [Erasure].
type UncertainMatch struct {
	// Name is for Also and Keep of an [ErasureRequest]. It is the number of a stored message. For one on a broker, it is
	// like [HeldMessage].Key.
	Name string `json:"name"`

	Kind   string `json:"kind"`             // as in [Leftover]
	Broker string `json:"broker,omitempty"` // empty for a stored message
	Queue  string `json:"queue,omitempty"`  // for a held message, the queue in which it has failed

	Cause    string `json:"cause"`
	Command  string `json:"command,omitempty"`  // shows the message; empty if no command can
	Decision string `json:"decision,omitempty"` // "also" or "keep" if the request has named it
}

// The values of [UncertainMatch].Decision.
const (
	decidedAlso = "also"
	decidedKeep = "keep"
)

// maxListedUncertain bounds the list. A request that decides about these gets the next ones.
const maxListedUncertain = 200

var uncertainName = regexp.MustCompile(`^([1-9]\d{0,17}|[\da-f]{16})$`)

func checkDecisions(request ErasureRequest) error {
	for _, name := range slices.Concat(request.Also, request.Keep) {
		if !uncertainName.MatchString(name) { // the error does not quote it, since it may be the value
			return errorf(ErrInvalid, "name the uncertain messages as the preview lists them, such as 17")
		}
		if oneOf(name, request.Also...) && oneOf(name, request.Keep...) {
			return errorf(ErrInvalid, "message %s cannot be both erased and kept", name)
		}
	}
	return nil
}

// checkUndisputed notes a mistake if the request contradicts what is certain about a stored message. A name that fits
// no message is no mistake, so that an interrupted erasure can be repeated as it was typed.
func (f *valueFinder) checkUndisputed(name string, hasValue bool) {
	switch {
	case f.mistake != nil:
	case hasValue && oneOf(name, f.Keep...):
		f.mistake = errorf(ErrInvalid, "message %s has the whole value, so it cannot be kept: to erase less, name a field", name)
	case !hasValue && oneOf(name, f.Also...):
		f.mistake = errorf(ErrInvalid, "message %s does not have the value, so it cannot be erased with it: check the preview", name)
	}
}

// decide lists an uncertain message, and returns the person's decision. Without one, it counts it in undecided.
func (f *valueFinder) decide(m UncertainMatch, doubt error, undecided *undecidedMatches) string {
	m.Cause = sanitize(doubt.Error(), maxLine)
	switch {
	case oneOf(m.Name, f.Also...):
		m.Decision = decidedAlso
	case oneOf(m.Name, f.Keep...):
		m.Decision = decidedKeep
	case isUnsureMatch(doubt):
		undecided.partial++
		undecided.partialCauses = unchecked.JoinCauses(undecided.partialCauses, m.Cause)
	default:
		undecided.unreadable++
		undecided.causes = unchecked.JoinCauses(undecided.causes, m.Cause)
	}
	if m.Decision != "" || len(f.Uncertain) < maxListedUncertain+len(f.Also)+len(f.Keep) {
		f.Uncertain = append(f.Uncertain, m)
	}
	return m.Decision
}

// undecidedMatches counts the uncertain messages of one place about which the person has not decided.
type undecidedMatches struct {
	partial, unreadable int64
	partialCauses       string
	causes              string // of the unreadable ones
}

// leftovers describes them. place says where they are.
func (u undecidedMatches) leftovers(place Leftover) (left []Leftover) {
	place.Next = "Read each, and say whether it is this customer's or somebody else's"
	if l := place; u.partial > 0 {
		l.Count, l.Unchecked, l.Partial = u.partial, u.partialCauses, true
		left = append(left, l)
	}
	if l := place; u.unreadable > 0 {
		l.Count, l.Unchecked = u.unreadable, u.causes
		left = append(left, l)
	}
	return left
}

// describeDecisions is for the audit log.
func describeDecisions(all []UncertainMatch) string {
	describe := func(decision, words string) string {
		var names []string
		for _, m := range all {
			if m.Decision == decision {
				names = append(names, m.Name)
			}
		}
		if names == nil {
			return ""
		}
		return words + strings.Join(names, ", ")
	}
	return joinPresent("; ", describe(decidedKeep, "confirmed as somebody else's: "), describe(decidedAlso, "confirmed as this customer's: "))
}
