package holdfast

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// isolationTimeout bounds each half of an isolation: the wait for those that run before a
// suspect, and its own run.
const isolationTimeout = 5 * time.Second

// slowHandlerThreshold is the running time from which isolations no longer wait for a handler. Otherwise one slow message would
// make each of them take this long.
const slowHandlerThreshold = 2 * isolationTimeout

const (
	// strictIsolationBudget is how long a consumer spends on turns, and on messages that it runs strictly alone since two more crashes
	// would park them.
	strictIsolationBudget = 30 * time.Second

	// peerRequeueWait is how long other consumers get to give back the suspects that they have in hand.
	peerRequeueWait = 250 * time.Millisecond
)

// runIsolated runs the suspect at the head of the hand with nobody beside it but other suspects. The first runs alone. When
// the process survives that, twice as many may run together the next time, so messages charged by a lost connection get
// through quickly. A message that the next failure may park runs strictly alone. Innocents go first. Suspects that do not
// fit go back uncharged and come again, or stay in hand.
func (d *dispatcher) runIsolated(ctx context.Context) error {
	began := time.Now()
	defer func() { d.crashes.isolationTime += time.Since(began) }()
	leave, err := d.lockIsolation(ctx)
	if leave == nil {
		return err
	}
	defer leave()
	head := d.pending[0].driverFacts.Crashes
	d.consumer.emit(Event{Kind: EventIsolated, MessageID: d.pending[0].delivery.Message().ID, Crashes: head})
	if err := d.pauseAndBuffer(ctx); err != nil {
		return err
	}
	room := d.crashes.batchSize(d.pending[0])
	var innocents, group, rest []*job
	for i, j := range d.pending {
		switch {
		case !d.crashes.isSuspect(j):
			innocents = append(innocents, j)
		case i == 0, len(group) < room && !d.crashes.nearParking(j):
			group = append(group, j)
		case d.session.canRequeue() && !j.keepPending:
			j.requeue()
		default:
			rest = append(rest, j)
		}
	}
	d.pending = slices.Concat(innocents, group, rest)
	if err := d.runPendingDownTo(ctx, len(group)+len(rest)); err != nil {
		return err
	}
	if err := d.runPendingDownTo(ctx, len(rest)); err != nil {
		return err
	}
	d.crashes.batchLimit = min(2*d.crashes.batchLimit, d.consumer.cfg.Concurrency)
	return d.startFlow(ctx, flowNoPrefetch)
}

// runPendingDownTo lets messages in until n are left in hand, or none may come any more, and waits for those that run.
func (d *dispatcher) runPendingDownTo(ctx context.Context, n int) error {
	for len(d.pending) > n && !d.consumer.halted() {
		if err := d.admitAndRun(ctx, d.pending.pop()); err != nil {
			return err
		}
	}
	return d.awaitRunning(ctx)
}

// awaitRunning waits up to isolationTimeout until only the hand and slow messages are in flight. If a slow one ends meanwhile,
// that says nothing of the others, so it counts again.
func (d *dispatcher) awaitRunning(ctx context.Context) error {
	end := time.Now().Add(isolationTimeout)
	for {
		slow := d.consumer.slots.countRunningFor(slowHandlerThreshold)
		err := d.session.awaitInFlight(ctx, len(d.pending)+slow, time.Until(end))
		if err != nil || d.consumer.slots.countRunningFor(slowHandlerThreshold) >= slow {
			return err
		}
	}
}

// cleanStreakForPrefetch is how many messages in a row must never have been charged before a consumer takes its whole prefetch.
const cleanStreakForPrefetch = 100

// crashTracker judges how likely a message is to kill the process, from its charges and from what the session has seen so
// far. The dispatcher chooses its pace by it.
type crashTracker struct {
	policy      Policy
	nativeLimit int // the broker's own limit on deliveries, or 0

	cleanStreak      int           // how many messages in a row were never charged
	batchLimit       int           // how many suspects may run together
	isolationTime    time.Duration // on isolations, since enough messages in a row were never charged
	requeuedLastTime bool          // prefetched messages went to the end of the queue for their charges: see thin
}

// observe counts a message that is about to be let in. It reports whether it is charged, and whether enough in a row were not.
func (s *crashTracker) observe(j *job, prefetch int) (charged, enough bool) {
	charged = s.hasCrashed(j)
	if s.cleanStreak++; charged {
		s.cleanStreak = 0
	}
	if enough = s.cleanStreak >= min(cleanStreakForPrefetch, prefetch); enough {
		s.isolationTime = 0
	}
	return charged, enough
}

// hasCrashed reports whether a delivery of a message has ended without a settlement. Where the broker's counter is the
// attempt, that shows only once the ladder is spent. One such delivery does not count there: each deploy causes many.
func (s *crashTracker) hasCrashed(j *job) bool {
	f := &j.input
	return f.crashes > 0 || f.brokerCounts && f.unsettled(s.policy) > 0 && f.attempt-f.baseAttempt > 1
}

// isSuspect reports whether a message runs alone. One that has reached the limit does not run at all.
func (s *crashTracker) isSuspect(j *job) bool {
	return suspectThreshold(s.policy) <= j.driverFacts.Crashes && j.driverFacts.Crashes < s.policy.Crashes
}

