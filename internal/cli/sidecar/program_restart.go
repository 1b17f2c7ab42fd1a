package sidecar

// A program is suspected by the same rule as a worker. But its restart costs more, and the sidecar ends with it, so no
// budget can count restarts. The limit therefore rests on what each process sees for itself.

import (
	"fmt"
	"regexp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
)

const (
	// A program that has worked is broken once an error has hit restartFailures new messages in a row, and lasted for restartAfter.
	restartFailures = 10
	restartAfter    = 10 * time.Second

	// If a restart is unlikely to help, new messages must fail for this long. Held messages last for several such tries.
	unlikelyRestartAfter = 30 * time.Minute

	maxTrackedErrors   = 100
	maxTrackedMessages = 1000
)

var (
	// Python's executors never recover from these.
	brokenPoolError = regexp.MustCompile(`\bBroken(Process|Thread|Interpreter)Pool$`)

	// A database's client says this without asking the server.
	deadConnectionError = regexp.MustCompile(`(?i)connection (is |already )closed|transaction is aborted|PendingRollbackError|is not queryable|connection is in closed state`)

	// A new process could not connect either.
	unreachableError = regexp.MustCompile(`(?i)connection ?refused|connect(ion)? ?(call failed|failed|timeout|error)|(could not|cannot|can't|unable to) (connect|reach)|` +
		`getaddrinfo|gaierror|\b(ECONNREFUSED|EHOSTUNREACH|ENETUNREACH|ETIMEDOUT)\b`)
)

// errorHistory is what one process has seen of one error.
type errorHistory struct {
	messages  map[uint64]bool
	inherited int  // how many of them had failed before they got this error here
	passed    bool // a run of it has ended without a restart

	newInRow          int // first attempts since the last success
	firstNew, lastNew time.Time
}

// restartEvidence decides whether the answers for one queue justify a restart.
type restartEvidence struct {
	answers    processAnswers
	succeeded  bool
	brokenPool bool                     // by its last failure
	histories  map[string]*errorHistory // by fingerprint
	firstError *errorHistory
}

// reasonBefore returns why c needs a new process, or "".
func (e *restartEvidence) reasonBefore(c *call) string {
	if e.brokenPool && e.answers.mayBeBrokenFor(c) {
		return "its pool of processes or threads is broken"
	}
	return ""
}

// add records an answer. It returns why the program needs a restart, or "".
func (e *restartEvidence) add(c *call, resp *workerResponse, now time.Time) string {
	if resp.verdict() == done {
		e.succeeded = true
		e.endRun()
	}
	e.answers.add(c, resp)
	if !resp.mayBlameProcess() {
		return ""
	}
	e.brokenPool = resp.Exception.anyInChain(func(x *workerException) bool { return brokenPoolError.MatchString(x.Type) })
	h := e.historyOf(errortext.Fingerprint(resp.failure(retry)))
	h.add(c, now)
	likely := e.restartIsLikelyToCure(h) && h.newInRow >= restartFailures && now.Sub(h.firstNew) >= restartAfter
	overdue := h.newInRow >= maxFailuresInRow && h.lastNew.Sub(h.firstNew) >= unlikelyRestartAfter
	if e.answers.mayBeBrokenFor(c) && (likely || overdue) {
		return fmt.Sprintf("%d messages in a row have failed with the same error", h.newInRow)
	}
	return ""
}

// restartIsLikelyToCure is false in the process that follows a useless restart: it fails from its first message on, or on
// the messages that the last one has left.
func (e *restartEvidence) restartIsLikelyToCure(h *errorHistory) bool {
	brokenByFirstMessage := len(e.firstError.messages) == 1
	failedElsewhere := h.inherited >= maxFailuresInRow && !e.answers.curedRetry
	return (e.succeeded || brokenByFirstMessage) && !failedElsewhere && !h.passed
}

// endRun forgets the failures in a row, because the process was not their cause.
func (e *restartEvidence) endRun() {
	if len(e.answers.failedInRow) == 0 {
		return
	}
	e.answers.failedInRow = nil
	e.brokenPool = false
	for _, h := range e.histories {
		h.passed = h.passed || h.newInRow >= maxFailuresInRow
		h.newInRow = 0
	}
}

func (e *restartEvidence) historyOf(fingerprint string) *errorHistory {
	if h := e.histories[fingerprint]; h != nil {
		return h
	}
	if e.histories == nil || len(e.histories) == maxTrackedErrors {
		e.histories = map[string]*errorHistory{}
	}
	h := &errorHistory{messages: map[uint64]bool{}}
	e.histories[fingerprint] = h
	if e.firstError == nil {
		e.firstError = h
	}
	return h
}

func (h *errorHistory) add(c *call, now time.Time) {
	isNew := c.message.Attempt <= 1 && c.message.Lap == 0
	id := c.identity()
	if h.messages[id] {
		return
	}
	if len(h.messages) < maxTrackedMessages {
		h.messages[id] = true
		if !isNew {
			h.inherited++
		}
	}
	if !isNew {
		return
	}
	if h.newInRow == 0 {
		h.firstNew = now
	}
	h.newInRow++
	h.lastNew = now
}

// mayBlameProcess is false for a failure that names another cause.
func (resp *workerResponse) mayBlameProcess() bool {
	if resp.verdict() != retry || resp.After > 0 || resp.HTTP != nil || unreachableError.MatchString(resp.Error) {
		return false
	}
	return !resp.Exception.anyInChain(func(x *workerException) bool { return unreachableError.MatchString(x.title()) })
}
