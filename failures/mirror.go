package failures

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// A [Mirror] lets people search, group and replay failed messages without moving them into a failure store for good. It
// browses the queues, and keeps copies in a temporary store. Start with [Mirror.Run]. mirror_read.go copies a queue,
// and mirror_plan.go carries out plans on the originals.

// counterMirror is 1 in the store of a [Mirror].
const counterMirror = "mirror"

// mirrored reports whether this is the temporary store of a [Mirror].
func (t *tx) mirrored() bool { return t.Counters[counterMirror] != 0 }

// MirrorConfig says which queues a [Mirror] copies.
type MirrorConfig struct {
	// Broker is the broker's name. Rules works as in [Broker].
	Broker string
	Driver broker.Sifter
	Rules  func(ctx context.Context, queue string) QueueRules

	// Find lists the queues. Each refresh calls it again.
	Find func(context.Context) ([]MirrorSource, error)

	// Unread returns texts for people about what the last Find has left out. It must not block, and may be nil.
	Unread func() []string

	// AcceptCharge allows the first read to have side effects, such as counting towards a delivery limit. It does not
	// apply to later reads.
	AcceptCharge bool

	// These work as in [ServerConfig].
	Policy *Policy
	Logger *slog.Logger
}

// MirrorSource is a queue to copy.
type MirrorSource struct {
	Queue    string
	Messages int  // an estimate
	Parked   bool // it is one of Holdfast's own queues, so browsing needs a person's consent only under a known delivery limit
	Free     bool // browsing counts towards no limit, even if the driver cannot tell

	// CountedAt is when the count of Messages began. It may be zero if Find has just counted them.
	CountedAt time.Time

	// Check is set for a queue that may have live work, which means messages that have not failed. Otherwise it is nil.
	// An error for a message ends the read. The exception is the error with which Holdfast's own check reports live
	// work: the read then goes on without that message.
	Check func(*broker.Stored) error
}

// Mirror fills a temporary store with copies of messages that stay in their queues. Its plans find the originals on the
// broker and act on those, so the store may be deleted at any moment. They cannot be undone.
type Mirror struct {
	brokers  []MirrorConfig
	store    *Store
	server   *Server             // groups the copies and carries out plans; it drains no queue
	requests chan refreshRequest // to readLoop
	samples  chan sampleRequest  // to readLoop
	outcomes mirrorOutcomes

	// unattended is true for a mirror from [Server.NewMirror], which may run for months with nobody watching. Unless a
	// person asks, it reads little, and only where that is harmless.
	unattended bool
	visitedAt  atomic.Int64 // the last [Mirror.Visit], in Unix seconds

	mu               sync.Mutex
	queues           []*mirroredQueue // only grows
	pendingRefreshes int              // the refreshes that are requested or running: 0 or 1
	problem          string           // see [MirrorStatus].Problem
}

// refreshRequest is a person's request to read queues again. wants reports whether a queue is to be read. accepts
// reports whether the person accepts the side effects of reading it.
type refreshRequest struct {
	wants, accepts func(brokerName, queue string) bool
}

func anyQueue(string, string) bool { return true }

// NewMirror returns a mirror that keeps its copies in s. It creates the tables there, so s must be new. It also returns
// the error of the first Find.
func NewMirror(ctx context.Context, s *Store, c MirrorConfig) (*Mirror, error) {
	m, err := newMirror(ctx, s, []MirrorConfig{c})
	if err != nil {
		return nil, err
	}
	m.pendingRefreshes = 1 // the first read, which Run makes
	return m, m.findQueues(ctx)
}

// newMirror creates the temporary store and its server. It takes the policy and the logger from the first broker.
func newMirror(ctx context.Context, s *Store, brokers []MirrorConfig) (*Mirror, error) {
	if err := s.Check(ctx); !errors.Is(err, ErrNoStore) { // in a real store, a refresh would delete the only copy of each message
		return nil, errors.Join(errorf(ErrInvalid, "a mirror needs a database without a failure store"), err)
	}
	config := ServerConfig{Policy: brokers[0].Policy, Logger: brokers[0].Logger}
	for _, c := range brokers {
		config.Brokers = append(config.Brokers, Broker{Name: c.Broker, Driver: scanOnlyDriver{Sifter: c.Driver}, Rules: c.Rules})
	}
	server, err := NewServer(s, config)
	if err != nil {
		return nil, err
	}
	m := &Mirror{brokers: brokers, store: s, server: server, requests: make(chan refreshRequest, 1), samples: make(chan sampleRequest)}
	// A server raises an alarm if it cannot write. But no alarm depends on a temporary store, and [Mirror.Status] shows
	// a failed write.
	server.writeAlarm.receivers = nil
	server.scheduler.newSender = func() batchSender { return &mirrorSender{mirror: m} }
	if _, err := server.prepare(ctx, time.Now()); err != nil {
		return nil, err
	}
	return m, s.db.write(ctx, "creating a temporary copy", func(t *tx) error {
		t.SetCounter(counterMirror, 1)
		return nil
	})
}

// scanOnlyDriver lets a driver that can only scan pass as a [Driver]. Drainer is nil, and is not called: the mirror's
// server drains no queue, and its plans send by scanning. The wrapper also hides [broker.Collector], with which the
// server would create a queue for the consumers' receipts. That queue would outlive the mirror.
type scanOnlyDriver struct {
	broker.Sifter
	broker.Drainer
}

