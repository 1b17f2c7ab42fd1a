package engine

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// For a retry, a hold or a park, the driver usually publishes a copy, and acknowledges the original once the broker has
// confirmed that copy. This file builds the copy's failure headers, hands the outcome to the driver, and deals with the
// answer. j.strict is nil without StrictOrder, and its methods then do nothing.

// settle hands the job's outcome, j.decision, to the driver. It is called again if the broker refuses the settlement.
func (j *job) settle() {
	j.setWaiting(false)       // it no longer waits for an outage to end
	j.applyBrake()            // may change j.decision: the brake pauses the consumer when most messages fail
	j.applySecretRule()       // may turn a park into a discard, if the message matches SensitiveKeys
	j.strict.endRecordedRun() // StrictOrder has noted the run as a possible crash, and it was none
	j.endInboxUse(true)       // of a handler that was left behind
	needsCopy := j.carryRecordNote()
	if j.retryInPlace() { // with StrictOrder, a retry waits in the consumer
		return
	}
	if j.decision.Kept { // the retry waits in the consumer, unacknowledged: see kept.go
		j.settleStart = time.Now()
		j.keep(j.settleStart) // schedules the next attempt
		return
	}
	if j.waitInPlace() { // so does one that the rest of its key must not pass: see place.go
		return
	}
	settlement := broker.Settlement{
		Fate: j.decision.Fate, InPlace: j.driverFacts.KeepsPlace, MayRunEarly: j.mayRunEarly(), FailedAlone: j.decision.FailedAlone,
	}
	now := time.Now()
	switch settlement.Fate {
	case broker.FateDone:
		settlement.Reply = j.replyToSend()
	case broker.FateDelay:
		if j.facts.Oversize { // its headers leave no room for ours
			j.settleStart = now
			j.settleFallback(errNoRoomForCopy)
			return
		}
		settlement.Delay = j.decision.Wait
		settlement.Capture = newCapture(j, now)
		settlement.NeedsCopy = needsCopy
	case broker.FateHold, broker.FatePark:
		settlement.Capture = newCapture(j, now)
		if j.decision.Timed { // it lasts for its own time, instead of Policy.Hold
			settlement.Delay = j.decision.Wait
		}
	case broker.FateRelease:
		if j.decision.Stamped { // it goes back as a copy, whose headers keep its counts
			settlement.Capture = newCapture(j, now)
		}
	}
	if j.isTrackedRequeue() {
		j.session.consumer.requeues.Begin()
	}
	publishes := settlement.Capture != nil || settlement.Reply != nil
	if publishes && j.copyStart.IsZero() { // after a refusal, the wait has already begun
		j.beginCopyWait(now)
		j.session.bypassStuckCopies() // renews the prefetch if messages that wait for their copies fill much of it
	}
	j.settleStart = now
	j.sendSettlement(settlement)
}

// onSettled receives the result of a settlement, on a goroutine of the driver. It must not block.
func (j *job) onSettled(err error) {
	s := j.session
	if j.isTrackedRequeue() {
		s.consumer.requeues.End()
	}
	switch {
	case err == nil:
		s.consumer.timeouts.recordSettled(j.facts.Took) // the broker's own timeout allows a call this long
		j.reportReplayOutcome()                         // before recordFate, after which the session may end
		j.reportParked()
		j.wakeHeldAfterSuccess()
		j.recordFate(j.decision.Fate)
		j.emitFate()
		j.warnIfPassed()
	case errors.Is(err, broker.ErrRefused), errors.Is(err, broker.ErrUnrouted):
		// The broker has rejected the copy for now, or has no queue for it. Both may be temporary.
		j.emitUnsettled(err, true)
		j.retrySettle(err)
	case errors.Is(err, broker.ErrUnsupported): // the broker can never accept it
		j.emitUnsettled(err, true)
		j.settleFallback(err)
	default:
		// The result is unknown, the session has ended, or the delivery was settled before. The consumer can do no more,
		// and counts it as released, since the broker delivers it again if it is still unacknowledged.
		j.recordFate(broker.FateRelease)
		j.emitUnsettled(err, false)
	}
}

// recordFate updates the counters. After that, the message is no longer in flight.
func (j *job) recordFate(fate broker.Fate) {
	j.endCopyWait()
	j.session.consumer.counts.addSettled(fate)
	j.strict.releaseKey(fate) // with StrictOrder, the next message of its key may normally run now
	j.releasePlace()
}

