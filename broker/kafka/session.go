package kafka

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/lease"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// A session runs many records of a partition at once, up to its prefetch, and settles them in any order. So each commit
// has a ledger. A failed record is settled by writing a copy to a retry, hold or parked topic.
//
// A record's path through a session:
//
//	read      session_fetch.go    into its partition's buffer
//	forward   session_forward.go  a due copy moves to the owner of its source partition
//	claim     session_claim.go    its ledger counts a delivery
//	fold      session_tails.go    behind a blocked key, it leaves the memory, and is read again later
//	page      page_move.go        so it does if more keys are blocked than a commit can list
//	commit    session_commit.go   one commit at a time carries all claims and settlements
//	                              under steady traffic, a delivery is committed before its record arrives
//	receive   this file           once no other record of its key is open
//	settle    delivery.go         a copy first (copy.go), and then the next commit
//
// The member that has a copy's source partition should run it, so that no two records of a key run at once.
//
// session_group.go joins the group, and adds and removes partitions.
//
// The SQS, Pub/Sub and RocketMQ drivers share the session of internal/driver/lease, which gives records back in the
// background. This one cannot. A record that is given back goes to a buffer and not to the broker, and that must happen
// under the lock that keeps the order of keys.

const (
	// leaveTimeout is how long an ended session has for its last commit, and to leave its group.
	leaveTimeout = 5 * time.Second

	// closeGracePeriod is how long Close waits for that after its context has ended.
	closeGracePeriod = 500 * time.Millisecond
)

// session is one member of a consumer group. It joins at the first Consume, and keeps its partitions while it is paused.
type session struct {
	*lease.Receipts // outcomes of replayed messages, on their way to the receipt topics

	broker   *Broker
	sub      broker.Subscription
	topology queueTopology
	selects  func(topic string) bool // whether the queue's topic, list or pattern includes it

	ctx        context.Context // ends with the session
	cancel     context.CancelFunc
	goroutines sync.WaitGroup
	finished   chan struct{} // closed when they have ended
	fetchNow   signal        // ends the fetch loop's wait between two fetches
	fetchSizer fetchSizer    // chooses how many bytes a fetch asks for
	fetchWaits fetchWaits    // chooses how long the broker may keep an empty fetch waiting

	client    *kgo.Client // set by the first Consume, before any goroutine starts
	member    *groupMember
	commits   *committer
	watcher   *topicWatcher // notices changes of the topics, and deletes finished copies
	holds     *holdReader   // looks ahead for held copies that an operator has removed
	tails     *tailReader   // fetches the records of a key again when it is free
	pager     *pager        // moves blocked keys into pages, and back
	retention *retentionGuard
	notes     *noteReader
	notices   *notifier
	copies    *batcher // lets copies share a produce request

	forwarder *forwarder // moves due copies to the members that should run them

	mu      sync.Mutex
	changed chan struct{} // made by a waiter, closed by the next change
	err     error         // why the session has ended; nil while it runs

	namedKey optional.NamedKey // see session_order_key.go
	assigned assignment
	reserver reserver // commits deliveries before their records arrive

	// Each call of Consume begins a flow, which lasts until Pause. Deliveries that are left from an earlier flow do not
	// count against the prefetch of this one.
	prefetch      int  // the most unsettled deliveries at once; 0 while paused
	flow          int  // the number of the present flow
	prefetchUsed  int  // by the deliveries of this flow
	prefetchBytes int  // of their values
	basePrefetch  int  // Resize may raise prefetch above this, but that counts only while prefetchBytes is small
	backlogged    bool // the last claim filled the prefetch, and left many times as many records in the buffers
	starved       bool // the last claim could not fill the prefetch
	spreadKeys    bool // claim only a few records of each key, because a few keys would fill the prefetch

	allWaitForKeys bool           // since the last claim, Receive has found only deliveries that wait for a running handler
	floods         map[string]int // the keys that passFloods limits, each with the number of its deliveries

	deliveries deliverySet          // from their claim until they are acknowledged or given back
	claimed    []*delivery          // wait for their commit
	receivable []*delivery          // wait for Receive
	keys       map[string]*delivery // the received delivery that holds each key; others of that key wait for it
	settling   int                  // calls of Settle whose outcome is not reported yet, and a round of forwarding
}

var (
	_ broker.Session         = (*session)(nil)
	_ broker.ReceiptSender   = (*session)(nil)
	_ broker.OutcomeReporter = (*session)(nil)
)

// signal wakes one goroutine, and never blocks the sender.
type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

