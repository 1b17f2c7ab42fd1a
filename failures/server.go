package failures

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// A [Server] runs the store's background tasks, each in a goroutine that repeats it. [Server.Run] lists them. One task
// polls the database, and wakes the others when they have work ([workWatcher]).

// Server does the background work of a store. It takes messages out of queues, groups them, carries out plans, sends
// notifications, and removes old data. Several may serve one store.
type Server struct {
	store                  *Store
	policy                 *Policy // from the configuration; may be nil
	configuredReceiptQueue string  // [ServerConfig].ReceiptQueue; may be empty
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
		if b.Name == "" || b.Driver == nil || brokers[b.Name] != nil {
			return nil, errorf(ErrInvalid, "each broker needs a driver and a name of its own: check %q", b.Name)
		}
		brokers[b.Name] = &b
	}
	if err := c.Policy.checkSensitiveKeys(c.Brokers); err != nil {
		return nil, err
	}
	host, _ := os.Hostname() // the name is unique without it
	tasks := periodic.New(cmp.Or(c.Logger, slog.Default()), taskOpenStore)
	work := newWorkWatcher(s.db)
	incidents := newIncidentWatcher(s.db, c, brokers, tasks.Logger)
	return &Server{
		store: s, policy: c.Policy, configuredReceiptQueue: c.ReceiptQueue, brokers: brokers,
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
			store: s, brokers: brokers, tasks: tasks, turns: newIngestTurns(s.db.Tables, work),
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

// Name returns the name under which plans and the audit log show this server.
func (s *Server) Name() string { return s.scheduler.serverName }

// Run creates or migrates the store, and works until ctx ends. It waits for a database or a
// broker that is down. It only returns an error if it can never open the store.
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
	every(queuePollInterval, taskWatchQueues.name, s.incidents.watchQueues)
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
	if _, hasReceipts := tracker.Driver.(broker.Collector); hasReceipts && !tracker.NoReceipts {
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
