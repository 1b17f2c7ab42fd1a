package failures

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/drainbudget"
	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/store"
)

// A [Server] runs the store's background tasks, each in a goroutine that repeats it. [Server.Run] lists them. One task
// polls the database, and wakes the others when they have work ([workWatcher]).

// Server does the background work of a store. It takes messages out of queues, groups them, carries out plans, sends
// notifications, and removes old data. Several may serve one store.
type Server struct {
	store                  *Store
	config                 configuration
	isConfigured           atomic.Bool // the store has got config
	configuredReceiptQueue string      // [ServerConfig].ReceiptQueue; may be empty
	brokers                map[string]*Broker
	scheduler              *planScheduler
	tasks                  *periodicTasks
	work                   *workWatcher     // wakes the tasks that have something to do
	drains                 *drainSet        // empties failure queues into the store
	restores               *restoreDetector // notices that the database was restored from a backup
	incidents              *incidentWatcher

	writeAlarm *writeAlarm

	history       serverHistory             // needs no lock, because its heartbeats never overlap
	lastHeartbeat atomic.Pointer[time.Time] // when its last heartbeat ended
}

// NewServer checks a configuration, and returns [ErrInvalid] if it can never work.
func NewServer(s *Store, c ServerConfig) (*Server, error) {
	c.Lease = cmp.Or(c.Lease, heartbeatTimeout)
	if c.Lease < time.Second {
		return nil, errorf(ErrInvalid, "the lease must be at least a second, not %v", c.Lease)
	}
	// "Box" is the brokers' word for a receipt queue, on which consumers report the outcomes of replayed messages.
	if err := broker.CheckReceiptQueue(c.ReceiptQueue); c.ReceiptQueue != "" && err != nil {
		return nil, errorf(ErrInvalid, "%v", err)
	}
	brokers := map[string]*Broker{}
	for _, b := range c.Brokers {
		if b.Name == "" || b.scanner() == nil || brokers[b.Name] != nil {
			return nil, errorf(ErrInvalid, "each broker needs a driver and a name of its own: check %q", b.Name)
		}
		if c.OnlyWatches && len(b.Queues) > 0 {
			return nil, errorf(ErrInvalid, "a server that only watches cannot take the messages of %s", b.Queues[0])
		}
		brokers[b.Name] = &b
	}
	drained := brokers
	if c.OnlyWatches {
		drained = nil
	}
	if err := c.Policy.check(c.Brokers); err != nil {
		return nil, err
	}
	host, _ := os.Hostname() // the name is unique without it
	tasks := periodic.New(cmp.Or(c.Logger, slog.Default()), taskOpenStore)
	work := newWorkWatcher(s.db)
	incidents := newIncidentWatcher(s.db, c, brokers, tasks.Logger)
	return &Server{
		store: s, config: newConfiguration(c), configuredReceiptQueue: c.ReceiptQueue, brokers: brokers,
		incidents: incidents, writeAlarm: newWriteAlarm(incidents),
		scheduler: &planScheduler{
			db: s.db, brokers: brokers, lease: c.Lease, secrets: c.Policy.secrets(),
			serverName: sanitize(host, maxName/2) + "/" + randomToken()[:6],
			newSender:  func() batchSender { return storeSender{} },
		},
		tasks:    tasks,
		work:     work,
		restores: &restoreDetector{db: s.db},
		history:  serverHistory{own: failuredb.Server{ID: randomToken()}},
		drains: &drainSet{
			store: s, brokers: drained, tasks: tasks, turns: newIngestTurns(s.db.Tables, work), budget: drainbudget.New(drainBudgetBytes),
			changed: make(chan struct{}, 1), found: map[string][]string{}, drains: map[drainKey]*queueDrainer{},
		},
	}, nil
}

// While one of these tasks fails, a server cannot be relied on to raise alarms.
var (
	taskOpenStore   = task{name: "opening the failure store"}
	taskHeartbeat   = task{name: "reporting to the store"}
	taskAnnounce    = task{name: "announcing incidents"}
	taskWatchQueues = task{name: "watching the source queues"}
)

