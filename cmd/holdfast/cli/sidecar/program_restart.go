package sidecar

// This file decides whether a handler's errors justify the restart of a [Program]. That takes more evidence than the
// replacement of a worker, for two reasons. The program may also be a web server, which a restart interrupts. And the
// sidecar cannot count restarts to limit them, because it ends with its program.
//
// A short run of equal errors is not enough, because bad messages look the same. It takes an error that only a new
// process cures, or else a very long run.

import (
	"regexp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
)

const (
	// restartIfFailingFor is how long a run of equal errors must last to justify a restart. While a service fails for
	// all messages, the consumer keeps retrying them, for two hours by default. So the restart comes before the
	// consumer gives up on them.
	restartIfFailingFor = 30 * time.Minute

	// maxTrackedErrors bounds restartEvidence.runs, which starts afresh when it is full.
	maxTrackedErrors = 100
)

var (
	// brokenPoolError matches the errors from which Python's executors never recover.
	brokenPoolError = regexp.MustCompile(`\bBroken(Process|Thread|Interpreter)Pool$`)

	// deadConnectionError matches errors that are about one closed or aborted connection, and not about its server.
	deadConnectionError = regexp.MustCompile(`(?i)connection (is |already )closed|transaction is aborted|PendingRollbackError|is not queryable|connection is in closed state`)

	// unreachableError matches failures to connect. A restart would not help, because a new process could not connect
	// either.
	unreachableError = regexp.MustCompile(`(?i)connection ?refused|connect(ion)? ?(call failed|failed|timeout|error)|(could not|cannot|can't|unable to) (connect|reach)|` +
		`getaddrinfo|gaierror|\b(ECONNREFUSED|EHOSTUNREACH|ENETUNREACH|ETIMEDOUT)\b`)
)

// errorRun counts the messages that have failed on their first call with the same error, since the last success.
type errorRun struct {
	messages int
	began    time.Time
}

// restartEvidence decides whether the answers for one queue justify a restart.
type restartEvidence struct {
	answers    processAnswers
	brokenPool bool                 // the last failure that may blame the process was a brokenPoolError
	runs       map[string]*errorRun // by the error's fingerprint, which is the same for failures with the same cause

	// startError is the fingerprint of the process's first answer if that was a failure, until a message succeeds. This
	// error justifies no restart, because a new process would begin with it too.
	startError string
}

// hasBrokenPoolFor reports whether a pool is broken, and enough messages have failed that c should not be sent.
func (e *restartEvidence) hasBrokenPoolFor(c *call) bool {
	return e.brokenPool && e.answers.mayBeBrokenFor(c)
}

// add records an answer. It reports whether new messages have failed with this error for so long that a restart is
// worth a try.
func (e *restartEvidence) add(c *call, resp *workerResponse, now time.Time) (overdue bool) {
	if resp.verdict() == done {
		e.startError = ""
		e.forgetFailures()
	}
	e.answers.add(c, resp)
	if !resp.mayBlameProcess() {
		return false
	}
	e.brokenPool = resp.Exception.anyInChain(func(x *workerException) bool { return brokenPoolError.MatchString(x.Type) })
	fingerprint := errortext.Fingerprint(resp.failure(retry))
	if isFirstAnswer := e.answers.count == 1; isFirstAnswer {
		e.startError = fingerprint
	}
	isNew := c.message.Attempt <= 1 && c.message.Lap == 0 && c.message.Try <= 1 // the message's very first call
	if !isNew || fingerprint == e.startError {
		return false
	}
	run := e.runOf(fingerprint, now)
	run.messages++
	return run.messages >= suspiciousFailuresInRow && now.Sub(run.began) >= restartIfFailingFor
}

// forgetFailures forgets the failures in a row, when a success or an outage shows that the process was not their cause.
func (e *restartEvidence) forgetFailures() {
	e.answers.failedInRow = nil
	e.brokenPool = false
	e.runs = nil
}

// runOf returns the run of the error with this fingerprint, and begins one if there is none.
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

// mayBlameProcess reports whether the response is a failure that a broken process could have caused. That is a plain
// retry that names no other cause, such as a delay, an HTTP response or a failure to connect.
func (resp *workerResponse) mayBlameProcess() bool {
	isPlainRetry := resp.verdict() == retry && resp.After <= 0 && resp.HTTP == nil
	if !isPlainRetry || unreachableError.MatchString(resp.Error) {
		return false
	}
	return !resp.Exception.anyInChain(func(x *workerException) bool { return unreachableError.MatchString(x.title()) })
}
