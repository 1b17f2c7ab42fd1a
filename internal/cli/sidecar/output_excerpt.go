package sidecar

import (
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

const (
	// maxText limits the service's error output. The failure headers take 2 KiB, including our own prefix.
	maxText = 1900

	// maxEnd is how much of each end of the output is searched for a stack trace.
	maxEnd = fingerprint.MaxRead / 2
)

// excerpt keeps the beginning and the end of what is written to it. [withText] shortens that further.
type excerpt struct{ head, tail []byte }

func (e *excerpt) Write(p []byte) (int, error) {
	room := min(maxEnd-len(e.head), len(p))
	e.head = append(e.head, p[:room]...)
	e.tail = append(e.tail, p[max(len(p)-maxEnd, room):]...)
	e.tail = e.tail[max(len(e.tail)-maxEnd, 0):]
	return len(p), nil
}

// text is valid UTF-8.
func (e *excerpt) text() string {
	return strings.TrimSpace(strings.ToValidUTF8(string(e.head)+string(e.tail), "\ufffd"))
}