// TakeOverFrom makes s the successor of previous. So s can end the alarm that previous has raised because it could not
// write, and it writes only those rules and brokers to the store in which the two differ. holdfast serve calls it when it
// reloads its configuration. Call it before [Server.Run], and run s only after previous has stopped.
func (s *Server) TakeOverFrom(previous *Server) {
	s.writeAlarm.outage = previous.writeAlarm.outage
	if previous.isConfigured.Load() {
		s.config.previous = new(previous.config)
		s.config.previous.previous = nil // or each reload would keep all earlier ones in memory
	} else {
		s.config.previous = previous.config.previous
	}
}

// Name returns the name under which plans and the audit log show this server.
func (s *Server) Name() string { return s.scheduler.serverName }

// Run creates or migrates the store, and works until ctx ends. It waits for a database or a
// broker that is down. It only returns an error if it can never open the store. That is a [WeakeningError] if its
// configuration would weaken the store, which it then leaves as it is.
func (s *Server) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	var alarm sync.WaitGroup
	defer alarm.Wait()
	defer stop()
	alarm.Go(func() { s.watchWrites(ctx) }) // first, because the database may be absent from the start
	receiptQueue, err := s.open(ctx)
	if err != nil || ctx.Err() != nil {
		return err
	}
	s.lastHeartbeat.Store(new(time.Now())) // so that hangError also notices if the first heartbeat hangs
	var running, receiptQueues sync.WaitGroup
	every := func(pause time.Duration, name string, do func(context.Context) error) {
		running.Go(func() { s.tasks.Repeat(ctx, task{name: name}, pause, do) })
	}
	running.Go(func() { s.drains.run(ctx) })
	every(0, "looking for work", s.work.pollAndPause)
	for _, b := range s.brokers {
		running.Go(func() { s.findQueueNames(ctx, b) })
		s.trackOutcomes(ctx, &outcomeTracker{Broker: b, store: s.store, tasks: s.tasks, receiptQueue: receiptQueue}, &running, &receiptQueues)
	}
	running.Go(func() {
		// The drains, which empty queues into the store, wait for grouping. So poll after each batch, to wake them.
		group := func(ctx context.Context) error { return s.store.catchUp(ctx, s.work.pollNow) }
		s.whileDue(ctx, task{name: "grouping messages"}, groupingPollInterval, func(w pendingWork) bool { return w.ungrouped }, group)
	})
	running.Go(func() {
		s.whileDue(ctx, task{name: "reading holds"}, holdAnswerInterval, func(w pendingWork) bool { return w.holdRequests }, s.scheduler.answerHoldRequests)
	})
	every(notifyPollInterval, taskAnnounce.name, s.incidents.announce)
	every(0, taskWatchQueues.name, s.pollWhenDue)
	every(time.Minute, "expiring plans and news", s.store.Expire)
	every(time.Minute, "identifying the database", s.restores.acceptStorage)
	if s.store.db.Standbys.Possible() {
		every(failuredb.MaxStandbyWait/2, "looking at the standbys", s.standbyLogger())
	}
	every(time.Hour, "removing old messages", s.store.Prune)
	every(time.Hour, "removing the old history of queues", func(ctx context.Context) error { return pruneSources(ctx, s.store.db) })
	every(heartbeatInterval, taskHeartbeat.name, func(ctx context.Context) error {
		defer func() { s.lastHeartbeat.Store(new(time.Now())) }()
		const staying = true
		return s.heartbeat(ctx, staying)
	})

	// Plans start only when each broker has its receipt queue. Consumers report there on replayed messages, and without
	// the queue a report is lost.
	receiptQueues.Wait()
	hasPlans := func(w pendingWork) bool { return w.hasOpenPlans }
	running.Go(func() {
		s.whileDue(ctx, task{name: "looking for releases"}, time.Second, hasPlans, s.scheduler.watchReleases)
	})
	startPlans := func(ctx context.Context) error { return s.scheduler.startAll(ctx, s.tasks, &running) }
	s.whileDue(ctx, task{name: "looking for plans"}, pollInterval, hasPlans, startPlans) // until ctx ends
	running.Wait()
	s.recordStop(ctx)
	return nil
}

