package engine

// A copy in a delay or hold queue lets the later messages of its key pass. So where the user has asked for an order, by
// OrderBy or by the broker's own keys, a failed message keeps its place: it waits in the consumer (see kept.go), and the
// rest of its key waits behind it, in keyQueues or in the driver.
//
// The broker keeps a message open only for so long, and sends only so many. Before either limit the message gives up
// its place: it gets the outcome that it would have had without an order, and that is reported. Kafka's driver has
// neither limit for its own keys, and does the waiting itself, also if OrderBy names them. For others, see noted.go.

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// defaultPlaceLimit is half of RabbitMQ's consumer timeout. The other half is for the messages that wait behind.
const defaultPlaceLimit = 15 * time.Minute

// maxReportedKey is where a key is cut in an event, in bytes.
const maxReportedKey = 100

// The reasons for which a message gives up its place.
const (
	lostToTime       = "the broker would not keep it open for long enough"
	lostToPrefetch   = "waiting messages fill the prefetch (a larger prefetch makes room, and with a strict order all keys wait)"
	lostToDeliveries = "another restart could bring it to a limit on deliveries or crashes"
	lostToHandover   = "the queue passes to another consumer"
	lostToStop       = "the consumer stops, and this broker does not deliver in order after that"
	lostToCopy       = "only a copy can carry its counts"
)

// place is a message's position in an order. It passes from one attempt in the consumer to the next.
type place struct {
	callerKey string    // from OrderBy; the dispatcher sets it
	brokerKey string    // by which the driver holds later messages back
	since     time.Time // when the message came; zero if it cannot have a place
	crashes   int       // by the broker's count, which a wait in the consumer does not reset
	lost      string    // why it cannot wait in its place, or empty
}

func (p *place) exists() bool { return p.callerKey != "" || p.brokerKey != "" }

// keepsPlaces reports whether the session's messages can have places.
func (s *consumerSession) keepsPlaces() bool {
	_, isKeeper := s.driver.(optional.Keeper)
	return !s.consumer.cfg.StrictOrder && (s.consumer.cfg.OrderBy != nil || isKeeper && s.caps.Order == broker.OrderKey)
}

// placeOf returns the place of a new delivery. The copy of a message that has failed has none: it was passed already.
func (s *consumerSession) placeOf(j *job) (p place) {
	f := &j.facts
	if !s.keepsPlaces() || j.driverFacts.KeepsPlace { // the driver then does the waiting
		return p
	}
	if _, hasWaitedInPlace := j.inheritedWait(); f.IsCopyOfFailure() && !hasWaitedInPlace {
		return p
	}
	if j.keepable != nil && s.caps.Order == broker.OrderKey {
		p.brokerKey = j.delivery.Message().OrderingKey
	}
	p.since, p.crashes = time.Now(), f.Crashes
	if !decide.CanSpareDelivery(s.policy, f) {
		p.lost = lostToDeliveries
	}
	return p
}

// timeInPlace returns how much longer j's message may wait in the consumer.
func (j *job) timeInPlace() time.Duration {
	switch {
	case j.keepable != nil:
		return j.keepable.KeepableFor()
	case j.noted != nil: // a record has no lease, but its topic has a retention
		if w, _ := j.notedWait(); w.IsExpiring {
			return 0
		}
		return math.MaxInt64
	}
	return j.session.consumer.timeouts.placeLimit() - time.Since(j.place.since)
}

// reviewPlace tells package decide whether j, which has failed, would wait in its place.
func (j *job) reviewPlace() {
	p := &j.place
	switch {
	case p.since.IsZero(), !p.exists():
		return
	case p.lost != "":
	case j.session.singleActive.pauseHandsOver() && j.session.consumer.halted():
		p.lost = lostToHandover
	case j.facts.Oversize:
		p.lost = lostToCopy
	case j.result.Hung && j.result.Probe == decide.DependencyDown: // the program will be restarted, and forget the counts
		p.lost = lostToCopy
	case j.timeInPlace() <= 0:
		p.lost = lostToTime
	}
	j.facts.KeepsPlace = p.lost == ""
}

// waitInPlace keeps the message in the consumer if its outcome would cost it its place, and reports whether it did.
func (j *job) waitInPlace() bool {
	d, f, p := j.decision, &j.facts, &j.place
	isRefused := !j.settleStart.IsZero() // the broker has had this outcome, and the key has gone on
	isStopping := d.Fate == broker.FateRelease && j.session.stopCtx.Err() != nil
	if p.since.IsZero() || !p.exists() || p.lost != "" || !comesBack(d.Fate) || isRefused || isStopping {
		return false
	}
	if j.continuesWait() {
		j.endSpan(j.newEvent(fateEvents[d.Fate], time.Until(j.kept.due), j.err))
		if f.Try > 0 {
			j.kept.lastCall = time.Now()
		}
		j.wait()
		return true
	}
	if f.Try == 0 || j.redeliveryKeepsPlace() {
		return false
	}
	if !j.mayEndEarly(d) && d.WholeWait() > j.timeInPlace() { // otherwise a part of the wait may be enough
		p.lost = lostToTime
		return false
	}
	j.settleStart = time.Now()
	j.keep(p.since)
	return true
}