// beginCopyWait records that the message stays unacknowledged until the broker confirms its copy.
func (j *job) beginCopyWait(now time.Time) {
	if j.copyStart.IsZero() {
		j.copyStart = now
		j.session.consumer.copies.Begin(len(j.delivery.Message().Body))
	}
}

// endCopyWait takes the message out of the counts of those that wait for a copy, and of those that were refused.
func (j *job) endCopyWait() {
	c := j.session.consumer
	if !j.copyStart.IsZero() {
		c.copies.End(len(j.delivery.Message().Body), time.Since(j.copyStart))
	}
	if j.refusals > 0 {
		c.copies.RemoveRefused()
	}
}

// settleWithoutHandler settles a delivery that the handler does not see. If it is parked, the error for its headers
// must come from here.
func (j *job) settleWithoutHandler() {
	switch j.decision.Reason {
	case broker.ReasonCrashLoop:
		j.err = crashLoopCause(&j.facts)
	case broker.ReasonMalformed:
		j.err = j.driverFacts.Unreadable
	case broker.ReasonLapsExhausted:
		j.err = j.driverFacts.MustPark
	}
	j.awaitRoomToPark()
	j.settle()
}

// requeue returns a message to its queue, if possible without counting a delivery.
func (j *job) requeue() {
	j.decision = decide.Requeue(&j.facts)
	// Requeue may replace the message by a copy, whose delivery count starts again. But on a broker that counts only
	// deliveries, that count is the only evidence of crashes (Unsettled). If it shows any, RequeueCounted keeps it, up
	// to the broker's delivery limit.
	if j.facts.Unsettled(j.session.policy) > 0 {
		j.decision = decide.RequeueCounted(&j.facts)
	}
	j.settle()
}

// crashLoopCause is the error in the headers of a message that is parked for its crashes, since no handler has returned
// one.
func crashLoopCause(f *decide.Facts) error {
	if f.BrokerCounts && f.Crashes == 0 { // the broker counts retries and crashes alike as attempts, as SQS does
		return fmt.Errorf("this would be attempt %d, more than the policy has: deliveries ended without a settlement; this broker counts deploys too, or the message may be crashing the process", f.Attempt)
	}
	return fmt.Errorf("%d deliveries ended without a settlement: the message may be crashing the process", f.Crashes)
}

func (j *job) replyToSend() *broker.Reply {
	if j.reply == nil {
		return nil
	}
	if j.delivery.Message().ReplyTo == "" {
		j.session.consumer.emit(Event{Kind: EventReplyLost, MessageID: j.delivery.Message().ID, Text: "the request names no reply address"})
		return nil
	}
	return j.reply
}

// settleFallback deals with a settlement that the broker can never accept, such as a copy that is too large. The
// message waits in the consumer if it may, and otherwise gets another outcome. If there is no other, the same one is
// tried again.
func (j *job) settleFallback(err error) {
	if j.retryUncopied() {
		return
	}
	before := j.decision
	handlerFailed := j.err != nil
	j.decision = before.Fallback(&j.facts, handlerFailed)
	if j.decision == before {
		j.retrySettle(err)
		return
	}
	if !handlerFailed && j.decision.Fate == broker.FatePark {
		j.err = err // the parked copy's headers should say why it is there
	}
	j.session.consumer.wg.Go(j.settle) // settle may block, which onSettled must not
}

const maxSettleBackoff = 30 * time.Second

// retrySettle retries a settlement that the broker has refused, for as long as the session lasts. The delivery stays
// unacknowledged meanwhile.
//
// Ending the session instead would, on some brokers, count a crash against every other unacknowledged message, once for
// each try.
func (j *job) retrySettle(err error) {
	s := j.session
	delay := wait.Backoff(j.refusals, time.Second, maxSettleBackoff)
	delay += rand.N(delay / 4) // jitter
	j.refusals++
	isFirstRefusal := j.refusals == 1
	s.consumer.copies.AddRefused(isFirstRefusal, err)
	s.bypassStuckCopies()
	s.consumer.wg.Go(func() {
		refused := time.Now()
		select {
		case <-s.driver.Done():
			j.abandon(err)
			return
		case <-s.consumer.handlerCtx.Done(): // the grace period of a stop is over
			j.abandon(err)
			return
		case <-time.After(delay):
		}
		if errors.Is(err, broker.ErrUnrouted) { // the queue for the copy is gone
			s.consumer.redeclareTopology(refused) // unless another job has done so since that time
		}
		j.settle()
	})
}

// abandon leaves the message to the end of the session, which gives it back.
func (j *job) abandon(err error) {
	j.recordFate(broker.FateRelease)
	j.endSpan(j.newEvent(EventReleased, 0, err))
}

