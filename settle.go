package holdfast

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// settle hands the job's fate to the driver.
func (j *job) settle() {
	j.askBrake()
	j.applySecretRule()
	set, now := broker.Settlement{Fate: j.decision.fate}, time.Now()
	switch set.Fate {
	case broker.FateDone:
		set.Reply = j.replyOf()
	case broker.FateDelay:
		set.Delay = j.decision.wait
		set.Capture = newCapture(j, now)
	case broker.FateHold, broker.FatePark:
		set.Capture = newCapture(j, now)
	case broker.FateRelease:
		if j.decision.stamped {
			set.Capture = newCapture(j, now)
		}
	}
	if j.returning() {
		j.stint.consumer.returns.begin()
	}
	if (set.Capture != nil || set.Reply != nil) && j.copying.IsZero() {
		j.copying = now
		j.stint.consumer.copies.begin(len(j.d.Message().Body))
		j.stint.makeWay()
	}
	j.settling = now
	j.d.Settle(set, j.settled)
}

// settleUnrun settles a delivery that the handler does not see.
func (j *job) settleUnrun() {
	switch j.decision.reason {
	case ReasonCrashLoop:
		j.cause = crashLoop(j.facts)
	case ReasonMalformed:
		j.cause = j.known.Unreadable
	}
	j.settle()
}

// putBack gives a message back without a charge.
func (j *job) putBack() {
	j.decision = giveBack(j.facts)
	j.settle()
}

func crashLoop(f facts) error {
	if f.counted && f.crashes == 0 {
		return fmt.Errorf("this would be attempt %d, more than the policy has: deliveries ended without a settlement, and the message may be crashing the process", f.attempt)
	}
	return fmt.Errorf("%d deliveries ended without a settlement: the message may be crashing the process", f.crashes)
}

func (j *job) replyOf() *Reply {
	if j.reply == nil {
		return nil
	}
	if j.d.Message().ReplyTo == "" {
		j.stint.consumer.event(Event{Kind: EventReplyLost, MessageID: j.d.Message().ID, Text: "the request names no reply address"})
		return nil
	}
	return j.reply
}

// settled receives the outcome, on a goroutine of the driver.
func (j *job) settled(err error) {
	s := j.stint
	if j.returning() {
		s.consumer.returns.end()
	}
	switch {
	case err == nil:
		s.consumer.timeouts.recordSettled(j.took)
		j.tellReplayer() // first, because the session may end once nothing is in flight
		j.close(j.decision.fate)
		j.tellFate()
	case errors.Is(err, broker.ErrRefused), errors.Is(err, broker.ErrUnrouted):
		j.tellUnsettled(err, true)
		j.settleAgain(err)
	case errors.Is(err, broker.ErrUnsupported):
		j.tellUnsettled(err, true)
		j.settleOtherwise(err)
	default:
		// Unknown, closed, or settled before: the delivery is the broker's.
		j.close(broker.FateRelease)
		j.tellUnsettled(err, false)
	}
}

// close writes the fate of a message into the books. Nothing waits for it any
// more.
func (j *job) close(fate broker.Fate) {
	s := j.stint
	if !j.copying.IsZero() {
		s.consumer.copies.end(len(j.d.Message().Body), time.Since(j.copying))
	}
	if j.refusals > 0 {
		s.consumer.copies.accept()
	}
	s.consumer.ledger.settled(fate)
}

// settleOtherwise deals with a settlement that can never be made.
func (j *job) settleOtherwise(err error) {
	before := j.decision
	if j.decision = before.instead(j.facts, j.cause != nil); j.decision == before {
		j.settleAgain(err)
		return
	}
	if j.cause == nil && j.decision.fate == broker.FatePark {
		j.cause = err
	}
	j.stint.consumer.wg.Go(j.settle) // we are on the driver's goroutine
}