// mayEndEarly reports whether d, an outcome of j, is a hold that an early run may cut short.
func (j *job) mayEndEarly(d decide.Decision) bool {
	return d.Fate == broker.FateHold && !d.Timed && j.mayRunEarly()
}

// continuesWait reports whether j's message goes back to the wait from which it came, with the same counts. It does if
// a halt has kept it from running, or if it has run early and is held again.
func (j *job) continuesWait() bool {
	hasNotRun := j.decision.Fate == broker.FateRelease && j.facts.Try == 0
	return j.kept != nil && (hasNotRun || j.isHeldAgain())
}

// isHeldAgain reports whether j has run early, and its old hold goes on.
func (j *job) isHeldAgain() bool {
	return j.facts.EarlyRun && j.decision.Lap == j.facts.Lap && j.mayEndEarly(j.decision)
}

// redeliveryKeepsPlace reports whether the broker would bring the message back before the rest of its key. That is
// better than a wait in the consumer: its count survives a crash, and a healthier replica may get it.
func (j *job) redeliveryKeepsPlace() bool {
	d, f := j.decision, &j.facts
	if j.place.callerKey != "" || f.Lap > 0 { // the broker knows neither that key, nor the holds
		return false
	}
	return d.Fate == broker.FateRelease && !d.Stamped || d.Fate == broker.FateDelay && f.InGroup && j.kept == nil
}

// passedText says that the later messages of j's key pass it, or is empty if its settlement does not let them.
func (j *job) passedText() string {
	d, p := j.decision, &j.place
	isRedelivery := d.Fate == broker.FateDelay && j.facts.InGroup && p.callerKey == ""
	isCopy := d.Fate == broker.FateHold || d.Fate == broker.FateDelay && !isRedelivery || d.Fate == broker.FateRelease && d.Stamped
	if p.lost == "" || !p.exists() || !isCopy || d.Kept {
		return ""
	}
	key := p.callerKey
	if key == "" {
		key = p.brokerKey
	}
	if j.facts.Secret {
		return "later messages of its key can pass it, because " + p.lost
	}
	return fmt.Sprintf("later messages of the key %q can pass it, because %s", broker.CutText(key, maxReportedKey), p.lost)
}

// warnIfPassed reports a message that has given up its place. Its own event says so too, which no limit suppresses.
func (j *job) warnIfPassed() {
	if text := j.passedText(); text != "" {
		j.session.consumer.warnOfLostPlace(j, text)
	}
}

func (c *Consumer) warnOfLostPlace(j *job, text string) {
	if ok, suppressed := c.passedWarnings.allow(time.Now()); ok {
		text = "a failed message has lost its place: " + text
		if suppressed > 0 {
			text += fmt.Sprintf("; so have %d others since the last warning", suppressed)
		}
		c.emit(Event{Kind: EventWarning, MessageID: j.delivery.Message().ID, Text: text})
	}
}

// mayGiveUpPlace is false for a message that waits in the consumer for another reason too.
func (m *keptMessage) mayGiveUpPlace() bool { return !m.planned.Kept && !m.failed.driverFacts.Oversize }

// giveUpPlace settles m, which has left keptMessages, as it would have been without an order.
func (m *keptMessage) giveUpPlace(why string) {
	j := m.nextAttempt()
	j.place.lost = why
	j.decision = m.planned
	j.decision.Rest = max(time.Until(m.due)-j.decision.Wait, 0)
	j.brakeCounted = true // when it failed
	j.isLeaving = true
	m.session.kept.leaving.Add(1)
	j.settle()
}

// releasePlace lets the rest of j's key go on, now that j is settled.
func (j *job) releasePlace() {
	if j.kept == nil {
		return
	}
	s := j.session
	if s.stopCtx.Err() == nil || s.kept.isOver.Load() { // in a stop it was only given back, so the rest must not run
		s.consumer.keys.unblock(j.place.callerKey, j.kept)
	}
	if j.isLeaving {
		s.kept.leaving.Add(-1)
	}
	s.reviewFullPrefetch()
}

