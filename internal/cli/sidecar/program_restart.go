package sidecar

// The restart of a program may take a web server down, and the sidecar ends with it, so no budget can count restarts.
// Refused: a short run of equal errors as a reason, because bad messages look the same.

import (
	"regexp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
)

const (
	// restartWithoutFactAfter is how long nothing must work, if no fact shows that a restart can help. Held messages
	// outlast it.
	restartWithoutFactAfter = 30 * time.Minute

	maxTrackedErrors = 100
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

// errorRun counts the new messages that have failed with one error since the last success.
type errorRun struct {
	messages int
	began    time.Time
}

// restartEvidence decides whether the answers for one queue justify a restart.
type restartEvidence struct {
	answers    processAnswers
	brokenPool bool                 // by its last failure
	runs       map[string]*errorRun // by fingerprint

	// startError is the fingerprint of its first answer, until a message succeeds. A new process would begin with it too.
	startError string
}

func (e *restartEvidence) hasBrokenPoolFor(c *call) bool {
	return e.brokenPool && e.answers.mayBeBrokenFor(c)
}

// add records an answer. It reports whether new messages have failed with this error for so long that a restart is worth a try.
func (e *restartEvidence) add(c *call, resp *workerResponse, now time.Time) (overdue bool) {
	if resp.verdict() == done {
		e.startError = ""
		e.endRun()
	}
	e.answers.add(c, resp)
	if !resp.mayBlameProcess() {
		return false
	}
	e.brokenPool = resp.Exception.anyInChain(func(x *workerException) bool { return brokenPoolError.MatchString(x.Type) })
	fingerprint := errortext.Fingerprint(resp.failure(retry))
	if e.answers.count == 1 {
		e.startError = fingerprint
	}
	isNew := c.message.Attempt <= 1 && c.message.Lap == 0 && c.message.Try <= 1
	if !isNew || fingerprint == e.startError {
		return false
	}
	run := e.runOf(fingerprint, now)
	run.messages++
	return run.messages >= maxFailuresInRow && now.Sub(run.began) >= restartWithoutFactAfter
}

// endRun forgets the failures in a row, because the process was not their cause.
func (e *restartEvidence) endRun() {
	e.answers.failedInRow = nil
	e.brokenPool = false
	e.runs = nil
}

func (e *restartEvidence) runOf(fingerprint string, now time.Time) *errorRun {
	if run := e.runs[fingerprint]; run != nil {
		return run
	}
	if e.runs == nil || len(e.runs) == maxTrackedErrors {
		e.runs = map[string]*errorRun{}
	}
	e.runs[fingerprint] = &errorRun{began: now}
	return e.runs[fingerprint]
}

// mayBlameProcess is false for a failure that names another cause.
func (resp *workerResponse) mayBlameProcess() bool {
	if resp.verdict() != retry || resp.After > 0 || resp.HTTP != nil || unreachableError.MatchString(resp.Error) {
		return false
	}
	return !resp.Exception.anyInChain(func(x *workerException) bool { return unreachableError.MatchString(x.title()) })
}