// settleAgain retries a settlement that the broker refused, for as long as the session lasts. The delivery is kept
// meanwhile.
//
// Ending the session instead would charge a crash to every innocent neighbour
// on brokers that count connection ends, once for each try.
func (j *job) settleAgain(err error) {
	s := j.stint
	wait := ceilingAfter(j.refusals, time.Second, longWait)
	wait += rand.N(wait / 4)
	j.refusals++
	s.consumer.copies.refuse(j.refusals == 1, err)
	s.makeWay()
	s.consumer.wg.Go(func() {
		refused := time.Now()
		select {
		case <-s.session.Done():
			j.abandon(err)
			return
		case <-s.consumer.work.Done():
			j.abandon(err)
			return
		case <-time.After(wait):
		}
		if errors.Is(err, broker.ErrUnrouted) {
			s.consumer.repair(refused)
		}
		j.settle()
	})
}

// abandon leaves the message to the end of the session, which gives it back.
func (j *job) abandon(err error) {
	j.close(broker.FateRelease)
	j.endSpan(j.event(EventReleased, 0, err))
}

var fateEvents = [...]EventKind{
	broker.FateDone: EventDone, broker.FateDelay: EventDelayed, broker.FateHold: EventHeld,
	broker.FatePark: EventParked, broker.FateDiscard: EventDiscarded, broker.FateRelease: EventReleased,
}

// kept are the fates of a message that a person may look for.
var kept = [len(fateEvents)]bool{broker.FateDelay: true, broker.FateHold: true, broker.FatePark: true}

func (j *job) tellFate() {
	if !j.stint.consumer.reports(fateEvents[j.decision.fate]) && j.span == nil {
		return
	}
	ev := j.event(fateEvents[j.decision.fate], j.decision.wait, j.cause)
	ev.Settling = ev.Time.Sub(j.settling)
	if kept[j.decision.fate] && j.cause != nil {
		ev.Fingerprint = fingerprintOf(j.cause)
	}
	if ev.Kind == EventDiscarded && ev.Reason != "" {
		ev.Text = "the message matches the sensitive keys, so it was not parked"
	}
	j.stint.consumer.event(ev)
	j.endSpan(ev)
}

// maxWatched bounds the name of a watched copy: a producer may have chosen it, and news repeats it.
const maxWatched = 1 << 10

// tellReplayer reports what became of a replayed message, if its replayer waits for that or has asked for a receipt.
func (j *job) tellReplayer() {
	if j.decision.fate == broker.FateRelease {
		return
	}
	headers := j.d.Message().Headers
	if watched, _ := headers[broker.HeaderWatched].(string); watched != "" && len(watched) <= maxWatched {
		if teller, can := j.stint.session.(broker.Teller); can {
			replay, _ := headers[broker.HeaderReplayID].(string)
			teller.Tell(replay, j.news(watched))
		}
	}
	if box, replay, wanted := broker.WantsReceipt(headers); wanted {
		if receipter, can := j.stint.session.(broker.Receipter); can {
			receipter.Receipt(box, j.news(replay))
		}
	}
}

// news is the fate of the copy with this name.
func (j *job) news(name string) broker.News {
	news := broker.News{
		Copy: name, Queue: j.stint.consumer.cfg.Queue, Fate: j.decision.fate.String(), Reason: j.decision.reason,
		Attempt: j.facts.attempt, Host: hostname(), Release: broker.CutText(j.stint.consumer.cfg.Release, maxKind),
	}
	if j.cause != nil {
		text, _ := describe(j.shown(j.cause))
		news.Error, _ = cutText(text, maxErrorText)
	}
	return news
}

// tellUnsettled reports a failed settlement. again says whether it will be retried.
func (j *job) tellUnsettled(err error, again bool) {
	ev := j.event(EventUnsettled, 0, err)
	j.stint.consumer.event(ev)
	if !again {
		j.endSpan(ev)
	}
}

func (j *job) tell(kind EventKind, wait time.Duration, err error) {
	j.stint.consumer.event(j.event(kind, wait, err))
}

func (j *job) event(kind EventKind, wait time.Duration, err error) Event {
	m := j.d.Message()
	if kind != EventUnsettled && kind != EventSlowHandler { // these errors are not the handler's
		err = j.shown(err)
	}
	return Event{
		Kind: kind, Time: time.Now(), Queue: j.stint.consumer.cfg.Queue, MessageID: m.ID, CaptureID: j.captureID, Origin: m.Origin,
		Attempt: j.facts.attempt, Try: j.facts.try, Lap: j.decision.lap, Crashes: j.facts.crashes,
		Reason: j.decision.reason, Wait: wait, Duration: j.took, Err: err,
	}
}
