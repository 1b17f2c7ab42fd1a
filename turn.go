package holdfast

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// strictIsolationBudget is how long a consumer spends on turns, and on messages that it runs strictly alone since two more crashes
	// would park them.
	strictIsolationBudget = 30 * time.Second

	// peerRequeueWait is how long other consumers get to give back the suspects that they have in hand.
	peerRequeueWait = 250 * time.Millisecond
)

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
