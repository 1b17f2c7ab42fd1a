package holdfast

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
)

// settle hands the job's fate to the driver.
func (j *job) settle() {
	j.setWaiting(false)
	j.applyBrake()
	j.applySecretRule()
	j.strict.endRecordedRun()
	if j.retryInPlace() {
		return
	}
	if j.decision.Kept {
		j.keepable.Keep()
		j.settleStart = time.Now()
		j.keep(j.settleStart)
		return
	}
	set, now := broker.Settlement{Fate: j.decision.Fate}, time.Now()
	switch set.Fate {
	case broker.FateDone:
		set.Reply = j.replyToSend()
	case broker.FateDelay:
		if j.facts.Oversize {
			j.settleStart = now
			j.settleFallback(errNoRoomForCopy)
			return
		}
		set.Delay = j.decision.Wait
		set.Capture = newCapture(j, now)
	case broker.FateHold, broker.FatePark:
		set.Capture = newCapture(j, now)
		if j.decision.IsTurn {
			set.Delay = j.decision.Wait
		}
	case broker.FateRelease:
		if j.decision.Stamped {
			set.Capture = newCapture(j, now)
		}
	}
	if j.isTrackedRequeue() {
		j.session.consumer.requeues.Begin()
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
		s.consumer.requeues.End()
	}
	switch {
	case err == nil:
		s.consumer.timeouts.recordSettled(j.facts.Took)
		j.reportReplayOutcome() // first, because the session may end once nothing is in flight
		j.reportParked()
		j.recordFate(j.decision.Fate)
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
	j.strict.endTurn(fate)
}

func (j *job) beginCopyWait(now time.Time) {
	if j.copyStart.IsZero() {
		j.copyStart = now
		j.session.consumer.copies.Begin(len(j.delivery.Message().Body))
	}
}

func (j *job) endCopyWait() {
	c := j.session.consumer
	if !j.copyStart.IsZero() {
		c.copies.End(len(j.delivery.Message().Body), time.Since(j.copyStart))
	}
	if j.refusals > 0 {
		c.copies.RemoveRefused()
	}
}

// settleWithoutHandler settles a delivery that the handler does not see.
func (j *job) settleWithoutHandler() {
	switch j.decision.Reason {
	case ReasonCrashLoop:
		j.err = crashLoopCause(&j.facts)
	case ReasonMalformed:
		j.err = j.driverFacts.Unreadable
	}
	j.settle()
}

// requeue returns a message to its queue, if possible without counting a delivery.
func (j *job) requeue() {
	j.decision = decide.Requeue(&j.facts)
	if j.facts.Unsettled(j.session.policy) > 0 {
		j.decision = decide.RequeueCounted(&j.facts)
	}
	j.settle()
}

func crashLoopCause(f *decide.Facts) error {
	if f.BrokerCounts && f.Crashes == 0 {
		return fmt.Errorf("this would be attempt %d, more than the policy has: deliveries ended without a settlement; this broker counts deploys too, or the message may be crashing the process", f.Attempt)
	}
	return fmt.Errorf("%d deliveries ended without a settlement: the message may be crashing the process", f.Crashes)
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
	j.decision = before.Fallback(&j.facts, j.err != nil)
	if j.decision == before {
		j.retrySettle(err)
		return
	}
	if j.err == nil && j.decision.Fate == broker.FatePark {
		j.err = err
	}
	j.session.consumer.wg.Go(j.settle) // we are on the driver's goroutine
}

const maxSettleBackoff = 30 * time.Second

// retrySettle retries a settlement that the broker refused, for as long as the session lasts. The delivery is kept
// meanwhile.
//
// Ending the session instead would count a crash for every innocent neighbour
// on brokers that count connection ends, once for each try.
func (j *job) retrySettle(err error) {
	s := j.session
	delay := wait.Backoff(j.refusals, time.Second, maxSettleBackoff)
	delay += rand.N(delay / 4)
	j.refusals++
	s.consumer.copies.AddRefused(j.refusals == 1, err)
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
	j.span.end(j.newEvent(EventReleased, 0, err))
}

var fateEvents = [...]EventKind{
	broker.FateDone: EventDone, broker.FateDelay: EventDelayed, broker.FateHold: EventHeld,
	broker.FatePark: EventParked, broker.FateDiscard: EventDiscarded, broker.FateRelease: EventReleased,
}

// fateKeepsCopy marks the fates that leave a copy, which a person may search for.
var fateKeepsCopy = [len(fateEvents)]bool{broker.FateDelay: true, broker.FateHold: true, broker.FatePark: true}

func (j *job) emitFate() {
	if !j.session.consumer.wantsEvent(fateEvents[j.decision.Fate]) && j.span == (attemptSpan{}) {
		return
	}
	ev := j.newEvent(fateEvents[j.decision.Fate], j.decision.Wait, j.err)
	if j.decision.IsTurn || j.facts.Schedules {
		ev.Wait = j.decision.WholeWait()
	}
	if j.decision.IsTurn {
		ev.Text = "it runs again later, which costs no attempt"
	}
	if j.decision.HeldForService() {
		ev.Text = "its last attempt has failed, but the service may be at fault: it is held, and comes back by itself"
	}
	ev.Settling = ev.Time.Sub(j.settleStart)
	if fateKeepsCopy[j.decision.Fate] && j.err != nil {
		ev.Fingerprint = errortext.Fingerprint(j.err)
		j.session.consumer.serve.countFailure(&ev)
	}
	if ev.Kind == EventDiscarded && ev.Reason != "" {
		ev.Text = "the message matches the sensitive keys, so it was not parked"
	}
	j.session.consumer.emit(ev)
	j.span.end(ev)
}

func (j *job) reportParked() {
	if c := j.session.consumer; j.decision.Fate == broker.FatePark && c.service.OnParked != nil {
		c.service.OnParked(j.delivery.Message(), j.decision.Reason, j.err)
	}
}

// maxWatched bounds the name of a watched copy: a producer may have chosen it, and each outcome report repeats it.
const maxWatched = 1 << 10

// reportReplayOutcome reports what became of a replayed message, if its replayer waits for that or has asked for a receipt.
func (j *job) reportReplayOutcome() {
	if j.decision.Fate == broker.FateRelease {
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
		Copy: name, Queue: j.session.consumer.cfg.Queue, Fate: j.decision.Fate.String(), Reason: j.decision.Reason,
		Attempt: j.facts.Attempt, Host: hostname(), Release: broker.CutText(j.session.consumer.cfg.Release, maxTypeOrRelease),
	}
	if j.err != nil {
		text, _ := errortext.Of(j.redactError(j.err))
		news.Error, _ = errortext.Cut(text, maxErrorText)
	}
	return news
}

// emitUnsettled reports a failed settlement. again says whether it will be retried.
func (j *job) emitUnsettled(err error, again bool) {
	ev := j.newEvent(EventUnsettled, 0, err)
	j.session.consumer.emit(ev)
	if !again {
		j.span.end(ev)
	}
}

func (j *job) newEvent(kind EventKind, wait time.Duration, err error) Event {
	m := j.delivery.Message()
	if kind != EventUnsettled && kind != EventSlowHandler { // these errors are not the handler's
		err = j.redactError(err)
	}
	var credentials errortext.Credentials
	if err != nil {
		credentials = errortext.CredentialsOf(m.Headers)
	}
	return Event{
		Kind: kind, Time: time.Now(), Queue: j.session.consumer.cfg.Queue, MessageID: m.ID, CaptureID: j.captureID, Origin: m.Origin,
		Attempt: j.facts.Attempt, Try: j.facts.Try, Lap: j.decision.Lap, Crashes: j.facts.Crashes,
		Reason: j.decision.Reason, Wait: wait, Duration: j.facts.Took, Err: err, credentials: credentials,
	}
}

// isTrackedRequeue reports whether the job's settlement counts among the pending requeues.
func (j *job) isTrackedRequeue() bool {
	return j.decision.Fate == broker.FateRelease && (j.decision.Stamped || j.facts.BrokerCounts)
}