// suspectThreshold is the number of charges that makes a suspect: two, or one if the policy's limit is lower than three.
func suspectThreshold(p Policy) int { return max(min(2, p.Crashes-1), 1) }

// nearParking reports whether two more crashes, or one more [Suspect], would park a message. One of the two may not be its
// own: a handler that is running when it arrives can end the process, too. Many messages can get this far, for example
// after two lost connections on a queue with a low delivery limit. Isolating each would stall the process for minutes, so
// after strictIsolationBudget they run like other suspects.
func (s *crashTracker) nearParking(j *job) bool {
	if s.isolationTime >= strictIsolationBudget {
		return false
	}
	return j.driverFacts.Crashes+2 >= s.policy.Crashes || j.delivery.Message().Attempt > max(len(s.policy.Ladder), 1)
}

// batchSize is how many suspects may run together, if j is the first of them.
func (s *crashTracker) batchSize(j *job) int {
	if s.nearParking(j) {
		return 1
	}
	return s.batchLimit
}

// survivesRequeue reports whether a message is charged and would still run on its next delivery, where the broker's counter is
// the attempt.
func (s *crashTracker) survivesRequeue(j *job) bool {
	next := j.input
	next.attempt++
	return s.hasCrashed(j) && admit(s.policy, next).run && (s.nativeLimit == 0 || next.attempt-next.baseAttempt < s.nativeLimit)
}

// requeueCrashed sends the charged messages behind the head of the hand to the end of the queue. They are prefetched together again
// after the backlog, and only the first would run in each round. So every other time they stay, unless they are close to
// being parked: the process has survived the one that led them.
func (s *crashTracker) requeueCrashed(h *pendingJobs) {
	again := s.requeuedLastTime
	h.requeueMatching(1, func(j *job) bool {
		switch {
		case j.driverFacts.Crashes == 0:
			return false
		case j.driverFacts.Unstamped, s.isSuspect(j) && s.nearParking(j):
			return true
		}
		j.keepPending, s.requeuedLastTime = again, !again
		return !j.keepPending
	})
}

// isolationLock is a lock that the consumers of one process share. A consumer holds it while it runs a message that two more
// crashes would park. Without it, suspects in the hands of other consumers would be charged for that message's crash
// after every restart.
type isolationLock struct {
	held      chan struct{} // has room for one
	consumers int
	requeues  map[string]*pendingRequeues // by queue
}

func newIsolationLock() *isolationLock {
	return &isolationLock{held: make(chan struct{}, 1), requeues: map[string]*pendingRequeues{}}
}

// isolationLocks holds this process's turns, one per broker.
var isolationLocks = struct {
	sync.Mutex
	of map[broker.Broker]*isolationLock
}{of: map[broker.Broker]*isolationLock{}}

// joinIsolationLock registers a consumer of queue. The consumer calls leave when it stops.
func joinIsolationLock(b broker.Broker, queue string) (t *isolationLock, r *pendingRequeues, leave func()) {
	if !reflect.ValueOf(b).Comparable() {
		return newIsolationLock(), &pendingRequeues{}, func() {}
	}
	isolationLocks.Lock()
	defer isolationLocks.Unlock()
	if t = isolationLocks.of[b]; t == nil {
		t = newIsolationLock()
		isolationLocks.of[b] = t
	}
	if t.requeues[queue] == nil {
		t.requeues[queue] = &pendingRequeues{}
	}
	t.consumers++
	return t, t.requeues[queue], func() {
		isolationLocks.Lock()
		defer isolationLocks.Unlock()
		if t.consumers--; t.consumers == 0 {
			delete(isolationLocks.of, b)
		}
	}
}

// shared reports whether there are other consumers.
func (t *isolationLock) shared() bool {
	isolationLocks.Lock()
	defer isolationLocks.Unlock()
	return t.consumers > 1
}

// lockIsolation is called before the suspect at the head of the hand runs, and returns a function to call afterwards. While
// another consumer has the turn, it gives back all suspects, waits, and returns nil: they come again.
func (d *dispatcher) lockIsolation(ctx context.Context) (leave func(), err error) {
	if !d.crashes.nearParking(d.pending[0]) {
		return func() {}, nil
	}
	select {
	case d.consumer.isolation.held <- struct{}{}:
		if d.consumer.isolation.shared() {
			sleep(ctx, peerRequeueWait)
		}
		return func() { <-d.consumer.isolation.held }, nil
	default:
	}
	if !d.session.canRequeue() {
		return func() {}, nil
	}
	if err := d.pauseAndBuffer(ctx); err != nil {
		return nil, err
	}
	d.pending.requeueMatching(0, d.crashes.isSuspect)
	if err := d.awaitIsolationUnlock(ctx); err != nil {
		return nil, err
	}
	return nil, d.startFlow(ctx, flowNoPrefetch)
}

// awaitIsolationUnlock waits until nobody has the turn, but no longer than a suspect may take.
func (d *dispatcher) awaitIsolationUnlock(ctx context.Context) error {
	late := time.NewTimer(2*isolationTimeout + peerRequeueWait)
	defer late.Stop()
	select {
	case d.consumer.isolation.held <- struct{}{}:
		<-d.consumer.isolation.held
		return nil
	case <-late.C:
		return nil
	case <-d.session.driver.Done():
		return d.session.driver.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}
