package holdfast

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// settle hands the job's fate to the driver.
func (j *job) settle() {
	j.endOutageWait()
	j.applyBrake()
	j.applySecretRule()
	j.endRecordedRun()
	if j.retryInPlace() {
		return
	}
	set, now := broker.Settlement{Fate: j.decision.fate}, time.Now()
	switch set.Fate {
	case broker.FateDone:
		set.Reply = j.replyToSend()
	case broker.FateDelay:
		if j.input.oversize {
			j.settleStart = now
			j.settleFallback(errNoRoomForCopy)
			return
		}
		set.Delay = j.decision.wait
		set.Capture = newCapture(j, now)
	case broker.FateHold, broker.FatePark:
		set.Capture = newCapture(j, now)
		if j.decision.isTurn {
			set.Delay = j.decision.wait
		}
	case broker.FateRelease:
		if j.decision.stamped {
			set.Capture = newCapture(j, now)
		}
	}
	if j.isTrackedRequeue() {
		j.session.consumer.requeues.begin()
	}
	if (set.Capture != nil || set.Reply != nil) && j.copyStart.IsZero() {
		j.beginCopyWait(now)
		j.session.bypassStuckCopies()
	}
	j.settleStart = now
	j.delivery.Settle(set, j.onSettled)
}

// onSettled receives the outcome, on a goroutine of the driver.
func (j *job) onSettled(err error) {
	s := j.session
	if j.isTrackedRequeue() {
		s.consumer.requeues.end()
	}
	switch {
	case err == nil:
		s.consumer.timeouts.recordSettled(j.took)
		j.reportReplayOutcome() // first, because the session may end once nothing is in flight
		j.recordFate(j.decision.fate)
		j.emitFate()
	case errors.Is(err, broker.ErrRefused), errors.Is(err, broker.ErrUnrouted):
		j.emitUnsettled(err, true)
		j.retrySettle(err)
	case errors.Is(err, broker.ErrUnsupported):
		j.emitUnsettled(err, true)
		j.settleFallback(err)
	default:
		// Unknown, closed, or settled before: the delivery is the broker's.
		j.recordFate(broker.FateRelease)
		j.emitUnsettled(err, false)
	}
}

// recordFate updates the counters. After that, the message is no longer in flight.
func (j *job) recordFate(fate broker.Fate) {
	j.endCopyWait()
	j.session.consumer.counts.addSettled(fate)
	j.endTurn(fate)
}

func (j *job) beginCopyWait(now time.Time) {
	if j.copyStart.IsZero() {
		j.copyStart = now
		j.session.consumer.copies.begin(len(j.delivery.Message().Body))
	}
}

func (j *job) endCopyWait() {
	c := j.session.consumer
	if !j.copyStart.IsZero() {
		c.copies.end(len(j.delivery.Message().Body), time.Since(j.copyStart))
	}
	if j.refusals > 0 {
		c.copies.removeRefused()
	}
}

// settleWithoutHandler settles a delivery that the handler does not see.
func (j *job) settleWithoutHandler() {
	switch j.decision.reason {
	case ReasonCrashLoop:
		j.cause = crashLoopCause(j.input)
	case ReasonMalformed:
		j.cause = j.driverFacts.Unreadable
	}
	j.settle()
}

// requeue returns a message to its queue, if possible without counting a delivery.
func (j *job) requeue() {
	j.decision = decideRequeue(j.input)
	j.settle()
}

func crashLoopCause(f decisionInput) error {
	if f.brokerCounts && f.crashes == 0 {
		return fmt.Errorf("this would be attempt %d, more than the policy has: deliveries ended without a settlement; this broker counts deploys too, or the message may be crashing the process", f.attempt)
	}
	return fmt.Errorf("%d deliveries ended without a settlement: the message may be crashing the process", f.crashes)
}

func (j *job) replyToSend() *Reply {
	if j.reply == nil {
		return nil
	}
	if j.delivery.Message().ReplyTo == "" {
		j.session.consumer.emit(Event{Kind: EventReplyLost, MessageID: j.delivery.Message().ID, Text: "the request names no reply address"})
		return nil
	}
	return j.reply
}

// settleFallback deals with a settlement that can never be made.
func (j *job) settleFallback(err error) {
	if j.retryUncopied() {
		return
	}
	before := j.decision
	j.decision = before.fallback(j.input, j.cause != nil)
	if j.decision == before {
		j.retrySettle(err)
		return
	}
	if j.cause == nil && j.decision.fate == broker.FatePark {
		j.cause = err
	}
	j.session.consumer.wg.Go(j.settle) // we are on the driver's goroutine
}

