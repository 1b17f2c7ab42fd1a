package sensitive

import (
	"maps"
	"regexp"

	"github.com/holdfast-mq/holdfast/broker"
)

// HiddenError stands for the error of a secret message, which may quote its body. On a copy it also marks the
// message as secret, for readers that do not have the consumer's rule. So this text is a stored format.
const HiddenError = "the error of a secret message is not shown"

// Mark replaces the errors in the failure headers of a secret message. fingerprint is that of the last error, by which
// the next consumer tells a new error from the same one. Logs have it anyway. It is empty if the handler has not run.
func Mark(c *broker.Capture, fingerprint string) {
	if fingerprint == "" && IsMarked(c) {
		return
	}
	c.Error = MarkedError(fingerprint)
	c.ErrorSHA256 = ""
	c.Cause = ""
	c.FirstError = HiddenError
}

// MarkedError is the error that [Mark] records.
func MarkedError(fingerprint string) string {
	if fingerprint == "" {
		return HiddenError
	}
	return HiddenError + " (" + fingerprint + ")"
}

var markedError = regexp.MustCompile(`^` + HiddenError + `( \([0-9a-f]+\))?$`)

// IsMarkedError reports whether text is an error that [Mark] records, and so quotes nothing.
func IsMarkedError(text string) bool { return markedError.MatchString(text) }

// IsMarked reports whether a consumer has made the copy with these failure headers of a secret message. c may be nil.
func IsMarked(c *broker.Capture) bool { return c != nil && IsMarkedError(c.Error) }

// hiddenAsKey is a key of a message's Native map, which the failure store keeps. So it is a stored format.
const hiddenAsKey = "sensitive-spelling"

// HideAs returns a copy of m that records by which spelling of its queue a rule has matched it. Readers without a broker
// then hide it too. Unlike [Mark], it keeps the errors, and an empty spelling undoes it.
func HideAs(m *broker.Stored, spelling string) *broker.Stored {
	copied := *m
	copied.Native = map[string]string{}
	maps.Copy(copied.Native, m.Native)
	delete(copied.Native, hiddenAsKey)
	if spelling != "" {
		copied.Native[hiddenAsKey] = spelling
	}
	return &copied
}

// HiddenAs returns the spelling that [HideAs] has recorded, or "".
func HiddenAs(m *broker.Stored) string { return m.Native[hiddenAsKey] }

// IsHidden reports whether m itself says that it is secret, by [Mark] or by [HideAs].
func IsHidden(m *broker.Stored) bool { return IsMarked(m.Capture) || HiddenAs(m) != "" }