func newSession(b *Broker, sub broker.Subscription, topology queueTopology) *session {
	s := &session{
		Receipts: lease.NewReceipts(), broker: b, sub: sub, topology: topology, notices: &notifier{listener: sub.Notify},
		finished: make(chan struct{}), fetchNow: make(signal, 1), copies: newBatcher(b.producer.sendTogether), keys: map[string]*delivery{},
		floods: map[string]int{},
	}
	s.member = &groupMember{session: s}
	s.commits = newCommitter(s)
	s.watcher = &topicWatcher{session: s, checkNow: make(signal, 1)}
	s.holds = &holdReader{s, make(signal, 1)}
	s.tails = &tailReader{s, make(signal, 1), newSourceReader(s)}
	s.pager = newPager(s)
	s.notes = &noteReader{session: s, wake: make(signal, 1), outcomes: map[string]*heldOutcome{}}
	s.retention = &retentionGuard{session: s, checkNow: make(signal, 1), source: newSourceReader(s)}
	s.forwarder = &forwarder{session: s, wake: make(signal, 1), unreadSince: map[string]time.Time{}}
	s.selects = b.names.selector(topology.source)
	s.sub.Queue = topology.canonical().String() // TOPIC/GROUP, or */GROUP for a list or pattern of topics
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Capabilities implements [broker.Session]. The ledger counts deliveries (Counts, Exact). Giving a record back does not
// count as a crash (FreeRelease), and can add failure headers to it (Stamp).
func (s *session) Capabilities() broker.Capabilities {
	c := broker.Capabilities{Broker: "Kafka", Delay: true, Hold: true, Stamp: true, FreeRelease: true, Counts: true, Exact: true}
	if !s.broker.conf.Unordered {
		c.Order = broker.OrderKey
	}
	return c
}

// Consume implements [broker.Session]. The first call waits until the group has admitted the member.
func (s *session) Consume(ctx context.Context, prefetch int) error {
	s.mu.Lock()
	first := s.client == nil && s.err == nil
	s.mu.Unlock()
	if first {
		if err := s.prepareJoin(ctx); err != nil {
			return err
		}
	}
	if err := s.startFlow(prefetch); err != nil {
		return err
	}
	admitted := func() bool { return s.member.id != "" }
	return s.await(ctx, admitted)
}

// startFlow joins the group if the session has not yet, and begins to claim records.
func (s *session) startFlow(prefetch int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		return s.err
	case prefetch < 1:
		return fmt.Errorf("kafka: prefetch %d: %w", prefetch, broker.ErrConfig)
	case s.prefetch > 0:
		return fmt.Errorf("kafka: consuming already: %w", broker.ErrConfig)
	case s.client == nil:
		if err := s.join(); err != nil {
			return err
		}
	}
	s.prefetch = prefetch
	s.prefetchUsed = 0
	s.basePrefetch = prefetch
	s.prefetchBytes = 0
	s.flow++
	s.commits.dueNow() // records are claimed as a part of each commit
	return nil
}

// Pause implements [broker.Session].
func (s *session) Pause(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prefetch = 0
	if s.reserver.active { // deliveries are committed in advance, and the next commit withdraws them
		s.commits.dueNow()
	}
	s.broadcast()
	return s.err
}

// Receive implements [broker.Session]. After Pause it still hands out the records that are claimed already, and then
// returns [broker.ErrPaused]. If the oldest of them waits for its key, it takes them all back instead.
func (s *session) Receive(ctx context.Context) (broker.Delivery, error) {
	var d *delivery
	err := s.await(ctx, func() bool {
		d = s.nextRunnable()
		pausedAndEmpty := s.prefetch == 0 && len(s.claimed) == 0
		return d != nil || pausedAndEmpty
	})
	switch {
	case err != nil:
		return nil, err
	case d == nil:
		return nil, broker.ErrPaused
	}
	// Report that a held record is back, but only at its first delivery. The id is in its failure headers (capture).
	isRedelivery := d.counted.delivered
	wasHeldInPlace := d.failure != nil && d.failure.isHeld
	if d.capture != nil && (wasHeldInPlace || d.partition.kind == holdTopic && !isRedelivery) {
		s.notices.notify(broker.NoticeReturned, d.capture.ID)
	}
	return d, nil
}