// retrySettle retries a settlement that the broker refused, for as long as the session lasts. The delivery is kept
// meanwhile.
//
// Ending the session instead would count a crash for every innocent neighbour
// on brokers that count connection ends, once for each try.
func (j *job) retrySettle(err error) {
	s := j.session
	delay := wait.Backoff(j.refusals, time.Second, maxBackoff)
	delay += rand.N(delay / 4)
	j.refusals++
	s.consumer.copies.addRefused(j.refusals == 1, err)
	s.bypassStuckCopies()
	s.consumer.wg.Go(func() {
		refused := time.Now()
		select {
		case <-s.driver.Done():
			j.abandon(err)
			return
		case <-s.consumer.handlerCtx.Done():
			j.abandon(err)
			return
		case <-time.After(delay):
		}
		if errors.Is(err, broker.ErrUnrouted) {
			s.consumer.redeclareTopology(refused)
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

// fateKeepsCopy marks the fates that leave a copy, which a person may search for.
var fateKeepsCopy = [len(fateEvents)]bool{broker.FateDelay: true, broker.FateHold: true, broker.FatePark: true}

func (j *job) emitFate() {
	if !j.session.consumer.wantsEvent(fateEvents[j.decision.fate]) && j.span == nil {
		return
	}
	ev := j.newEvent(fateEvents[j.decision.fate], j.decision.wait, j.cause)
	if j.decision.isTurn {
		ev.Wait = max(ev.Wait, j.retryAfter) // the whole turn
		ev.Text = "a later turn, which costs no attempt"
	}
	ev.Settling = ev.Time.Sub(j.settleStart)
	if fateKeepsCopy[j.decision.fate] && j.cause != nil {
		ev.Fingerprint = fingerprintOf(j.cause)
		j.session.consumer.serve.countFailure(&ev)
	}
	if ev.Kind == EventDiscarded && ev.Reason != "" {
		ev.Text = "the message matches the sensitive keys, so it was not parked"
	}
	j.session.consumer.emit(ev)
	j.endSpan(ev)
}

// maxWatched bounds the name of a watched copy: a producer may have chosen it, and each outcome report repeats it.
const maxWatched = 1 << 10

// reportReplayOutcome reports what became of a replayed message, if its replayer waits for that or has asked for a receipt.
func (j *job) reportReplayOutcome() {
	if j.decision.fate == broker.FateRelease {
		return
	}
	headers := j.delivery.Message().Headers
	if watched, _ := headers[broker.HeaderWatched].(string); watched != "" && len(watched) <= maxWatched {
		if teller, can := j.session.driver.(broker.Teller); can {
			replay, _ := headers[broker.HeaderReplayID].(string)
			teller.Tell(replay, j.replayOutcome(watched))
		}
	}
	if receiptQueue, replay, wanted := broker.WantsReceipt(headers); wanted {
		if receipter, can := j.session.driver.(broker.Receipter); can {
			receipter.Receipt(receiptQueue, j.replayOutcome(replay))
		}
	}
}

// replayOutcome is the fate of the copy with this name.
func (j *job) replayOutcome(name string) broker.News {
	news := broker.News{
		Copy: name, Queue: j.session.consumer.cfg.Queue, Fate: j.decision.fate.String(), Reason: j.decision.reason,
		Attempt: j.input.attempt, Host: hostname(), Release: broker.CutText(j.session.consumer.cfg.Release, maxTypeOrRelease),
	}
	if j.cause != nil {
		text, _ := errorTexts(j.redactError(j.cause))
		news.Error, _ = cutText(text, maxErrorText)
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

func (j *job) emit(kind EventKind, wait time.Duration, err error) {
	j.session.consumer.emit(j.newEvent(kind, wait, err))
}

func (j *job) newEvent(kind EventKind, wait time.Duration, err error) Event {
	m := j.delivery.Message()
	if kind != EventUnsettled && kind != EventSlowHandler { // these errors are not the handler's
		err = j.redactError(err)
	}
	return Event{
		Kind: kind, Time: time.Now(), Queue: j.session.consumer.cfg.Queue, MessageID: m.ID, CaptureID: j.captureID, Origin: m.Origin,
		Attempt: j.input.attempt, Try: j.input.try, Lap: j.decision.lap, Crashes: j.input.crashes,
		Reason: j.decision.reason, Wait: wait, Duration: j.took, Err: err,
	}
}
