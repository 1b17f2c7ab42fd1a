package failures

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// counterMirror is 1 in the store of a [Mirror].
const counterMirror = "mirror"

func (t *tx) mirrored() bool { return t.Counters[counterMirror] != 0 }

// MirrorConfig says which queues a [Mirror] copies.
type MirrorConfig struct {
	// Broker is the broker's name. Rules and Limits work as in [Broker].
	Broker string
	Driver broker.Sifter
	Rules  func(ctx context.Context, queue string) QueueRules
	Limits func(ctx context.Context, queue string) []string

	// Find lists the queues. Each refresh calls it again.
	Find func(context.Context) ([]MirrorSource, error)

	// Unread tells people what the last Find has left out. It must not block, and may be nil.
	Unread func() []string

	// AcceptCharge allows side effects in the first read, and in no later one.
	AcceptCharge bool

	// These work as in [ServerConfig].
	Policy *Policy
	Logger *slog.Logger
}

// MirrorSource is a queue to copy.
type MirrorSource struct {
	Queue    string
	Messages int  // an estimate
	Parked   bool // it is one of Holdfast's own, so browsing needs consent only under a known delivery limit
	Free     bool // browsing counts towards no limit, even if the driver cannot tell

	// Check may refuse a message, which ends the read. It may be nil.
	Check func(*broker.Stored) error
}

// MirrorQueue says how old and how complete the copy of one queue is.
type MirrorQueue struct {
	Queue    string    `json:"queue"`
	Messages int       `json:"messages"`
	Read     int       `json:"read"`
	ReadAt   time.Time `json:"read_at,omitzero"`

	// SideEffect is what a read costs. NeedsConsent is true if the last refresh skipped the queue for that reason.
	SideEffect   string `json:"side_effect,omitempty"`
	NeedsConsent bool   `json:"needs_consent,omitempty"`

	// Problem says why messages may be missing.
	Problem string `json:"problem,omitempty"`
}

// MirrorStatus sums up the queues of a [Mirror].
type MirrorStatus struct {
	Reading    bool          `json:"reading"`
	Messages   int           `json:"messages"`
	Read       int           `json:"read"`
	ReadAt     time.Time     `json:"read_at,omitzero"`  // of the oldest copy
	Incomplete int           `json:"incomplete"`        // queues
	Problem    string        `json:"problem,omitempty"` // why the last refresh could not list the queues
	Queues     []MirrorQueue `json:"queues"`

	// Unread tells people what is missing from Queues. Each entry counts towards Incomplete.
	Unread []string `json:"not_read,omitempty"`
}

// Mirror fills a temporary store with copies of messages that stay in their queues. Its plans find the originals on the
// broker and act on those, so the store may be deleted at any moment. They cannot be undone.
type Mirror struct {
	config   MirrorConfig
	store    *Store
	server   *Server
	requests chan func(queue string) (consent bool)
	outcomes mirrorOutcomes

	mu      sync.Mutex
	queues  []*mirroredQueue // only grows
	pending int              // refreshes
	problem string
}

// NewMirror creates the tables in s, which must be new. It returns the error of the first Find.
func NewMirror(ctx context.Context, s *Store, c MirrorConfig) (*Mirror, error) {
	if err := s.Check(ctx); !errors.Is(err, ErrNoStore) { // a refresh would delete the only copy of a drained message
		return nil, errors.Join(errorf(ErrInvalid, "a mirror needs a database without a failure store"), err)
	}
	server, err := NewServer(s, ServerConfig{Policy: c.Policy, Logger: c.Logger, Brokers: []Broker{{Name: c.Broker, Driver: scanOnlyDriver{Sifter: c.Driver}, Rules: c.Rules, Limits: c.Limits}}})
	if err != nil {
		return nil, err
	}
	m := &Mirror{config: c, store: s, server: server, requests: make(chan func(string) bool, 1), pending: 1}
	server.scheduler.newSender = func() batchSender { return &mirrorSender{mirror: m} }
	if _, err := server.prepare(ctx, time.Now()); err != nil {
		return nil, err
	}
	err = s.db.write(ctx, "creating a temporary copy", func(t *tx) error {
		t.SetCounter(counterMirror, 1)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return m, m.findQueues(ctx)
}

// scanOnlyDriver hides [broker.Collector], whose receipt queue would outlive the mirror. Drainer is nil: the server has
// no queues to drain, and its plans use no courier.
type scanOnlyDriver struct {
	broker.Sifter
	broker.Drainer
}

// Run reads the queues and carries out plans until ctx ends.
func (m *Mirror) Run(ctx context.Context) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer m.outcomes.close()
	reader.Go(func() { m.outcomes.record(ctx, m) })
	reader.Go(func() {
		m.readAll(ctx, nil, func(string) bool { return m.config.AcceptCharge })
		for pause := time.Second; ctx.Err() == nil; {
			select {
			case consent := <-m.requests:
				m.readAll(ctx, m.findQueues(ctx), consent)
			case <-time.After(pause):
				began := time.Now()
				for _, q := range m.allQueues() {
					q.watch(ctx)
				}
				pause = time.Second + min(time.Since(began), heartbeatInterval)
			case <-ctx.Done():
			}
		}
	})
	return m.server.Run(ctx)
}

// Refresh starts to read the queues again. It skips those that need consent, except for the accepted ones.
func (m *Mirror) Refresh(accepted ...string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pending > 0 {
		return errorf(ErrConflict, "the queues are being read now: wait until that has ended")
	}
	m.pending++
	m.requests <- func(queue string) bool { return slices.Contains(accepted, queue) }
	return nil
}

// Status asks neither the broker nor the database.
func (m *Mirror) Status() MirrorStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := MirrorStatus{Reading: m.pending > 0, Problem: m.problem}
	if m.config.Unread != nil {
		s.Unread = m.config.Unread()
		s.Incomplete = len(s.Unread)
	}
	for _, queue := range m.queues {
		q := queue.snapshot().MirrorQueue
		s.Queues = append(s.Queues, q)
		s.Messages = s.Messages + q.Messages
		s.Read = s.Read + q.Read
		if q.NeedsConsent || q.Problem != "" {
			s.Incomplete++
		}
		if s.ReadAt.IsZero() || !q.ReadAt.IsZero() && q.ReadAt.Before(s.ReadAt) {
			s.ReadAt = q.ReadAt
		}
	}
	return s
}

