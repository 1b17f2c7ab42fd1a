package engine

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// With StrictOrder, a message must never move to the end of its queue, which is what a retry by a copy would do. So a
// failed message waits in the consumer, and unsettled messages go back only with the end of the session, which keeps
// their order. For the same reason, the prefetch never changes within a session.
//
// This file has the dispatcher, and finds the cause of crashes. strict_queue.go has the waiting messages, with their
// retries and holds.

// spareDeliveries is a margin below the broker's own delivery limit. A message that reaches it is parked, even if
// earlier messages of its key are not done. Otherwise the broker would drop it.
const spareDeliveries = 3

// checkStrictOrder refuses a queue on which the order cannot be kept. caps says what its broker can do.
func checkStrictOrder(p Policy, caps broker.Capabilities) error {
	var why string
	least := p.Crashes + spareDeliveries + 1 // so that a message reaches Policy.Crashes before the spare deliveries
	// NativeLimit is the broker's own limit on deliveries, or 0. With caps.Attempts, as on SQS, every delivery counts
	// as an attempt and there is no separate count of crashes, so the limit needs no room for crashes.
	tooFewForCrashes := !caps.Attempts && caps.NativeLimit > 0 && caps.NativeLimit < least
	switch {
	case caps.Order == broker.OrderNone:
		why = "after a crash, later messages could overtake earlier ones; it needs a quorum queue on RabbitMQ, a JetStream consumer with " +
			"MaxAckPending 1, an SQS FIFO queue, a Pub/Sub subscription with message ordering, or Kafka"
	case caps.Expires > 0:
		why = "it expires without a consumer, and keeping it alive during a pause would reorder it; remove x-expires"
	case caps.NativeLimit == 1, tooFewForCrashes: // a single delivery is too few on any broker
		why = fmt.Sprintf("it drops a message after %d deliveries, even one that has only waited for its turn; allow at least %d", caps.NativeLimit, least)
	default:
		return nil
	}
	return fmt.Errorf("%w: %s cannot keep a strict order on this queue: %s", broker.ErrUnsupported, caps.Broker, why)
}

// strictDispatcher chooses the next message of a session with StrictOrder. It runs on the dispatcher's goroutine.
type strictDispatcher struct {
	base     *dispatcher // the ordinary dispatcher, for the helpers that both use
	consumer *Consumer
	session  *consumerSession
	queue    *strictQueue
	crashes  *strictCrashRules

	received  chan struct{} // closed when the goroutine of ensureFlow has ended; nil while deliveries are stopped
	loaded    sync.Once     // the counts of an earlier consumer
	nextProbe time.Time     // when the next message may test the service; zero while the brake is off
}

// runStrict is [dispatcher.run] for StrictOrder.
func (d *dispatcher) runStrict(ctx context.Context) {
	s := &strictDispatcher{base: d, consumer: d.consumer, session: d.session, queue: d.session.strict, crashes: newStrictCrashRules(d.session)}
	defer s.queue.close()
	defer s.startSavingCounts(ctx)()
	d.resetReceiveCtx(ctx) // others cancel d.receiveCtx to wake the dispatcher
	err := s.awaitEarlierHandlers(ctx)
	// A halted consumer normally takes no deliveries. But a paused member of a Kafka group must still join it, or the
	// group's offsets could expire.
	if err == nil && (!d.consumer.halted() || d.session.joinsWhilePaused()) {
		err = s.ensureFlow(ctx)
	}
	if err == nil {
		d.reportAttached()
	}
	for err == nil && ctx.Err() == nil {
		err = s.step(ctx)
	}
	if ctx.Err() == nil {
		d.session.fail(err)
	}
}

// awaitEarlierHandlers waits for the handlers of a lost session, by taking all slots for a moment. Their messages are
// delivered again, and no message of the same key may start while they run.
func (s *strictDispatcher) awaitEarlierHandlers(ctx context.Context) error {
	for range s.consumer.cfg.Concurrency {
		slot, err := s.base.acquireSlot(ctx)
		if err != nil {
			return err
		}
		defer func() { s.consumer.slots.Free <- slot }()
	}
	return nil
}