// Run reads the queues and carries out plans until ctx ends.
func (m *Mirror) Run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer m.outcomes.close()
	background.Go(func() { m.outcomes.record(ctx, m) })
	background.Go(func() { m.readLoop(ctx) })
	if m.unattended {
		background.Go(func() { m.forwardAudit(ctx) })
	}
	return m.server.Run(ctx)
}

// readLoop makes all reads that update the copies, one at a time, until ctx ends. Between requests, it watches for
// replayed messages that fail again, and counts the queues while somebody looks at them.
func (m *Mirror) readLoop(ctx context.Context) {
	if !m.unattended {
		accepts := func(string, string) bool { return m.brokers[0].AcceptCharge }
		m.readAll(ctx, nil, refreshRequest{wants: anyQueue, accepts: accepts}) // NewMirror has listed the queues
	}
	var countedAt time.Time
	for pause := time.Second; ctx.Err() == nil; {
		select {
		case request := <-m.requests:
			findErr := m.findQueues(ctx)
			m.readAll(ctx, findErr, request)
		case request := <-m.samples:
			m.answerSample(ctx, request)
		case <-time.After(pause):
			began := time.Now()
			for _, q := range m.allQueues() {
				q.watchForFailedReplays(ctx)
			}
			pause = time.Second + min(time.Since(began), heartbeatInterval) // longer after a slow round
			if m.isVisited() && time.Since(countedAt) > recountInterval {
				m.recount(ctx)
				countedAt = time.Now()
			}
		case <-ctx.Done():
		}
	}
}

// Refresh starts to read the queues again. It skips each queue whose read needs a person's consent to a side effect,
// unless accepted names it.
func (m *Mirror) Refresh(accepted ...string) error {
	accepts := func(_, queue string) bool { return slices.Contains(accepted, queue) }
	return m.requestRefresh(refreshRequest{wants: anyQueue, accepts: accepts})
}

// RefreshQueues is [Mirror.Refresh] for some queues of one broker. With accept, it reads them despite side effects.
func (m *Mirror) RefreshQueues(brokerName string, queues []string, accept bool) error {
	wants := func(name, queue string) bool { return name == brokerName && slices.Contains(queues, queue) }
	return m.requestRefresh(refreshRequest{wants: wants, accepts: func(string, string) bool { return accept }})
}

func (m *Mirror) requestRefresh(r refreshRequest) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pendingRefreshes > 0 {
		return errorf(ErrConflict, "the queues are being read now: wait until that has ended")
	}
	m.pendingRefreshes++
	m.requests <- r // it cannot block: the channel has room for one, and no other refresh is pending
	return nil
}

func (m *Mirror) allQueues() []*mirroredQueue {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.queues
}

func (m *Mirror) findQueues(ctx context.Context) (all error) {
	for _, c := range m.brokers {
		all = errors.Join(all, m.findQueuesOf(ctx, c))
	}
	return all
}

// findQueuesOf lists the queues of one broker. It adds new ones to the mirror, and updates what it knows of the others.
func (m *Mirror) findQueuesOf(ctx context.Context, c MirrorConfig) error {
	sources, findErr := c.Find(ctx) // the queues that it returns are used despite an error
	known := map[string]*mirroredQueue{}
	for _, q := range m.allQueues() {
		if q.brokerName == c.Broker {
			known[q.queue] = q
			// The broker's settings may have changed, so a read counts as free only if the new listing says so again.
			q.update(func(s *mirrorState) { s.source.Free = false })
		}
	}
	for _, source := range sources {
		if known[source.Queue] == nil {
			if m.unattended && source.Messages == 0 { // there may be thousands of empty ones
				continue
			}
			q, err := m.addQueue(ctx, c, source)
			if err != nil {
				return err
			}
			known[source.Queue] = q
		}
		known[source.Queue].update(func(s *mirrorState) { s.source = source })
	}
	return findErr
}

func (m *Mirror) addQueue(ctx context.Context, c MirrorConfig, source MirrorSource) (*mirroredQueue, error) {
	intake, err := m.store.Intake(ctx, c.Broker, source.Queue)
	if err != nil {
		return nil, err
	}
	q := &mirroredQueue{Intake: intake, mirror: m, driver: c.Driver, logger: m.server.tasks.Logger}
	q.state.MirrorQueue = MirrorQueue{Broker: c.Broker, Queue: source.Queue, Messages: source.Messages}
	if m.unattended { // no read follows at once, so all its messages count as newer than the copy
		q.state.Messages = 0
		q.state.Newer = source.Messages
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.queues = append(m.queues, q)
	return q, nil
}

// readAll carries out a refresh. findErr is the error of listing the queues for it, which [Mirror.Status] then shows.
func (m *Mirror) readAll(ctx context.Context, findErr error, request refreshRequest) {
	// The broker's statistics lag behind. By this time they cover what has happened before the request.
	statisticsDue := time.Now().Add(readcost.StatisticsLag)
	for _, q := range m.allQueues() {
		if request.wants(q.brokerName, q.queue) {
			q.refresh(ctx, readRequest{consent: request.accepts(q.brokerName, q.queue), statisticsDue: statisticsDue})
		}
	}
	err := errors.Join(findErr, m.store.CatchUp(ctx))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pendingRefreshes--
	m.problem = ""
	if err != nil {
		m.problem = err.Error()
	}
}