// whileDue repeats a task until ctx ends. Before each run it waits until due says that there is work, unless the last
// run has failed.
func (s *Server) whileDue(ctx context.Context, t task, pause time.Duration, due func(pendingWork) bool, do func(context.Context) error) {
	s.tasks.Repeat(ctx, t, pause, func(ctx context.Context) error {
		if s.tasks.ErrorOf(t) == nil {
			s.work.await(ctx, due)
		}
		return do(ctx)
	})
}

// trackOutcomes starts the tasks that find out what became of the messages that were replayed to one broker. If the
// broker has receipts, it adds to receiptQueues until their queue exists.
func (s *Server) trackOutcomes(ctx context.Context, tracker *outcomeTracker, running, receiptQueues *sync.WaitGroup) {
	start := func(t task, pause time.Duration, due func(pendingWork) bool, do func(context.Context) error) {
		t.broker = tracker.Name
		running.Go(func() { s.whileDue(ctx, t, pause, due, do) })
	}
	start(task{name: "looking at the queues of " + tracker.Name}, pollInterval, func(w pendingWork) bool { return w.targetedBrokers[tracker.Name] }, tracker.pollTargetQueues)
	start(task{name: "watching finished plans on " + tracker.Name}, silenceInterval, func(w pendingWork) bool { return w.awaitsSilence }, tracker.watchSilence)
	if len(tracker.Inboxes) > 0 {
		start(task{name: "reading the inboxes of " + tracker.Name, usesOtherDatabase: true}, time.Second,
			func(w pendingWork) bool { return w.awaitsOutcomes }, tracker.inboxReader(tracker.perInboxFilters()...))
		// This wider search also finds late copies, and those in another queue. It runs less often, because some
		// messages stay without an outcome for weeks.
		start(task{name: "searching the inboxes of " + tracker.Name, usesOtherDatabase: true}, periodic.MaxRetryDelay,
			func(w pendingWork) bool { return w.awaitsOutcomes || w.noNews }, tracker.inboxReader(awaitingOutcome, "state:no_news"))
	}
	if tracker.Driver != nil && !tracker.NoReceipts {
		receiptQueues.Add(1)
		tracker.signalReady = sync.OnceFunc(receiptQueues.Done)
		running.Go(func() { s.tasks.Repeat(ctx, tracker.collectTask(), 0, tracker.collectReceipts) })
	}
}

// RunPlan executes one plan that was started, for a caller that does not call [Server.Run]. It returns when the plan is
// no longer active, even if another server does the work. It collects no outcomes, so do not use it for a replay.
func (s *Server) RunPlan(ctx context.Context, id int64) error {
	for {
		executor, err := s.scheduler.claim(ctx, id)
		if executor != nil {
			err = executor.run(ctx)
			if err == nil && !errors.Is(executor.stopErr, errUnsent) {
				err = executor.stopErr
			}
		}
		if err != nil {
			return err
		}
		if p, err := s.store.Plans.Get(ctx, id); err != nil || !p.Stage.Active() {
			return err
		}
		wait.Sleep(ctx, pollInterval)
	}
}