// nextRunnable hands out the oldest delivery whose key is free, and takes that key. It returns nil if there is none. If
// all deliveries wait for their keys, it asks for records of other keys. The lock is held.
func (s *session) nextRunnable() *delivery {
	i := slices.IndexFunc(s.receivable, (*delivery).isKeyFree)
	oldestIsBlocked := len(s.receivable) > 0 && i != 0
	if oldestIsBlocked && s.prefetch == 0 {
		// The session is paused, and the oldest delivery waits for its key. That may never be freed, because a pausing
		// caller may receive everything before it settles anything. Passing the oldest would change the order, so take
		// them all back into their partitions' buffers.
		s.recall((*delivery).unreceived)
		return nil
	}
	if i < 0 {
		if len(s.receivable) > 0 {
			// All wait for their keys. If a running handler holds the key of the oldest, later claims take only a few
			// records of each key.
			holder := s.keys[s.receivable[0].entry.key]
			s.spreadKeys = s.spreadKeys || holder.state == stateStarted
			s.allWaitForKeys = s.allWaitForKeys || holder.state == stateStarted
			s.commits.scheduleForBlocked()
		}
		return nil
	}
	d := s.receivable[i]
	copy(s.receivable[1:], s.receivable[:i]) // remove d by moving the few before it, rather than all behind it
	s.receivable[0] = nil
	s.receivable = s.receivable[1:]
	d.state = stateReceived
	d.entry.delivered = true
	d.takeKey()
	return d
}

// SendReceipt implements [broker.ReceiptSender]. It reports the outcome n of a replayed message to the receipt topic named box.
// The operator's replay knows the queue by the name in its messages, such as */GROUP for a list of topics, so that name
// replaces the caller's.
func (s *session) SendReceipt(box string, n broker.News) {
	n.Queue = s.sub.Queue
	s.Receipts.SendReceipt(box, n)
}

// ReportOutcome implements [broker.OutcomeReporter]: it reports an outcome to the command that waits for a replay.
func (s *session) ReportOutcome(replay string, n broker.News) { tellWatcher(s, replay, n) }

// Done implements [broker.Session].
func (s *session) Done() <-chan struct{} { return s.ctx.Done() }

// Err implements [broker.Session].
func (s *session) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Close implements [broker.Session]. Unsettled records go back to the group, and their deliveries are not counted.
func (s *session) Close(ctx context.Context) error {
	var err error
	s.forwarder.stop()
	if s.Pause(ctx) == nil { // the session still runs, so the settlements under way can finish
		err = s.await(ctx, func() bool { return s.settling == 0 })
	}
	s.end(errClosed)
	ctx, cancel := wait.GracePeriod(ctx, closeGracePeriod)
	defer cancel()
	s.awaitFinished(ctx)
	if err != nil {
		return fmt.Errorf("kafka: settlements were cut off: %w", err)
	}
	return nil
}

func (s *session) awaitFinished(ctx context.Context) {
	select {
	case <-s.finished:
	case <-ctx.Done():
	}
}

// end ends the session, and puts all unsettled records back into the buffers. The first reason wins. The commit loop
// then makes a last commit, and leaves the group.
func (s *session) end(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return
	}
	s.err = reason
	s.prefetch = 0
	s.recall(func(*delivery) bool { return true })
	s.cancel()
	s.broadcast()
	go func() {
		s.goroutines.Wait()
		s.broker.sessions.remove(s)
		close(s.finished)
	}()
}

// outageTimeout is how long a session goes on while the cluster does not answer.
func (s *session) outageTimeout() time.Duration { return 2 * s.broker.conf.SessionTimeout }

// broadcast wakes the callers of await. The lock is held.
func (s *session) broadcast() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// await waits until ok, which it calls with the lock held, or until the session or ctx ends.
func (s *session) await(ctx context.Context, ok func() bool) error {
	for {
		s.mu.Lock()
		if err := s.err; err != nil || ok() {
			s.mu.Unlock()
			return err
		}
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		changed := s.changed
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// notifier passes a session's notices to its subscriber.
type notifier struct {
	listener func(broker.Notice) // may be nil
	warned   sync.Map            // the time of the last warning, by format
}

func (n *notifier) notify(kind broker.NoticeKind, text string) {
	if n.listener != nil {
		n.listener(broker.Notice{Kind: kind, Text: text})
	}
}

// warn reports a fault, at most once a minute for each format, and says whether it did. The session's lock is not held.
func (n *notifier) warn(format string, args ...any) bool {
	last, _ := n.warned.Load(format)
	if at, _ := last.(time.Time); time.Since(at) <= time.Minute {
		return false
	}
	return n.warnNow(format, args...)
}

// warnNow is warn for a last report, which cannot wait.
func (n *notifier) warnNow(format string, args ...any) bool {
	n.warned.Store(format, time.Now())
	n.notify(broker.NoticeWarning, fmt.Sprintf(format, args...))
	return true
}