var fateEvents = [...]EventKind{
	broker.FateDone: EventDone, broker.FateDelay: EventDelayed, broker.FateHold: EventHeld,
	broker.FatePark: EventParked, broker.FateDiscard: EventDiscarded, broker.FateRelease: EventReleased,
}

// fateLeavesCopy is true for the outcomes that leave a copy in the broker. Their events have the error's fingerprint,
// an id for errors of one kind, by which a person can search for that copy.
var fateLeavesCopy = [len(fateEvents)]bool{broker.FateDelay: true, broker.FateHold: true, broker.FatePark: true}

// emitFate reports the outcome as an event, and ends the attempt's span with it.
func (j *job) emitFate() {
	if j.wasHeldHere && j.facts.Try > 0 { // only an outcome shows that an early run has ended the hold
		j.session.consumer.emit(Event{Kind: EventHoldEnded, CaptureID: j.driverFacts.Capture.ID})
	}
	if !j.session.consumer.hooks.Wants(fateEvents[j.decision.Fate]) && j.span == (attemptSpan{}) {
		return // neither an observer nor a tracer would see it
	}
	ev := j.newEvent(fateEvents[j.decision.Fate], j.decision.Wait, j.err)
	// A long wait is split, and Wait is only its first part. Report all of it when the handler has failed, and where the
	// driver waits for all of it at once, since its broker can delay a copy for any time.
	if j.err != nil || j.facts.Schedules {
		ev.Wait = j.decision.WholeWait()
	}
	if j.decision.IsTurn {
		ev.Text = "it runs again later, which costs no attempt"
	}
	if j.decision.HeldForService() {
		ev.Text = "its last attempt has failed, but the service may be at fault: it is held, and comes back by itself"
	}
	if passed := j.passedText(); passed != "" {
		ev.Text = passed
	}
	ev.Settling = ev.Time.Sub(j.settleStart)
	if fateLeavesCopy[j.decision.Fate] && j.err != nil {
		ev.Fingerprint = errortext.Fingerprint(j.err)
		j.session.consumer.serve.countFailure(&ev) // for the next report to the web console's server
	}
	if ev.Kind == EventDiscarded && ev.Reason != "" { // a reason for parking: applySecretRule has made it a discard
		ev.Text = "the message matches the sensitive keys, so it was not parked"
	}
	j.session.consumer.emit(ev)
	j.endSpan(ev)
}

// reportReplayOutcome reports what became of a replayed message: one that was parked, and then sent to its queue again.
func (j *job) reportReplayOutcome() {
	if j.decision.Fate != broker.FateRelease { // otherwise it has no outcome yet, and comes again
		optional.ReportReplayOutcome(j.session.driver, j.delivery.Message().Headers, j.replayOutcome)
	}
}

// replayOutcome describes the outcome. name is what the receiver knows this copy by.
func (j *job) replayOutcome(name string) broker.News {
	news := broker.News{
		Copy: name, Queue: j.session.consumer.cfg.Queue, Fate: j.decision.Fate.String(), Reason: j.decision.Reason,
		Attempt: j.facts.Attempt, Host: hostname(), Release: broker.CutText(j.session.consumer.cfg.Release, maxTypeOrRelease),
	}
	if j.err != nil {
		text, _ := errortext.Of(j.redactError(j.err))
		news.Error, _ = errortext.Cut(text, errortext.MaxText)
	}
	return news
}

// emitUnsettled reports a failed settlement. again says whether it will be retried.
func (j *job) emitUnsettled(err error, again bool) {
	ev := j.newEvent(EventUnsettled, 0, err)
	j.session.consumer.emit(ev)
	if !again {
		j.endSpan(ev)
	}
}

func (j *job) newEvent(kind EventKind, wait time.Duration, err error) Event {
	m := j.delivery.Message()
	// A handler's error may quote the body of a secret message. The errors of these two kinds are not the handler's.
	if kind != EventUnsettled && kind != EventSlowHandler {
		err = j.redactError(err)
	}
	var credentials errortext.Credentials // from the message's headers, to be masked wherever err is shown
	if err != nil {
		credentials = errortext.CredentialsOf(m.Headers)
	}
	return Event{
		Kind: kind, Time: time.Now(), Queue: j.session.consumer.cfg.Queue, MessageID: m.ID, CaptureID: j.captureID, Origin: m.Origin,
		Attempt: j.facts.Attempt, Try: j.facts.Try, Lap: j.decision.Lap, Crashes: j.facts.Crashes,
		Reason: j.decision.Reason, Wait: wait, Duration: j.facts.Took, Err: err, Credentials: credentials,
	}
}

