package sensitive

import (
	"maps"
	"regexp"

	"github.com/holdfast-mq/holdfast/broker"
)

// Not every reader of a failed message has the rule that makes it secret. So the message can say so itself, in two
// ways. A consumer calls [Mark] on the copy that it publishes, as for a retry, which replaces its errors for good. The
// failure store calls [HideAs], which can be undone if the rule changes.

// HiddenError replaces the error of a secret message, because that may quote the body. Readers recognise a secret
// message by this text, so it is a stored format and must not change.
const HiddenError = "the error of a secret message is not shown"

// Mark replaces the errors in the failure headers of a secret message with [HiddenError].
//
// fingerprint is a hash of the last error, or "" if the handler has not run. It stays in the text, so that the next
// consumer can tell whether its error is the same one. The consumer's logs have that hash too.
func Mark(c *broker.Capture, fingerprint string) {
	if fingerprint == "" && IsMarked(c) {
		return // keep the earlier fingerprint
	}
	c.Error = MarkedError(fingerprint)
	// The other fields that are derived from an error must go too.
	c.ErrorSHA256 = ""
	c.Cause = ""
	c.FirstError = HiddenError
}

// MarkedError returns the error that [Mark] records.
func MarkedError(fingerprint string) string {
	if fingerprint == "" {
		return HiddenError
	}
	return HiddenError + " (" + fingerprint + ")"
}

var markedError = regexp.MustCompile(`^` + HiddenError + `( \([0-9a-f]+\))?$`)

// IsMarkedError reports whether text is an error that [Mark] records, and so quotes nothing.
func IsMarkedError(text string) bool { return markedError.MatchString(text) }

// IsMarked reports whether [Mark] has replaced the errors in these failure headers. c may be nil.
func IsMarked(c *broker.Capture) bool { return c != nil && IsMarkedError(c.Error) }

// hiddenAsKey is the key in a message's Native map under which [HideAs] records the spelling. The failure store keeps
// that map, so the key must not change.
const hiddenAsKey = "sensitive-spelling"

// HideAs returns a copy of m that is flagged as secret. Unlike [Mark], it keeps the errors. spelling is the name of m's
// queue that the rule has matched, and an empty one removes the flag.
//
// A queue may have several names, such as its ARN, and only its broker can say that they mean the same queue. With the
// flag, a reader that has no broker can hide m too.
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
