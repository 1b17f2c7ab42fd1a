package sidecar

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

const (
	// maxOutputInError is how many bytes of a service's output go into an error. A failed message keeps 2 KiB of its
	// error, and the sidecar puts a few words of its own first.
	maxOutputInError = 1900

	// keptPerEnd is how many bytes an excerpt keeps of each end of the output: as many as are later searched for a
	// stack trace.
	keptPerEnd = fingerprint.MaxRead / 2
)

// excerpt keeps the beginning and the end of what is written to it. [withOutput] shortens that further.
type excerpt struct{ head, tail []byte }

func (e *excerpt) Write(p []byte) (int, error) {
	toHead := min(keptPerEnd-len(e.head), len(p))
	e.head = append(e.head, p[:toHead]...)
	e.tail = append(e.tail, lastBytes(p[toHead:], keptPerEnd)...)
	e.tail = lastBytes(e.tail, keptPerEnd)
	return len(p), nil
}

func lastBytes(b []byte, n int) []byte { return b[max(len(b)-n, 0):] }

// text returns both ends together, as valid UTF-8.
func (e *excerpt) text() string {
	return strings.TrimSpace(strings.ToValidUTF8(string(e.head)+string(e.tail), "\ufffd"))
}

// withOutput appends the service's output to err, shortened to maxOutputInError.
func withOutput(err error, text string) error {
	if text == "" {
		return err
	}
	if line, found := errortext.OtherPlaceLine(text, maxOutputInError); found {
		text = line
	}
	return fmt.Errorf("%w: %s", err, fingerprint.ShortenOutput(err.Error()+": ", text, maxOutputInError))
}
