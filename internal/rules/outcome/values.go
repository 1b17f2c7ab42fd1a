package outcome

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// A replay sends a copy of a dead letter, with headers that identify it. Some consumers parse a failed message and
// publish it anew to their dead-letter queue, which drops those headers and may change the bytes of the body. Such a
// copy can only be recognised by the values in its body.

// MayBeUnmarkedCopy reports whether m may be a replayed copy although it has neither a replay's headers nor a library's
// id.
func MayBeUnmarkedCopy(m *broker.Stored) bool {
	inner, _ := m.Unwrapped() // a library may have wrapped the message in a report of its failure
	return inner.Headers[broker.HeaderReplayID] == nil && libraryID(m.Message) == "" && Identity(m) != ""
}

// Values returns a digest of the values in the body of m. It stays the same if a consumer parses the body, and writes
// it again.
func Values(m *broker.Message) string {
	return digest(m, func(*content.Value) bool { return false })
}

// failureNote matches the name of a field that a consumer may add to a failed message, such as failedAt or last_error.
var failureNote = regexp.MustCompile(`(?i)^_*(last_?)?(error|exception|fail|retr(y|ies)|attempt|dlq|dead_?letter)`)

// ValuesWithoutNotes is [Values] without the top-level fields that match failureNote. Such a field may also be business
// data, so two messages can have the same result and still differ.
func ValuesWithoutNotes(m *broker.Message) string {
	return digest(m, func(v *content.Value) bool { return failureNote.MatchString(v.Name) })
}

// digest hashes the values of a body, except the top-level fields that leaveOut picks. It hashes the bytes of a body
// that cannot be parsed.
func digest(m *broker.Message, leaveOut func(*content.Value) bool) string {
	// Some libraries keep an id in the body. They may also count attempts there, so the rest can change.
	if id := dlqformat.MessageID(nil, m.Body); id != "" {
		return id
	}
	sum := sha256.New()
	if tree, err := content.Decode(m).Tree(); tree == nil || err != nil {
		sum.Write(m.Body)
	} else {
		root := *tree
		root.Children = slices.DeleteFunc(slices.Clone(root.Children), leaveOut)
		writeCanonical(sum, &root)
	}
	return string(sum.Sum(nil))
}

// writeCanonical writes v in a form that ignores the order of members, and how a number is written.
func writeCanonical(w io.Writer, v *content.Value) {
	text := cmp.Or(v.Own, v).Text // Own is an object's single value, such as the text of an XML element
	if v.Kind == content.Number {
		if n := content.ParseNumber(text); n != nil {
			text = n.String()
		}
	}
	fmt.Fprintf(w, "%d %q %q %d;", v.Kind, v.Name, text, len(v.Children))
	children := v.Children
	if v.Kind == content.Object {
		children = slices.SortedStableFunc(slices.Values(children), func(a, b *content.Value) int { return strings.Compare(a.Name, b.Name) })
	}
	for _, child := range children {
		writeCanonical(w, child)
	}
}