// isTrackedRequeue reports whether the next handler must wait for this settlement. Until a release is through, the
// message is unacknowledged, so a crash of that handler would count against it too: see [dispatcher.awaitRequeues]. The
// wait applies to a release that publishes a copy (Stamped), and to any release on a broker that counts deliveries as
// attempts.
func (j *job) isTrackedRequeue() bool {
	return j.decision.Fate == broker.FateRelease && (j.decision.Stamped || j.facts.BrokerCounts)
}

// maxFirstError is smaller, because every later copy has to carry the first error.
const maxFirstError = 512

// maxTypeOrRelease is where the type of an error and a release are cut, in bytes.
const maxTypeOrRelease = 128

// hostname is looked up once; it does not change under a running process.
var hostname = sync.OnceValue(func() string {
	h, _ := os.Hostname()
	return h
})

// newCapture builds the failure headers for a copy of j's message. It starts from the headers of the previous failure,
// if there was one, and never overwrites the origin and the time of the first. It also sets j.captureID.
func newCapture(j *job, now time.Time) *broker.Capture {
	m, d := j.delivery.Message(), j.decision
	c := broker.Capture{FirstFailedAt: now, FailedAt: now, Origin: m.Origin, Token: m.ID}
	if earlier := j.driverFacts.Capture; earlier != nil {
		c = *earlier
	} else {
		c.ID = j.captureID // a halfDoneError has named it already
		if c.ID == "" {
			c.ID = broker.CaptureID(m)
		}
	}
	if j.facts.Try > 0 { // otherwise no handler has run, and the note stays as it came
		c.Recorded = j.note.number
		c.Unpublished = j.note.number > 0 && j.note.unpublished
	}
	if c.Trace == "" {
		c.Trace = j.span.traceParent()
	}
	c.Attempt = d.Attempt
	c.Lap = d.Lap
	c.Crashes = d.Crashes
	c.Reason = ""
	c.Host = hostname()
	c.Release = broker.CutText(j.session.consumer.cfg.Release, maxTypeOrRelease)
	if j.err != nil {
		j.describeFailure(&c, now)
	}
	if j.facts.Secret {
		sensitive.Mark(&c, j.fingerprint()) // hides the errors, which may quote the body
	}
	rest := d.Rest                                        // what is left of a long wait after this copy's delay
	if d.Fate == broker.FateRelease && j.facts.Try == 0 { // no handler has run, so the rest of its delay still applies
		rest = j.facts.RemainingDelay
	}
	c.Wait = min(rest, decide.MaxWait)
	c.NotBefore = time.Time{} // only a duration is sure to shrink with each round
	if rest > c.Wait {        // released versions refuse headers with a longer Wait
		c.NotBefore = now.Add(d.Wait + rest)
	}
	c.Brake = ""
	if d.IsTurn || d.Timed { // it is postponed, because the service is busy or otherwise at fault
		c.RefusedSince = j.facts.TurnsBegan(now)
	}
	if d.Fate == broker.FatePark {
		c.Reason = d.Reason
		c.RefusedSince = time.Time{}
		c.Exhausted = false
		c.Brake = j.brakeHeader()
	}
	j.captureID = c.ID
	return &c
}

// describeFailure writes j's error into its failure headers.
func (j *job) describeFailure(c *broker.Capture, now time.Time) {
	d := j.decision
	text, cause := errortext.Of(j.err)
	// A message that meets an outage again within a minute of FailedAt spends no second hold. So a release that
	// spends none must keep FailedAt, or it would extend that minute.
	if d.Fate != broker.FateRelease || d.Lap != j.facts.Lap {
		c.FailedAt = now
	}
	c.Error, c.ErrorSHA256 = errortext.Cut(text, errortext.MaxText)
	c.Cause, _ = errortext.Cut(cause, errortext.MaxText)
	c.Type = broker.CutText(errortext.TypeName(j.err), maxTypeOrRelease)
	// With a single attempt, the counts cannot show that a message is held after its last one, so a header says it.
	c.Exhausted = d.Exhausted && d.Attempt == 1
	c.Failures = min(c.Failures, math.MaxInt32-1) + 1 // a reader accepts no higher count
	if c.FirstError == "" {
		c.FirstError, _ = errortext.Cut(fingerprint.CauseWithin(text, maxFirstError), maxFirstError)
	}
}
