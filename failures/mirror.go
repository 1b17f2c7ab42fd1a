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

	// CountedAt is when the count of Messages began. It may be zero if Find has just counted them.
	CountedAt time.Time

	// Check may refuse a message, which ends the read. It may be nil.
	Check func(*broker.Stored) error
}

// MirrorQueue says how old and how complete the copy of one queue is.
type MirrorQueue struct {
	Broker   string    `json:"broker,omitempty"`
	Queue    string    `json:"queue"`
	Messages int       `json:"messages"`
	Read     int       `json:"read"`
	ReadAt   time.Time `json:"read_at,omitzero"`

	// Newer is how many messages have come since the last read. It is only counted during a [Mirror.Visit].
	Newer int `json:"newer,omitempty"`

	// Live is how many of Messages the last read has left out, because they have no record of a failure and may be live work.
	Live int `json:"live,omitempty"`

	// SideEffect is what a read costs. NeedsConsent is true if a refresh skips the queue for that reason.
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
	Newer      int           `json:"newer,omitempty"`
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
	brokers  []MirrorConfig
	store    *Store
	server   *Server
	requests chan refreshRequest
	samples  chan sampleRequest
	outcomes mirrorOutcomes

	// besideServer is true for a mirror that runs for months with nobody watching. It reads little, and only when that is harmless.
	besideServer bool
	visitedAt    atomic.Int64 // Unix seconds

	mu      sync.Mutex
	queues  []*mirroredQueue // only grows
	pending int              // refreshes
	problem string
}

// refreshRequest is a person's. Both functions get a broker's name and a queue.
type refreshRequest struct {
	wants, accepts func(brokerName, queue string) bool
}

func anyQueue(string, string) bool { return true }

// NewMirror creates the tables in s, which must be new. It returns the error of the first Find.
func NewMirror(ctx context.Context, s *Store, c MirrorConfig) (*Mirror, error) {
	m, err := newMirror(ctx, s, []MirrorConfig{c})
	if err != nil {
		return nil, err
	}
	m.pending = 1
	return m, m.findQueues(ctx)
}

// newMirror takes the policy and the logger from the first broker.
func newMirror(ctx context.Context, s *Store, brokers []MirrorConfig) (*Mirror, error) {
	if err := s.Check(ctx); !errors.Is(err, ErrNoStore) { // a refresh would delete the only copy of a drained message
		return nil, errors.Join(errorf(ErrInvalid, "a mirror needs a database without a failure store"), err)
	}
	config := ServerConfig{Policy: brokers[0].Policy, Logger: brokers[0].Logger}
	for _, c := range brokers {
		config.Brokers = append(config.Brokers, Broker{Name: c.Broker, Driver: scanOnlyDriver{Sifter: c.Driver}, Rules: c.Rules, Limits: c.Limits})
	}
	server, err := NewServer(s, config)
	if err != nil {
		return nil, err
	}
	m := &Mirror{brokers: brokers, store: s, server: server, requests: make(chan refreshRequest, 1), samples: make(chan sampleRequest)}
	server.writeAlarm.receivers = nil // No alarm depends on a copy, whose status shows a failed write.
	server.scheduler.newSender = func() batchSender { return &mirrorSender{mirror: m} }
	if _, err := server.prepare(ctx, time.Now()); err != nil {
		return nil, err
	}
	return m, s.db.write(ctx, "creating a temporary copy", func(t *tx) error {
		t.SetCounter(counterMirror, 1)
		return nil
	})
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
	reader.Go(func() { m.follow(ctx) })
	if m.besideServer {
		reader.Go(func() { m.forwardAudit(ctx) })
	}
	return m.server.Run(ctx)
}

