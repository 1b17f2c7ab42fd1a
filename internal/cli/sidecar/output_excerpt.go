package sidecar

import (
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

const (
	// maxText is how many bytes of a service's output go into an error. A failed message keeps 2 KiB of its error, and
	// the sidecar puts a few words of its own first.
	maxText = 1900

	// maxEnd is how many bytes an excerpt keeps of each end of the output: as many as are later searched for a stack
	// trace.
	maxEnd = fingerprint.MaxRead / 2
)

// excerpt keeps the beginning and the end of what is written to it. [withOutput] shortens that further.
type excerpt struct{ head, tail []byte }

func (e *excerpt) Write(p []byte) (int, error) {
	room := min(maxEnd-len(e.head), len(p))
	e.head = append(e.head, p[:room]...)
	e.tail = append(e.tail, p[max(len(p)-maxEnd, room):]...)
	e.tail = e.tail[max(len(e.tail)-maxEnd, 0):]
	return len(p), nil
}

// text returns both ends together, as valid UTF-8.
func (e *excerpt) text() string {
	return strings.TrimSpace(strings.ToValidUTF8(string(e.head)+string(e.tail), "\ufffd"))
}