// ServerConfig says what a server does.
type ServerConfig struct {
	Brokers []Broker

	// OnlyWatches leaves the server without drains, so that it takes no message into the store. No broker may then have
	// Queues, and [Server.SetFoundQueues] does nothing.
	OnlyWatches bool

	// Policy replaces the store's policy when the server starts. With nil, the stored one stays. A weaker one
	// needs [Policy].AcceptWeakening, and so does a broker's name whose ID now means another broker.
	Policy *Policy

	// Lease is how long a server may be silent before another one continues its plans. It is
	// at least a second. 0 means 15 seconds.
	Lease time.Duration

	// ReceiptQueue replaces the random name of the store's receipt queue ([Store.ReceiptQueue]), so that the queue can be created
	// beforehand. All servers of a store need the same name, and no other store may have it.
	ReceiptQueue string

	// Logger gets a line when something begins to fail and when it works again, and for each dropped secret message.
	// nil means [slog.Default].
	Logger *slog.Logger

	// Notifier gets the notifications, as Logger does. It may be nil. Their links begin with ConsoleURL.
	Notifier   Notifier
	ConsoleURL string

	// Site begins the text of each notification, as in "production". It may be empty.
	Site string
}

// Broker is a broker that a server works with.
type Broker struct {
	// Name is stored with each message, and decides where a replay goes. All servers of a
	// store must use the same name for a broker, and it must never change.
	Name   string
	Driver Driver

	// ID lets a command find out whether its URL leads to this broker. It is stored, and may be empty.
	ID string

	// Namespace is the driver's namespace, if that is not the default. The commands that an erasure suggests need it.
	Namespace string

	// Queues are the parked and dead-letter queues whose messages the server takes.
	Queues []string

	// Drain is called instead of the driver's Drain, so that it can refuse a queue or a batch. It may be nil.
	Drain func(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error

	// NoReceipts keeps the server from creating a receipt queue. A store that takes no messages needs none.
	NoReceipts bool

	// Inboxes show which replayed messages were processed, where receipts are missing.
	Inboxes []Inbox

	// Rules looks up those rules of a queue that the driver cannot see. Without it, a plan on RabbitMQ warns that
	// the limits are unknown.
	Rules func(ctx context.Context, queue string) QueueRules

	// Releases returns the release of each consumer of a queue, or "" for one that names none. It may be nil.
	Releases func(ctx context.Context, queue string) ([]string, error)

	// FailureQueues lists the broker's failure queues anew, also those that the server does not take or watch. An erasure
	// checks them all. It may be nil.
	FailureQueues func(ctx context.Context) ([]queues.FailureQueue, error)

	// MissingHint returns a text to append to the error about one of Queues that does not exist. It may be nil.
	MissingHint func(queue string) string

	// sifter takes the place of Driver in a temporary copy and in a dry run. Those must have no way to drain a queue,
	// which would lose its messages, or to create a queue for receipts, which would outlive them.
	sifter broker.Sifter
}

// scanner returns the driver for all that does not drain a queue or collect receipts.
func (b *Broker) scanner() broker.Sifter {
	if b.Driver != nil {
		return b.Driver
	}
	return b.sifter
}

// Driver is the role that a server needs from a broker.
type Driver = broker.Drainer

// Inbox is where the consumer of a queue records the message ids that it has handled.
type Inbox struct {
	Queue    string
	Consumer string
	Records  interface {
		Handled(ctx context.Context, consumer, id string) (store.Handled, error)
	}
}

// This section is what a [Server] does before its tasks start: it waits for the database, migrates it, and records its
// own configuration there.

// open calls [Server.prepare] until that succeeds, or fails with an error that waiting cannot cure. It returns no error
// if ctx ends.
func (s *Server) open(ctx context.Context) (receiptQueue string, err error) {
	began := time.Now()
	for try := 0; ; try++ {
		receiptQueue, err = s.prepare(ctx, began)
		if ctx.Err() != nil {
			return "", nil
		}
		s.tasks.RecordResult(taskOpenStore, err)
		isTemporary := errors.Is(err, store.ErrUnreachable) || errors.Is(err, store.ErrBusy) || errors.Is(err, store.ErrFull)
		if !isTemporary {
			return receiptQueue, err
		}
		wait.Sleep(ctx, periodic.RetryDelay(try))
	}
}

// prepare makes the store ready for this server. began is when the server started to open it.
func (s *Server) prepare(ctx context.Context, began time.Time) (receiptQueue string, err error) {
	// Take no message into a damaged file: the backup that replaces it would not have them.
	if err := s.store.db.Tables.Verify(ctx); err != nil {
		return "", err
	}
	if _, err := s.config.check(ctx, s.store.db); err != nil { // a migration would shut out the servers that are running
		return "", err
	}
	if err := s.store.Migrate(ctx); err != nil {
		return "", err
	}
	if err := s.restores.atStart(ctx, began); err != nil {
		return "", err
	}
	err = s.store.db.write(ctx, taskOpenStore.name, func(t *tx) error {
		if s.configuredReceiptQueue != "" {
			t.SaveSettingText(failuredb.SettingReceipts, s.configuredReceiptQueue)
		}
		receiptQueue = receiptQueueName(t)
		return s.config.apply(t, systemActf("the configuration of %s", s.scheduler.serverName))
	})
	if err != nil {
		return "", err
	}
	s.isConfigured.Store(true)
	return receiptQueue, s.drains.register(ctx)
}

func brokerIDKey(name string) string { return failuredb.PrefixBrokerID + name }

// ReceiptQueue returns the name of this store's receipt queue: see [broker.Collector]. You need it to remove a store's traces
// from a broker.
func (s *Store) ReceiptQueue(ctx context.Context) (name string, err error) {
	err = s.db.write(ctx, "naming the box", func(t *tx) error {
		name = receiptQueueName(t)
		return nil
	})
	return name, err
}

// receiptQueueName returns the stored name of the receipt queue. If there is none, it stores a random one, so t must be
// a write.
func receiptQueueName(t *tx) string {
	name := t.SettingText(failuredb.SettingReceipts)
	if name == "" {
		name = randomToken()
		t.SaveSettingText(failuredb.SettingReceipts, name)
	}
	return name
}

// task identifies a background task of a server. broker and queue are set if it works on one broker or one queue.
type task struct {
	name, broker, queue string
	usesOtherDatabase   bool // it asks a database other than the store's, such as a consumer's inbox
}

func (t task) String() string { return t.name }

type periodicTasks = periodic.Tasks[task]

// currentErrors returns the errors of the failing tasks. An error of the store's database is not blamed on the task's
// broker or queue.
func (s *Server) currentErrors() (all []TaskError) {
	for t, err := range s.tasks.Failing() {
		failed := TaskError{Err: fmt.Errorf("%s: %w", t.name, err)}
		if !isDatabaseError(err) || t.usesOtherDatabase {
			failed.Broker = t.broker
			failed.Queue = t.queue
		}
		all = append(all, failed)
	}
	slices.SortFunc(all, func(a, b TaskError) int { return strings.Compare(a.Err.Error(), b.Err.Error()) })
	return all
}

func isDatabaseError(err error) bool { return sqldb.HasClass(err) || errors.Is(err, ErrNoStore) }

// TaskError is the error of a task that a server keeps trying.
type TaskError struct {
	// Broker is empty if the server or its database fails. Queue is empty unless the task is for one queue.
	Broker, Queue string
	Err           error
}

// TaskErrors returns the errors of the tasks that fail now.
func (s *Server) TaskErrors() []TaskError {
	all := s.currentErrors()
	serverFails := slices.ContainsFunc(all, func(e TaskError) bool { return e.Broker == "" })
	if err := s.hangError(); err != nil && !serverFails {
		all = append(all, TaskError{Err: err})
	}
	return all
}

// hangError returns an error if no heartbeat has ended for too long. That shows a database that hangs, which gives no
// error of its own for a long time.
func (s *Server) hangError() error {
	at := s.lastHeartbeat.Load()
	if at == nil || time.Since(*at) <= heartbeatTimeout {
		return nil
	}
	return fmt.Errorf("%w: nothing could be written for %v", store.ErrUnreachable, time.Since(*at).Round(time.Second))
}

// Err returns all [Server.TaskErrors] as one error, or nil.
func (s *Server) Err() (all error) {
	for _, e := range s.TaskErrors() {
		all = errors.Join(all, e.Err)
	}
	return all
}

const (
	// A server reads the store's counters every idlePollInterval, and more often while it has messages to group.
	idlePollInterval     = 500 * time.Millisecond
	groupingPollInterval = 50 * time.Millisecond

	// maxPlansAge is how often a server reads the plans even if none has changed, because some of [pendingPlans]
	// depends on the time.
	maxPlansAge = time.Minute
)

// pendingWork says which tasks of a server have something to do.
type pendingWork struct {
	grouped   int64 // the number up to which messages are grouped
	ungrouped bool  // there are messages to group, or to index again

	holdRequests bool // somebody waits for a server to read held messages on a broker: see hold_request.go
	pendingPlans
}

// pendingPlans is the part of [pendingWork] that comes from plans.
type pendingPlans struct {
	hasOpenPlans    bool            // some plan may still send something
	targetedBrokers map[string]bool // the brokers to which open plans send
	awaitsSilence   bool            // a finished replay will get no reports, and is watched for new failures instead
	awaitsOutcomes  bool            // a replayed message waits for its outcome
	noNews          bool            // a replayed message has the state [NoNews]
}

// workWatcher polls the database on behalf of a server's tasks, and wakes those that have work. A task that waits for
// it makes no queries meanwhile, which matters because several tasks exist once for each broker.
type workWatcher struct {
	db   database
	wake chan struct{} // see pollNow

	// Only poll uses these.
	counters    map[string]int64 // as of the last poll
	plansReadAt time.Time        // when it has last read the plans

	mu      sync.Mutex
	latest  pendingWork
	changed chan struct{} // closed when latest is replaced
}

func newWorkWatcher(db database) *workWatcher {
	return &workWatcher{db: db, wake: make(chan struct{}, 1), changed: make(chan struct{})}
}

// current returns the result of the last poll, and a channel that is closed after the next one.
func (w *workWatcher) current() (pendingWork, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest, w.changed
}

// await returns when due is true, or ctx ends.
func (w *workWatcher) await(ctx context.Context, due func(pendingWork) bool) {
	for ctx.Err() == nil {
		work, changed := w.current()
		if due(work) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// pollNow ends the pause before the next poll.
func (w *workWatcher) pollNow() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// pollAndPause is one run of the watcher's task. It pauses by itself, so that pollNow can end the pause.
func (w *workWatcher) pollAndPause(ctx context.Context) error {
	if err := w.poll(ctx); err != nil {
		return err
	}
	pause := idlePollInterval
	if work, _ := w.current(); work.ungrouped {
		pause = groupingPollInterval
	}
	select {
	case <-time.After(pause):
	case <-w.wake:
	case <-ctx.Done():
	}
	return nil
}

// poll reads the store's counters, and makes a further query only if they or the time suggest a change.
func (w *workWatcher) poll(ctx context.Context) error {
	const operation = "looking for work"
	work, _ := w.current()
	var counters map[string]int64
	err := w.db.ReadCounters(ctx, operation, w.db.scoped(func(t *tx) error {
		counters = maps.Clone(t.Counters)
		work.grouped = counters[counterGrouped]
		work.ungrouped = work.grouped < counters[counterArrived] || t.rereading()
		return nil
	}))
	if err != nil {
		return err
	}
	hasChanged := func(counter string) bool { return counters[counter] != w.counters[counter] }
	if hasChanged(counterPlanSaves) || time.Since(w.plansReadAt) > maxPlansAge {
		err := w.db.read(ctx, operation, func(t *tx) error {
			work.pendingPlans = loadPendingPlans(t)
			return nil
		})
		if err != nil {
			return err
		}
		w.plansReadAt = time.Now()
	}
	if work.holdRequests || hasChanged(counterHoldRequests) { // a request may have ended, or a new one has come
		err := w.db.read(ctx, operation, func(t *tx) error {
			work.holdRequests = len(queryMemos(t, memoHoldRequest, `LIMIT 1`)) > 0
			return nil
		})
		if err != nil {
			return err
		}
	}
	w.counters = counters
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.changed)
	w.latest = work
	w.changed = make(chan struct{})
	return nil
}

func loadPendingPlans(t *tx) pendingPlans {
	states := loadCounts(t).States
	pending := pendingPlans{targetedBrokers: map[string]bool{}, awaitsOutcomes: states[Sent]+states[Retrying] > 0, noNews: states[NoNews] > 0}
	for _, p := range openPlans(t) {
		pending.hasOpenPlans = true
		for _, target := range p.Targets {
			pending.targetedBrokers[target.Broker] = true
		}
	}
	pending.awaitsSilence = slices.ContainsFunc(latestPlans(t), func(p *planRecord) bool { return p.trial().awaitsSilence(t.Now) })
	return pending
}

// A server sends a heartbeat every heartbeatInterval, and counts as gone after heartbeatTimeout.
const (
	heartbeatInterval = 2 * time.Second
	heartbeatTimeout  = 15 * time.Second
)

// heartbeat records that this server is running, and for each queue that it empties, the error of that task. If staying
// is false, it records a clean stop instead: see [serverHistory.report].
func (s *Server) heartbeat(ctx context.Context, staying bool) error {
	if err := s.store.db.Standbys.Refresh(ctx); err != nil {
		return err
	}
	var arrivalsSeen failuredb.Progress
	var history serverHistory
	err := s.store.db.write(ctx, "reporting", func(t *tx) error {
		arrivalsSeen = t.Progress(counterArrived)
		t.RecordWrite()
		history = s.history.report(t, s.store.db.Standbys, staying)
		s.scheduler.offerHoldReads(t, staying) // says whether this server can read held messages for a plan
		queuesByError := map[string][]int64{}
		for _, d := range s.drains.current() {
			errorText := storedTrouble(s.tasks.ErrorOf(d.task()))
			queuesByError[errorText] = append(queuesByError[errorText], d.queueID)
		}
		for errorText, ids := range queuesByError {
			// An error does not overwrite another server's recent success with the same queue.
			t.Exec(`UPDATE {places} SET seen_at = $1, trouble = $2, seen_by = $4 WHERE id = ANY($3) AND ($2 = '' OR trouble <> '' OR seen_by = $4 OR seen_at < $5)`,
				microsOf(history.own.At), sanitize(errorText, maxNote), ids, s.Name(), microsOf(t.Now.Add(-3*heartbeatInterval)))
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.history = history
	// Another server may die together with the primary database, so this one also watches for the loss of messages that
	// others have stored. That is needless if servers wait for the standbys before they acknowledge a message, because
	// the broker then still has what the standbys lack.
	if !s.store.db.Standbys.Covered() {
		s.store.db.ExpectProgress(arrivalsSeen) // a later write that finds fewer arrivals reports a loss
	}
	return nil
}

// recordStop records a clean stop. Without that record, the stop counts as a kill, and the next start may suspect a
// restore from a backup. It tries several times, because the pool has dead connections after a switchover of the
// database.
func (s *Server) recordStop(ctx context.Context) {
	const tries = 5
	s.history.awaitPredecessors(context.WithoutCancel(ctx), s.store.db)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	for range tries {
		const staying = false
		err := s.heartbeat(ctx, staying)
		if err == nil {
			return
		}
	}
}

// standbyLogger returns a task that logs each change in what a failover would lose.
func (s *Server) standbyLogger() func(context.Context) error {
	var logged string
	return func(ctx context.Context) error {
		if err := s.store.db.Standbys.Refresh(ctx); err != nil {
			return err
		}
		text, warn := s.store.db.Standbys.Describe()
		switch {
		case text == logged: // no change
		case warn:
			s.tasks.Logger.Warn("holdfast: " + text)
		default:
			s.tasks.Logger.Info("holdfast: " + text)
		}
		logged = text
		return nil
	}
}