// ensureFlow starts deliveries, and a goroutine that puts them into the queue, unless that has been done.
func (s *strictDispatcher) ensureFlow(ctx context.Context) error {
	if s.received != nil {
		return nil
	}
	// Messages whose copies, such as those to be parked, wait for the broker use up the prefetch, so the tracker of
	// those must know its size.
	s.consumer.copies.StartPrefetch(s.consumer.cfg.Prefetch)
	if err := s.base.consume(ctx, s.consumer.cfg.Prefetch); err != nil {
		return err
	}
	received := make(chan struct{})
	s.received = received
	s.consumer.wg.Go(func() {
		defer close(received)
		for ctx.Err() == nil {
			delivery, err := s.session.driver.Receive(ctx)
			if err != nil {
				if ctx.Err() == nil && !errors.Is(err, broker.ErrPaused) { // isolate pauses the flow on purpose
					s.session.fail(err)
				}
				return
			}
			s.accept(s.session.newJob(delivery))
		}
	})
	return nil
}

// accept queues a new delivery, unless the broker would soon drop it.
func (s *strictDispatcher) accept(j *job) {
	if s.crashes.parkAtDeliveryLimit(j) {
		return
	}
	key := j.orderKey()
	if s.session.ordersWholeQueue() {
		key = s.consumer.cfg.Queue // any key that is not empty would do
	}
	if j.driverFacts.Redelivered {
		s.loaded.Do(s.loadCounts)
	}
	s.queue.add(j, key)
}

// ordersWholeQueue reports whether a strict session treats all messages as having one key. That is so without OrderBy
// if the broker orders the whole queue, or hands out only one message at a time. In the second case, a replayed message
// can still reach the session by another way, and must wait too.
func (s *consumerSession) ordersWholeQueue() bool {
	return s.consumer.cfg.OrderBy == nil && (s.caps.Order == broker.OrderQueue || s.maxUnsettled() == 1)
}

// step starts one message, or waits for something to change. A halted consumer keeps the messages that it has.
func (s *strictDispatcher) step(ctx context.Context) error {
	if s.base.receiveCtx.Err() != nil { // the dispatcher was woken; make that possible again
		s.base.resetReceiveCtx(ctx)
	}
	view := s.consumer.condition.view()
	if proceed, err := s.awaitProbe(ctx, view); !proceed { // while halted, it waits until a probe may run
		return err
	}
	if err := s.ensureFlow(ctx); err != nil {
		return err
	}
	if next := s.queue.peek(); next != nil {
		isProbe := view.Any() // Any: the consumer is halted, and then only a probe gets here
		return s.start(ctx, next, isProbe)
	}
	s.warnIfFull()
	select {
	case <-s.queue.changed:
	case <-s.base.receiveCtx.Done():
	}
	return nil
}

// awaitProbe reports whether a message may run: the consumer is not halted, or the brake wants a message to test the
// service. If not, it waits until that may have changed.
func (s *strictDispatcher) awaitProbe(ctx context.Context, view conditionView) (proceed bool, err error) {
	if halted := view.Any(); !halted {
		s.nextProbe = time.Time{}
		return true, nil
	}
	interval := s.consumer.cfg.Brake.Probe // between two probes; 0 for none
	untilProbe := interval
	if interval > 0 && view.state == condition.Braked { // the brake is the only reason for the halt
		if s.nextProbe.IsZero() {
			s.nextProbe = time.Now().Add(interval)
		}
		untilProbe = time.Until(s.nextProbe)
		if untilProbe <= 0 {
			return true, nil
		}
	}
	_, err = s.base.awaitHaltChange(ctx, view, untilProbe) // it ignores untilProbe during any other halt
	return false, err
}

// start runs the next attempt of m, or settles it without the handler. A message that may be crashing the process runs
// alone. probe says that it tests the service for the brake.
func (s *strictDispatcher) start(ctx context.Context, m *strictMessage, probe bool) error {
	j, attempt := m.newAttempt()
	if err := s.session.driver.Err(); err != nil {
		return err
	}
	// There are two counts of crashes. nearParking goes by the broker's. j.facts.Crashes may differ for a retry,
	// because s.crashes.admit has left its last attempt only the crashes that may be its own.
	alone := j.facts.Crashes >= decide.SuspectThreshold(s.session.policy) || s.crashes.nearParking(m)
	if alone {
		s.base.setMode(flowIsolated) // for Health, which shows it
		defer s.base.setMode(flowPrefetch)
		if err := s.isolate(ctx, m, j); err != nil {
			return err
		}
		defer s.lockIsolation(ctx, m)() // locks now, and unlocks on return
	}
	slot, err := s.base.acquireSlot(ctx)
	if err != nil {
		return err
	}
	if !probe && s.consumer.halted() { // a halt has begun during these waits; m stays ready
		s.consumer.slots.Free <- slot
		return nil
	}
	s.queue.begin(m)
	j.facts.EarlyRun = j.facts.EarlyRun || m.isEarly // a held message may run before its time: see early.go
	if probe {
		s.consumer.makeBrakeProbe(j)
		s.nextProbe = time.Time{}
	}
	s.admitAndRun(ctx, j, attempt, slot)
	if alone {
		return s.awaitRunning(ctx)
	}
	return nil
}

