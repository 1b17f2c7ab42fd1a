package engine

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// A handler can commit its record in the inbox, and then fail. Its retry finds a duplicate, skips the rest of the work,
// and returns without an error. To call that "done" would lose the rest in silence.
//
// So a failed call that may have committed a record leaves a note in the failure headers (Capture.Recorded), and is
// retried as usual. If it had rolled back, the retry is told "new", and all is well. But if a call with the note finds
// only duplicates, the message is parked as possibly half done. The note survives a replay, which therefore ends in the
// same way. The exception is a call that has failed to publish: if its retry publishes, that has done what was missing.
//
// Only a person can know whether the committed part may repeat. They say so by setting the header
// [broker.HeaderRunAgain] to the note's number, and the inbox then calls the message new. That header stays on the
// message. So a call that records again notes the next number, and each permission is good for one commit.
//
// The retry still ends as done if the note is never written or kept:
//   - the process dies between the commit and the failure;
//   - a call in Python or Node never ends, and its package had seen no commit when the call was cancelled;
//   - the message waits for its retry without a copy, and another process gets it;
//   - a batch commits one transaction for several messages and then fails as a whole;
//   - the service calls SQL's once itself, and is no worker that reports it.
//
// A message is parked without need if the answer to its commit was lost, or if its rollback was not seen and a true
// duplicate has then done the work elsewhere.

// recordNote is what a job knows about the inbox's records of its message.
type recordNote struct {
	number      int               // Capture.Recorded; 0 if no failed call may have committed a record
	unpublished bool              // Capture.Unpublished
	failure     string            // the error of the call that has left the note, if the failure headers may lack it
	call        *handlercall.Memo // has the facts of the running call; nil once they are read

	wantedCopy bool // carryRecordNote has turned a release into a copy; if it is a release again, that has failed
}

// loadRecordNote reads the note of an earlier delivery. Call it before the first try.
func (j *job) loadRecordNote() {
	m := j.delivery.Message()
	j.note = recordNote{number: j.deliveredNote()}
	j.note.unpublished = j.note.number > 0 && j.driverFacts.Capture.Unpublished
	if !m.Redelivered { // which it is if it has failure headers
		return
	}
	if known := j.session.consumer.notes.get(m); known.staysHere {
		j.note.number = max(j.note.number, known.number)
		j.note.failure = known.failure
		j.note.unpublished = known.unpublished
	}
	if j.driverFacts.Redelivered && j.mayRunAgain() { // an earlier delivery may have used the permission
		j.note.number++
	}
}

// deliveredNote returns the note in the delivery's failure headers.
func (j *job) deliveredNote() int {
	if j.driverFacts.Capture == nil {
		return 0
	}
	return j.driverFacts.Capture.Recorded
}

// runAgainNumber returns the number in the message's [broker.HeaderRunAgain], or 0.
func runAgainNumber(m *broker.Message) int {
	value := m.Headers[broker.HeaderRunAgain]
	if bytes, ok := value.([]byte); ok {
		value = string(bytes)
	}
	n, err := strconv.Atoi(fmt.Sprint(value))
	if err != nil || n < 0 || n >= math.MaxInt32 { // the next number must fit into a header
		return 0
	}
	return n
}

func (j *job) mayRunAgain() bool {
	return j.note.number > 0 && j.note.number == runAgainNumber(j.delivery.Message())
}

// endInboxUse updates the note after a call that has ended with j.err, or was left behind (failed). It replaces the
// success of a call that has committed no record, or has skipped its message because of a failed call's record. It does
// nothing if no call is open.
func (j *job) endInboxUse(failed bool) {
	use, record := j.note.call.InboxUse(), j.note.call.RecordName()
	j.note.call = nil
	if use&^(handlercall.Published|handlercall.PublishFailed) == 0 {
		return
	}
	if err := use.Uncommitted(); err != nil && !failed {
		j.err, j.reply, failed = err, nil, true
	}
	if use.Has(handlercall.RecordedEarlier) || (failed && use.MayBeCommitted()) {
		j.leaveRecordNote(use, record)
	}
	j.judgeRecordNote(use, record, failed)
}

func (j *job) leaveRecordNote(use handlercall.InboxUse, record string) {
	m := j.delivery.Message()
	j.note.number = runAgainNumber(m) + 1
	j.note.unpublished = use.Has(handlercall.PublishFailed)
	j.session.consumer.notes.suspect(m, record, j.note.number)
	if j.err != nil {
		text, _ := errortext.Of(j.err)
		j.note.failure, _ = errortext.Cut(text, errortext.MaxText)
	}
}

// judgeRecordNote compares the note with what the call has found.
func (j *job) judgeRecordNote(use handlercall.InboxUse, record string, failed bool) {
	c, m := j.session.consumer, j.delivery.Message()
	isNew := use.MayBeCommitted() || use.Has(handlercall.RolledBack|handlercall.SetAside)
	foundRecord := use.Has(handlercall.Duplicate)
	foundNone := isNew && !foundRecord
	wasSkipped := foundRecord && !isNew && !failed
	hasCaughtUp := j.note.unpublished && use.Has(handlercall.Published)
	switch {
	case foundNone && !failed:
		c.notes.disprove(m, record)
	case foundNone && !use.MayBeCommitted() && !use.Has(handlercall.RunAgain):
		j.note.number = 0 // no earlier call has left a record, and neither has this one
	case !wasSkipped, j.note.number == 0, hasCaughtUp:
	case c.cfg.Answer != nil: // a caller waits
	case !c.notes.isDisproved(m, record):
		j.err = j.newHalfDoneError()
	}
}