// follow does all reads, one at a time, until ctx ends.
func (m *Mirror) follow(ctx context.Context) {
	if !m.besideServer {
		m.readAll(ctx, nil, refreshRequest{anyQueue, func(string, string) bool { return m.brokers[0].AcceptCharge }})
	}
	var countedAt time.Time
	for pause := time.Second; ctx.Err() == nil; {
		select {
		case request := <-m.requests:
			m.readAll(ctx, m.findQueues(ctx), request)
		case request := <-m.samples:
			m.sample(ctx, request)
		case <-time.After(pause):
			began := time.Now()
			for _, q := range m.allQueues() {
				q.watch(ctx)
			}
			pause = time.Second + min(time.Since(began), heartbeatInterval)
			if m.isVisited() && time.Since(countedAt) > recountInterval {
				m.recount(ctx)
				countedAt = time.Now()
			}
		case <-ctx.Done():
		}
	}
}

// Refresh starts to read the queues again. It skips those that need consent, except for the accepted ones.
func (m *Mirror) Refresh(accepted ...string) error {
	return m.request(refreshRequest{anyQueue, func(_, queue string) bool { return slices.Contains(accepted, queue) }})
}

// RefreshQueues is [Mirror.Refresh] for some queues of one broker. With accept, it reads them despite side effects.
func (m *Mirror) RefreshQueues(brokerName string, queues []string, accept bool) error {
	wants := func(name, queue string) bool { return name == brokerName && slices.Contains(queues, queue) }
	return m.request(refreshRequest{wants, func(string, string) bool { return accept }})
}

func (m *Mirror) request(r refreshRequest) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pending > 0 {
		return errorf(ErrConflict, "the queues are being read now: wait until that has ended")
	}
	m.pending++
	m.requests <- r
	return nil
}

// Status asks neither the broker nor the database.
func (m *Mirror) Status() MirrorStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := MirrorStatus{Reading: m.pending > 0, Problem: m.problem}
	for _, c := range m.brokers {
		if c.Unread != nil {
			s.Unread = append(s.Unread, c.Unread()...)
		}
	}
	s.Incomplete = len(s.Unread)
	for _, queue := range m.queues {
		q := queue.snapshot().MirrorQueue
		s.Queues = append(s.Queues, q)
		s.Messages = s.Messages + q.Messages
		s.Read = s.Read + q.Read
		if q.Live == 0 { // otherwise new messages are no sign of new failures
			s.Newer += q.Newer
		}
		if q.NeedsConsent && q.Read < q.Messages || q.Problem != "" {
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

func (m *Mirror) findQueues(ctx context.Context) (all error) {
	for _, c := range m.brokers {
		all = errors.Join(all, m.findQueuesOf(ctx, c))
	}
	return all
}

func (m *Mirror) findQueuesOf(ctx context.Context, c MirrorConfig) error {
	sources, err := c.Find(ctx)
	known := map[string]*mirroredQueue{}
	for _, q := range m.allQueues() {
		if q.brokerName == c.Broker {
			known[q.queue] = q
			q.update(func(s *mirrorState) { s.source.Free = false }) // a policy may have changed
		}
	}
	for _, source := range sources {
		if known[source.Queue] == nil {
			if m.besideServer && source.Messages == 0 { // there may be thousands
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
	return err
}

func (m *Mirror) addQueue(ctx context.Context, c MirrorConfig, source MirrorSource) (*mirroredQueue, error) {
	in, err := m.store.Intake(ctx, c.Broker, source.Queue)
	if err != nil {
		return nil, err
	}
	q := &mirroredQueue{Intake: in, mirror: m, driver: c.Driver, logger: m.server.tasks.Logger}
	q.state.MirrorQueue = MirrorQueue{Broker: c.Broker, Queue: source.Queue, Messages: source.Messages}
	if m.besideServer {
		q.state.Messages = 0
		q.state.Newer = source.Messages
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.queues = append(m.queues, q)
	return q, nil
}

func (m *Mirror) readAll(ctx context.Context, findErr error, request refreshRequest) {
	statisticsDue := time.Now().Add(readcost.StatisticsLag)
	for _, q := range m.allQueues() {
		if request.wants(q.brokerName, q.queue) {
			q.refresh(ctx, readRequest{request.accepts(q.brokerName, q.queue), statisticsDue})
		}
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
