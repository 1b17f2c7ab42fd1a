package consumecmd

import (
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// A handler's error often has a long stack trace, and one bug repeats it for each message. The logs for people
// (terminalLog and textLog) use this file to print a trace once, and a one-line summary after that.

const (
	maxErrorSummary = 160 // in characters
	maxKnownErrors  = 1000
)

// knownErrors remembers the errors whose stack traces a log has printed, so that it prints each only once. When it is
// full, it forgets all. Its zero value is empty.
type knownErrors struct {
	mu   sync.Mutex
	keys map[string]bool
}

func (k *knownErrors) add(key string) (isNew bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.keys[key] {
		return false
	}
	if k.keys == nil || len(k.keys) >= maxKnownErrors {
		k.keys = map[string]bool{}
	}
	k.keys[key] = true
	return true
}

// summarizeTrace returns one line with the error that was raised last, and its root cause if that differs.
func summarizeTrace(trace string) string {
	raised := fingerprint.RaisedLine(trace)
	if strings.Contains(trace, "\n    at ") && strings.Contains(trace, "\nCaused by: ") {
		// In a JavaScript trace with causes, the error that was raised last is in the first line.
		raised, _, _ = strings.Cut(trace, "\n")
	}
	rootCause := fingerprint.Line(trace)
	if strings.Contains(rootCause, strings.TrimSuffix(raised, ":")) {
		return cutToSummaryLength(rootCause)
	}
	if strings.Contains(raised, rootCause) {
		return cutToSummaryLength(raised)
	}
	return cutToSummaryLength(raised + ", from " + rootCause)
}

func cutToSummaryLength(line string) string {
	characters := []rune(line)
	if len(characters) <= maxErrorSummary {
		return line
	}
	return string(characters[:maxErrorSummary-1]) + "…"
}
