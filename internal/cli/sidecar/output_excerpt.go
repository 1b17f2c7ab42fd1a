package sidecar

import (
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/internal/fingerprint"
)

const (
	// maxText limits the service's error output. The failure headers take 2 KiB, including our own prefix.
	maxText = 1900

	// maxTrace is how much of the end is searched for the line that names the cause, and maxCause is how much
	// of that line is kept.
	maxTrace = 64 << 10
	maxCause = 512

	// cutMark stands for what was left out.
	cutMark = "\n[…]\n"
)

// excerpt keeps the beginning and the end of what is written to it. Some errors say
// what is wrong in their first line, and the traces of Python in their last. Java has it
// somewhere between, so that line is kept too, between two marks: [fingerprint.Line] takes it from there.
type excerpt struct{ head, tail []byte }

// Write keeps more than text needs, so that the edges of the gap are cut away with it.
func (e *excerpt) Write(p []byte) (int, error) {
	n := len(p)
	room := min(maxText-len(e.head), len(p))
	e.head, p = append(e.head, p[:room]...), p[room:]
	e.tail = append(e.tail, p[max(len(p)-maxTrace, 0):]...)
	e.tail = e.tail[max(len(e.tail)-maxTrace, 0):]
	return n, nil
}

// text is at most maxText bytes of valid UTF-8.
func (e *excerpt) text() string {
	s := strings.TrimSpace(strings.ToValidUTF8(string(e.head)+string(e.tail), "\ufffd"))
	if len(s) <= maxText {
		return s
	}
	line := fingerprint.Summary(s, maxCause)
	group, ends := fingerprint.ID(s), elideMiddle(s, cutMark)
	if withCause := elideMiddle(s, cutMark+line+cutMark); fingerprint.ID(ends) != group && fingerprint.ID(withCause) == group {
		return withCause
	}
	return ends
}

// elideMiddle puts middle between as much of the beginning and the end of s as maxText allows.
func elideMiddle(s, middle string) string {
	half := (maxText - len(middle)) / 2
	end, start := half, len(s)-half
	for !utf8.RuneStart(s[end]) {
		end--
	}
	for !utf8.RuneStart(s[start]) {
		start++
	}
	return s[:end] + middle + s[start:]
}