func (m *Mirror) allQueues() []*mirroredQueue {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.queues
}

func (m *Mirror) findQueues(ctx context.Context) error {
	sources, err := m.config.Find(ctx)
	known := map[string]*mirroredQueue{}
	for _, q := range m.allQueues() {
		known[q.queue] = q
		q.update(func(s *mirrorState) { s.source.Free = false }) // a policy may have changed
	}
	for _, source := range sources {
		if known[source.Queue] == nil {
			in, err := m.store.Intake(ctx, m.config.Broker, source.Queue)
			if err != nil {
				return err
			}
			q := &mirroredQueue{Intake: in, driver: m.config.Driver, logger: m.server.tasks.Logger}
			q.state.MirrorQueue = MirrorQueue{Queue: source.Queue, Messages: source.Messages}
			m.mu.Lock()
			m.queues = append(m.queues, q)
			known[source.Queue] = q
			m.mu.Unlock()
		}
		known[source.Queue].update(func(s *mirrorState) { s.source = source })
	}
	return err
}

func (m *Mirror) readAll(ctx context.Context, findErr error, consent func(queue string) bool) {
	statisticsDue := time.Now().Add(readcost.StatisticsLag)
	for _, q := range m.allQueues() {
		q.refresh(ctx, readRequest{consent(q.queue), statisticsDue})
	}
	err := errors.Join(findErr, m.store.CatchUp(ctx))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending = m.pending - 1
	m.problem = ""
	if err != nil {
		m.problem = err.Error()
	}
}

// mirrorOutcomes hears from consumers as replay --wait does, because a receipt queue would outlive the mirror. All
// copies of a plan then share a replay id, and have their own in [broker.HeaderWatched].
type mirrorOutcomes struct {
	stops sync.Map // by the shared id; nil where the broker has refused

	mu      sync.Mutex
	pending []broker.News
}

// watch asks for the outcome of the copy that a describes. If the broker does not allow that, its trial goes by silence.
func (o *mirrorOutcomes) watch(ctx context.Context, m *Mirror, a broker.Action) {
	watcher, can := m.config.Driver.(broker.Watcher)
	if !can {
		return
	}
	own, _ := a.Stamp[broker.HeaderReplayID].(string)
	shared, _, _ := strings.Cut(own, ".")
	stop, asked := o.stops.Load(shared)
	if !asked {
		var err error
		stop, err = watcher.Watch(context.WithoutCancel(ctx), shared, o.add)
		if err != nil {
			stop = nil
			m.server.tasks.Logger.Warn("the console cannot hear which replayed messages succeed", "error", err)
		}
		o.stops.Store(shared, stop)
	}
	if stop != nil {
		a.Stamp[broker.HeaderReplayID] = shared
		a.Stamp[broker.HeaderWatched] = own
	}
}

func (o *mirrorOutcomes) add(n broker.News) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.pending) < MaxPlan {
		o.pending = append(o.pending, n)
	}
}

func (o *mirrorOutcomes) nextBatch() []broker.News {
	o.mu.Lock()
	defer o.mu.Unlock()
	batch := o.pending[:min(len(o.pending), batchLimits.Messages)]
	o.pending = o.pending[len(batch):]
	return batch
}

// record runs until ctx ends.
func (o *mirrorOutcomes) record(ctx context.Context, m *Mirror) {
	tracker := &outcomeTracker{store: m.store}
	for ctx.Err() == nil {
		batch := o.nextBatch()
		if len(batch) == 0 {
			wait.Sleep(ctx, pollInterval)
			continue
		}
		// It only fails when ctx ends.
		_ = m.server.tasks.RetryUntilDone(ctx, task{name: "recording outcomes"}, func() error { return tracker.recordReceipts(ctx, batch) })
	}
}

func (o *mirrorOutcomes) close() {
	for _, stop := range o.stops.Range {
		if stop, watching := stop.(func()); watching {
			stop()
		}
	}
}

// copyID returns the replay id that names this copy alone.
func (r *parsedMessage) copyID() string {
	if own, _ := r.Message.Headers[broker.HeaderWatched].(string); strings.HasPrefix(own, r.entry.ReplayID+".") {
		return own
	}
	return r.entry.ReplayID
}