// admitAndRun starts the handler for j in slot. If j must not run, as when it has too many crashes, it frees the slot.
func (s *strictDispatcher) admitAndRun(ctx context.Context, j *job, attempt *attemptDelivery, slot *handlerSlot) {
	s.base.confirmTurn()
	if j.delivery.Lapsed() { // the broker has taken it back
		s.consumer.slots.Free <- slot
		j.recordFate(broker.FateRelease) // counts it as given back, and frees its key or ends the session
		return
	}
	j.decision = s.crashes.admit(j, attempt)
	if j.decision.Action == decide.Settle {
		s.consumer.slots.Free <- slot
		j.settleWithoutHandler()
		return
	}
	// admit has set j.facts.Crashes to the crashes that may be j's own. If it has some, it may kill the process again,
	// which counts against every unsettled message in the process. So give the process's other consumers, if there are
	// any, a moment to requeue their suspects, which would get that crash too.
	if j.facts.Crashes > 0 && s.crashes.nearParking(attempt.owner) && s.consumer.isolation.shared() {
		wait.Sleep(ctx, peerRequeueWait)
	}
	s.consumer.runAsync(j, slot)
}

// lockIsolation takes the [isolationLock] if m is close to being parked. A process's consumers on one broker share that
// lock, so that only one at a time runs such a message. It waits no longer than a suspect of another consumer may take,
// and then goes on without the lock.
func (s *strictDispatcher) lockIsolation(ctx context.Context, m *strictMessage) (unlock func()) {
	if s.crashes.nearParking(m) {
		select {
		case s.consumer.isolation.held <- struct{}{}:
			return func() { <-s.consumer.isolation.held }
		case <-time.After(2*isolationTimeout + peerRequeueWait):
			// That covers the timed waits of the lock's holder: for its other handlers, for its peers, and for its
			// suspect.
		case <-ctx.Done():
		}
	}
	return func() {}
}

// isolate prepares to run a suspect alone, by waiting for the running handlers.
//
// If the next crash would park the suspect, the other waiting messages may have as many crashes, since each crash
// counts against all that were prefetched. Where only keys are ordered, one of those could be the first of the next
// session, and be parked in its place. So they go back to the broker first, if the broker does not count that as a
// crash.
func (s *strictDispatcher) isolate(ctx context.Context, m *strictMessage, j *job) error {
	s.consumer.emit(Event{Kind: EventIsolated, MessageID: j.delivery.Message().ID, Crashes: j.facts.Crashes})
	caps := &s.session.caps
	if err := s.awaitRunning(ctx); err != nil {
		return err
	}
	requeueIsHarmless := caps.Order == broker.OrderKey && caps.FreeRelease
	nextCrashIsLast := j.facts.Crashes+1 == s.session.policy.Crashes
	if !requeueIsHarmless || !nextCrashIsLast {
		return nil
	}
	if err := s.base.controlFlow(ctx, s.session.driver.Pause); err != nil {
		return err
	}
	<-s.received     // all prefetched messages are now in the queue, or back at the broker
	s.received = nil // the next step starts the flow again
	for _, other := range s.queue.takeIdle(m) {
		other.requeue()
	}
	return s.session.awaitInFlight(ctx, 1, isolationTimeout) // until only m is left
}