// carryRecordNote adapts j.decision if the message would come back without a note that it has just got. It reports
// whether a retry needs a copy although the broker counts the attempts. A message whose position matters gets no copy:
// it waits in the consumer if it can, and otherwise only this process remembers the note.
func (j *job) carryRecordNote() (needsCopy bool) {
	d, f := &j.decision, &j.facts
	if j.note.number == 0 || !comesBack(d.Fate) {
		return false
	}
	isCarried := true // most outcomes have a copy anyway
	switch {
	case j.strict != nil, d.Kept, f.Oversize: // it waits in the consumer, or there is no room for the note
		isCarried = false
	case d.Fate == broker.FateDelay && f.BrokerCounts:
		isCarried, needsCopy = j.carryThroughRedelivery()
	case d.Fate == broker.FateRelease && !d.Stamped:
		isCarried = j.carryThroughRelease()
	}
	if !isCarried {
		j.session.consumer.notes.put(j.delivery.Message(), knownNote{
			number: j.note.number, failure: j.note.failure, unpublished: j.note.unpublished, staysHere: true,
		})
	}
	return needsCopy
}

// carryThroughRedelivery deals with a retry on a broker that counts the attempts, and so normally makes no copy.
func (j *job) carryThroughRedelivery() (isCarried, needsCopy bool) {
	d, f := &j.decision, &j.facts
	if f.InGroup {
		d.Kept = j.keepable != nil && d.WholeWait() <= f.KeepableFor
		return false, false
	}
	wasKept := j.kept != nil // then the broker's message may lack what deliveredNote has
	isMissing := wasKept || j.note.number != j.deliveredNote()
	return f.CanHold, f.CanHold && isMissing // the copy waits in the hold queue
}

// carryThroughRelease turns a plain release into a copy, if that is needed and possible.
func (j *job) carryThroughRelease() bool {
	if j.note.number == j.deliveredNote() || j.facts.Ordered || !j.facts.CanStamp || j.note.wantedCopy {
		return false
	}
	j.decision.Stamped = true
	j.note.wantedCopy = true
	return true
}

// beginInboxUse prepares the memo of a call of the BatchHandler. A message that may run again is alone in its batch.
func beginInboxUse(batch *handlercall.Memo, calls []*batchCall) {
	for _, c := range calls {
		own := handlercall.MemoOf(c.ctx)
		own.BeginRun()
		batch.AddInboxUse(own.InboxUse() & handlercall.RunAgain)
	}
}

// shareInboxUse gives the facts about a call of the BatchHandler to the messages that they may concern. Nothing says
// whose a record is, so in a larger batch those are the ones that the handler or inbox.Batch has listed as failed.
// After an error of the whole batch, a record may be that of a message which is complete, in a transaction of its own.
func shareInboxUse(batch *handlercall.Memo, calls []*batchCall, result batching.Result) {
	for i, c := range calls {
		if len(calls) == 1 || ((result.Err == nil || result.RolledBack) && result.Failed[i] != nil) {
			handlercall.MemoOf(c.ctx).AddInboxUse(batch.InboxUse())
		}
	}
	if len(calls) == 1 {
		handlercall.MemoOf(calls[0].ctx).NameRecord(batch.RecordName())
	}
}

// halfDoneError parks a message, and tells a person how to go on. It wraps the failure that followed the commit.
type halfDoneError struct {
	queue, id string
	number    int
	failure   error
}

func (j *job) newHalfDoneError() error {
	failure := j.note.failure
	if earlier := j.driverFacts.Capture; earlier != nil {
		j.captureID = earlier.ID
		if earlier.Type == broker.HalfDoneType { // it was parked like this before, and replayed
			failure = cmp.Or(failure, earlier.Cause)
		} else {
			failure = cmp.Or(failure, earlier.Error)
		}
	} else {
		j.captureID = broker.CaptureID(j.delivery.Message())
	}
	err := &halfDoneError{queue: j.session.consumer.cfg.Queue, id: j.captureID, number: j.note.number}
	if failure != "" {
		err.failure = errors.New(failure)
	}
	return err
}

func (e *halfDoneError) Error() string {
	header := fmt.Sprintf("%s=%d", broker.HeaderRunAgain, e.number)
	return "the handler failed after its record in the inbox was committed, and its retry was skipped as a duplicate.\n" +
		"If its work is complete, discard the message. A plain replay parks it again.\n" +
		"To run all of it again, which repeats the part that was committed, edit it in the console and set the header " + header + ", or type:\n" +
		"holdfast edit --set-header " + header + " --why 'half done' " + textfmt.ShellOperands(e.queue, e.id)
}

func (e *halfDoneError) Unwrap() error { return e.failure }

func (*halfDoneError) HoldfastVerdict() (kind string, after time.Duration) {
	return decide.VerdictPark, 0
}

func (*halfDoneError) HoldfastReason() string { return string(broker.ReasonHalfDone) }

func (*halfDoneError) HoldfastType() string { return broker.HalfDoneType }

func (*halfDoneError) HoldfastGroup() string { return broker.HalfDoneType }