// reviewKept lets go of the messages that the broker has taken back, or soon would. It is called about once a second.
func (s *consumerSession) reviewKept() {
	if s.kept.count.Load() == 0 {
		return
	}
	for _, m := range s.kept.takeLapsed() {
		m.nextAttempt().recordFate(broker.FateRelease) // a rebalance on Kafka waits for this
	}
	s.kept.wakeAsNoted()
	overdue := s.kept.takeAll(func(m *keptMessage) bool { return m.mayGiveUpPlace() && m.failed.timeInPlace() <= 0 })
	for _, m := range overdue {
		s.consumer.wg.Go(func() { m.giveUpPlace(lostToTime) }) // a settlement may block
	}
	s.reviewFullPrefetch() // a driver holds messages back without telling the dispatcher
}

// reportHoldsInPlace counts the messages that are held or postponed in their places, and have no note on the broker.
// Only a report can tell serve of those.
func (s *consumerSession) reportHoldsInPlace(state *report.Consumer) {
	count := func(n *int64, failure *broker.Capture) {
		*n++
		state.InPlaceSeconds = max(state.InPlaceSeconds, report.Age(failure.FirstFailedAt, time.Now()))
	}
	if q := s.strict; q != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		for m := range q.failed {
			switch {
			case m.received.noted != nil:
			case m.retry.held:
				count(&state.HeldInPlace, m.retry.capture)
			case m.retry.isPostponed:
				count(&state.PostponedInPlace, m.retry.capture)
			}
		}
		return
	}
	s.kept.mu.Lock()
	defer s.kept.mu.Unlock()
	for _, m := range s.kept.all {
		switch {
		case m.failed.noted != nil, m.planned.Fate != broker.FateHold:
		case m.failed.mayEndEarly(m.planned):
			count(&state.HeldInPlace, m.failed.driverFacts.Capture)
		default:
			count(&state.PostponedInPlace, m.failed.driverFacts.Capture)
		}
	}
}

// giveUpPlaces is for a single active consumer that is about to hand its queue over.
func (s *consumerSession) giveUpPlaces() {
	for _, m := range s.kept.takeAll((*keptMessage).mayGiveUpPlace) {
		m.giveUpPlace(lostToHandover)
	}
}

// endPlaces counts what has waited to the end of the session as released, and frees its keys.
func (s *consumerSession) endPlaces() {
	s.kept.isOver.Store(true)
	s.giveBackAllKept()
	s.abandon(s.consumer.keys.endSession(s))
}

// reviewFullPrefetch wakes the dispatcher, which gets no message while waiting ones fill its flow.
func (s *consumerSession) reviewFullPrefetch() {
	if s.kept.count.Load() > 0 && !s.consumer.halted() {
		s.consumer.wakeDispatcher()
	}
}

// keptFillFlow reports whether the broker sends no more, because of messages that wait in their places or behind them.
func (d *dispatcher) keptFillFlow() bool {
	s := d.session
	if s.kept.count.Load() == 0 || s.kept.leaving.Load() > 0 {
		return false
	}
	if keeper, ok := s.driver.(optional.Keeper); ok {
		return keeper.KeptFillPrefetch()
	}
	load := d.consumer.keys.blockedLoad(s, d.flow)
	return load.ofFlow >= d.prefetch || load.keys+load.behind >= s.maxUnsettled()
}

// makeRoom lets other keys go on, and reports whether it could. A session begins with a small prefetch, and a new flow
// does not count the messages that are here already. No message is in transit at that pause, since the flow is full.
// Beyond the whole prefetch, the message with the most others behind it gives up its place.
func (d *dispatcher) makeRoom(ctx context.Context) (bool, error) {
	s := d.session
	_, isKeeper := s.driver.(optional.Keeper)
	if !isKeeper && !s.singleActive.pauseHandsOver() && d.hasRoomToWait() {
		return true, d.renewPrefetch(ctx)
	}
	m := s.kept.takeLongestBacklog()
	if m != nil {
		m.giveUpPlace(lostToPrefetch)
	}
	return m != nil, nil
}

// hasRoomToWait reports whether the messages that OrderBy keeps waiting are fewer than the whole prefetch.
func (d *dispatcher) hasRoomToWait() bool {
	load := d.consumer.keys.blockedLoad(d.session, d.flow)
	return load.keys+load.behind < d.session.maxUnsettled()
}

// takeLongestBacklog removes the message with the most others behind it, or the oldest of those. It may return nil.
func (k *keptMessages) takeLongestBacklog() (longest *keptMessage) {
	k.mu.Lock()
	defer k.mu.Unlock()
	most := -1
	for _, m := range k.all {
		if !m.mayGiveUpPlace() {
			continue
		}
		n := k.consumer.keys.behind(m.failed.place.callerKey)
		if m.failed.keepable != nil {
			n += m.failed.keepable.Behind()
		}
		if n > most || n == most && m.since.Before(longest.since) {
			longest, most = m, n
		}
	}
	if longest != nil {
		k.remove(longest)
	}
	return longest
}