// awaitRunning waits up to isolationTimeout until no message is active, other than those that are not worth waiting
// for: handlers that have run for slowHandlerThreshold already, and settlements that the broker does not accept for
// now.
func (s *strictDispatcher) awaitRunning(ctx context.Context) error {
	timeout := time.NewTimer(isolationTimeout)
	defer timeout.Stop()
	for {
		_, active := s.queue.count()
		slow := s.consumer.slots.CountRunningFor(slowHandlerThreshold)
		stuck := s.consumer.copies.NotWorthWaiting()
		if active <= slow+stuck {
			return nil
		}
		select {
		case <-s.queue.changed:
		case <-timeout.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// warnIfFull warns if messages that wait for retries fill the whole prefetch, so that other keys get no deliveries.
func (s *strictDispatcher) warnIfFull() {
	all, active := s.queue.count()
	isFullAndIdle := active <= 0 && all >= s.consumer.cfg.Prefetch
	// A message may have become ready since the caller has looked.
	if s.consumer.cfg.OrderBy == nil || !isFullAndIdle || s.queue.peek() != nil {
		return
	}
	if ok, _ := s.consumer.orderWarnings.allow(time.Now()); ok {
		s.consumer.emit(Event{Kind: EventWarning, Text: fmt.Sprintf(
			"all %d prefetched messages wait for a retry or behind one, so other keys wait too; a larger prefetch lets more of them pass", s.consumer.cfg.Prefetch)})
	}
}

// A message that keeps killing the process must be parked. Without StrictOrder, the broker's delivery
// count shows which one that is, because innocent messages are given back without a count, if need be as copies. With
// StrictOrder there are no such copies, and the count also rises with each deploy and with the crashes of other
// messages. So here the count only makes a message a suspect.
//
// The proof is in the crash record, a small document that the driver keeps on the broker. A suspect's run is written
// there before it starts, and taken out when it has ended. So a run that is still there has ended with the process, or
// with its connection.
//
// A job's facts.Crashes begins as the broker's count, and [decide.Admit] parks it if that has reached Policy.Crashes.
// So the rules here spare a message by lowering that number.

const (
	// provenCrashes is how often the process must have died while a message ran alone. Once may be chance.
	provenCrashes = 2

	// crashEntryLifetime is when an entry expires, since somebody may have removed its message from the queue.
	crashEntryLifetime = 24 * time.Hour
)

// crashEntry is the stored form of one message in the crash record.
type crashEntry struct {
	Unfinished int       `json:"unfinished"` // runs that began and never ended
	At         time.Time `json:"at"`

	Retry *storedRetry `json:"retry,omitempty"` // see strict_counts.go
}

// strictCrashRules decides which messages of a strict session are parked for their crashes. The dispatcher owns it, but any
// goroutine may call update.
type strictCrashRules struct {
	session  *consumerSession
	recorder optional.CrashRecorder // nil if the driver has none
	refused  bool                   // the broker does not let us keep the record
	blamed   bool                   // a message was parked by its count alone
	updating sync.Mutex             // an update reads and then writes the record, so only one may run at a time
}

func newStrictCrashRules(s *consumerSession) *strictCrashRules {
	recorder, _ := s.driver.(optional.CrashRecorder)
	return &strictCrashRules{session: s, recorder: recorder}
}

// nearParking reports whether the message is so close to the crash limit that its runs must be recorded. That begins
// provenCrashes before the limit, so that the proof is there when the count reaches it, but never before the first
// crash.
func (c *strictCrashRules) nearParking(m *strictMessage) bool {
	return m.received.facts.Crashes >= max(c.session.policy.Crashes-provenCrashes, 1)
}

// admit decides whether the attempt runs. It first lowers j's number of crashes to those that may be its own.
func (c *strictCrashRules) admit(j *job, d *attemptDelivery) decide.Decision {
	if c.recorder != nil && !c.refused && c.nearParking(d.owner) {
		c.judgeByRecord(j, d) // this may set c.refused, and then the count decides after all
	}
	if c.recorder == nil || c.refused {
		c.judgeByCount(j, d.owner)
	}
	return decide.Admit(c.session.policy, &j.facts)
}

// judgeByRecord records that a run begins. Unless the record proves that the message crashes the process, it sets j's
// crashes below the limit, so that the message runs.
func (c *strictCrashRules) judgeByRecord(j *job, d *attemptDelivery) {
	unfinished := 0
	err := c.update(d.owner, func(n int) int {
		unfinished = n
		return n + 1
	})
	if broker.Permanent(err) {
		c.refused = true
		c.session.consumer.emit(Event{Kind: EventWarning, Err: err, Text: "crashes cannot be recorded, so each deploy counts as a crash of the oldest waiting message"})
		return
	}
	// After any other error, the run may not be in the record, so it is not taken out afterwards.
	if err == nil {
		d.endRun = sync.OnceFunc(func() { c.endRun(j, d.owner) })
	}
	limit := c.session.policy.Crashes
	crashesForProof := min(provenCrashes, max(limit-1, 1)) // a low limit leaves room for fewer recorded runs
	guilty := j.facts.Crashes >= limit && unfinished >= crashesForProof
	isRetry := d.owner.hasRunHere() // then j has the crashes of its last attempt, which were judged already
	if !isRetry && !guilty {
		j.facts.Crashes = min(unfinished, limit-1)
	}
}

// endRun takes a run out of the record. If that fails, the connection is probably lost, which always counts as a crash.
func (c *strictCrashRules) endRun(j *job, m *strictMessage) {
	_ = c.update(m, func(n int) int {
		if comesBack(j.decision.Fate) {
			return n - 1
		}
		return 0 // the message is gone, so forget its earlier runs too
	})
}

// judgeByCount is the fallback without a record. It blames only the first message of a session that has reached the
// limit. Suspects run alone and oldest first, so the others have only waited behind it. If one of them kills the
// process too, it is the first of the next session.
func (c *strictCrashRules) judgeByCount(j *job, m *strictMessage) {
	if j.facts.Crashes < c.session.policy.Crashes || m.hasRunHere() { // a retry was judged at its first attempt
		return
	}
	if c.blamed {
		j.facts.Crashes = 0
	}
	c.blamed = true
}

// update changes the number of a message's unfinished runs.
func (c *strictCrashRules) update(m *strictMessage, change func(unfinished int) int) error {
	id := m.recordID()
	return c.updateRecord(func(entries map[string]crashEntry) {
		e := entries[id]
		e.Unfinished, e.At = change(e.Unfinished), time.Now()
		entries[id] = e
	})
}

// recordID is what the record knows m by: a hash of its body and its id. The id alone would not do, because it may be
// empty.
func (m *strictMessage) recordID() string {
	digest := m.digest()
	return fmt.Sprintf("%x", sha256.Sum256(append(digest.body[:], digest.id...)))
}

// updateRecord lets change edit the entries of the record, and then drops those that are empty or have expired.
func (c *strictCrashRules) updateRecord(change func(map[string]crashEntry)) error {
	return c.rewriteRecord(func(entries map[string]crashEntry) {
		change(entries)
		maps.DeleteFunc(entries, func(_ string, e crashEntry) bool {
			return e.Unfinished <= 0 && e.Retry == nil || time.Since(e.At) > crashEntryLifetime
		})
	})
}

func (c *strictCrashRules) rewriteRecord(change func(map[string]crashEntry)) error {
	consumer := c.session.consumer
	if consumer.status.snapshot().Blocked != "" {
		// The broker accepts no publishes for now. The write would block, and each suspect would wait for its timeout.
		return broker.ErrRefused
	}
	c.updating.Lock()
	defer c.updating.Unlock()
	ctx, cancel := context.WithTimeout(consumer.shutdownCtx, requestTimeout)
	defer cancel()
	return c.recorder.UpdateCrashRecord(ctx, func(record []byte) []byte {
		var entries map[string]crashEntry
		if json.Unmarshal(record, &entries) != nil || entries == nil { // there is no record yet, or it is damaged
			entries = map[string]crashEntry{}
		}
		change(entries)
		if len(entries) == 0 {
			return nil
		}
		record, _ = json.Marshal(entries) // numbers and times cannot fail
		return record
	})
}

// parkAtDeliveryLimit parks a new delivery that the broker would soon drop, and reports whether it did. For a suspect
// that has more deliveries left, it only warns. It gives ReasonExhausted, and no reason of its own, because released
// versions cannot read headers with an unknown reason.
func (c *strictCrashRules) parkAtDeliveryLimit(j *job) bool {
	caps := &j.session.caps
	// NativeLimit is the broker's own limit on deliveries, or 0. With caps.Attempts, as on SQS, every delivery counts as
	// an attempt, so j's crashes do not show how near that limit is.
	if caps.Attempts || caps.NativeLimit == 0 || j.facts.Crashes < decide.SuspectThreshold(j.session.policy) {
		return false
	}
	const remedy = "with a strict order, each deploy and each lost connection counts a delivery, so use a queue without a delivery limit"
	if left := caps.NativeLimit - spareDeliveries - j.facts.Crashes; left > 0 {
		consumer := c.session.consumer
		if ok, _ := consumer.limitWarnings.allow(time.Now()); ok {
			consumer.emit(Event{Kind: EventWarning, Text: fmt.Sprintf(
				"waiting messages will be parked after %d more deliveries, or the broker would drop them: %s", left, remedy)})
		}
		return false
	}
	j.err = fmt.Errorf("the queue's delivery limit is nearly reached, and the broker would drop the message: %s", remedy)
	j.decision = decide.Park(&j.facts, broker.ReasonExhausted)
	// When most messages fail, the consumer's brake leaves them in the queue in place of parking them. This one would be
	// dropped there, so mark it as one that the brake has seen already.
	j.brakeCounted = true
	j.settle()
	return true
}
