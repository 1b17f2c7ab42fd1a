package app

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// A [Site] runs serve's work on its brokers. This file has its start, its scans for failure queues, and its metrics and
// health.

// minCostlyScanInterval is the shortest time between two scans on SQS and Pub/Sub, where listing the failure queues
// takes paid calls for each queue.
const minCostlyScanInterval = 5 * time.Minute

// SiteConfig says how a [Site] watches its brokers.
type SiteConfig struct {
	// Monitor returns the configuration of one broker's monitor.
	Monitor func(b *ServedBroker) BrokerMonitorConfig

	// Previous is the site that this one replaces. It may be nil.
	Previous *Site

	// NewCopyFolder makes a private folder for the temporary copy of dead letters that the console shows if serve only
	// watches. It may be nil.
	NewCopyFolder func() (string, error)

	Logger *slog.Logger
}

// Site is all that serve runs for one version of its configuration: the failure store's server, and for each broker a
// monitor (the doctor's polls) and a loop that scans for failure queues. A reload builds a new Site on the same
// connections. [Site.Run] starts the parts.
type Site struct {
	Service *StoreService
	Server  *failures.Server

	brokers []*siteBroker // the primary broker first
	logger  *slog.Logger
}

// siteBroker is a broker of a running site.
type siteBroker struct {
	*ServedBroker
	monitor *BrokerMonitor

	// A receipt is a consumer's report on a replayed message. Consumers in other namespaces need a binding to send
	// one: see [Site.bindReceipts].
	mu              sync.Mutex
	receiptErr      error    // why the consumers of some namespace cannot send receipts
	boundNamespaces []string // the namespaces whose consumers can; only scanLoop uses it, so it needs no lock
}

// Site opens the store and the brokers, which may be down. The site does not run yet.
func (svc *StoreService) Site(ctx context.Context, c SiteConfig) (*Site, error) {
	server, err := svc.Server(ctx, c.Logger)
	if err != nil {
		return nil, err
	}
	if c.Previous != nil {
		server.TakeOverFrom(c.Previous.Server) // so that it can end that server's alarm about failed writes
	}
	if err := checkNotWeaker(ctx, server, c.Previous != nil); err != nil {
		return nil, err
	}
	svc.logMode(c.Logger, server)
	svc.Config.Console.WriteError = server.WriteError // lets the console show that the store cannot be written
	svc.Config.logHostChanges(c.Previous, c.Logger)
	s := &Site{Service: svc, Server: server, logger: c.Logger}
	primary := svc.Config.PrimaryBroker()
	s.addBroker(primary, c)
	for _, b := range svc.Config.Brokers {
		if b != primary {
			s.addBroker(b, c)
		}
	}
	s.watchQueues()
	s.openMirror(ctx, c.NewCopyFolder) // the console's temporary copy of dead letters, if serve only watches
	return s, nil
}

// addBroker gives an opened broker its monitor. The primary broker must be added first.
func (s *Site) addBroker(b *ServedBroker, c SiteConfig) {
	cfg := c.Monitor(b)
	cfg.Browser = b.guard.broker
	cfg.VHost = VHostOf(b.Config.URL)
	cfg.Logger = c.Logger.With("broker", b.Name)
	isPrimary := len(s.brokers) == 0
	cfg.keepRunning = c.Previous != nil || !isPrimary
	if !isPrimary {
		cfg.storeMonitor = s.brokers[0].monitor
	}
	added := &siteBroker{ServedBroker: b, monitor: NewBrokerMonitor(cfg)}
	if c.Previous != nil {
		added.continueFrom(c.Previous)
	}
	s.brokers = append(s.brokers, added)
}

// continueFrom takes over what the previous site knew about the same broker.
func (b *siteBroker) continueFrom(previous *Site) {
	for _, old := range previous.brokers {
		if old.Name == b.Name && old.Config == b.Config {
			b.monitor.latest = old.monitor.lastResult() // so that a reload resets no alert
			b.guard.stopped = old.guard.stopped         // so that serve does not read again a queue where it has met live work
		}
	}
}

// Run works until ctx ends. It only fails if the configuration can never work.
func (s *Site) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var running sync.WaitGroup
	errs := make([]error, len(s.brokers))
	for i, b := range s.brokers {
		if b.finder.lookup != nil {
			running.Go(func() { s.recountLoop(ctx, b) })
		} else {
			running.Go(func() { s.scanLoop(ctx, b) })
		}
		running.Go(func() {
			errs[i] = b.monitor.Run(ctx)
			stop() // a monitor that fails ends the whole site
		})
	}
	if m := s.Service.mirror; m != nil {
		running.Go(func() {
			if err := m.Run(ctx); err != nil {
				s.logger.Error("holdfast: the console can no longer replay dead letters", "error", err)
			}
		})
	}
	err := s.Server.Run(ctx)
	stop()
	running.Wait()
	return errors.Join(append(errs, err)...)
}

// Troubles returns an error for each of the site's tasks that currently fails.
func (s *Site) Troubles() []failures.TaskError {
	all := s.Server.TaskErrors()
	for _, b := range s.brokers {
		all = append(all, b.troubles()...)
		if err := b.hostList.current().err; err != nil { // from listing the virtual hosts
			all = append(all, failures.TaskError{Broker: b.Name, Err: err})
		}
	}
	return all
}

// Trouble returns [Site.Troubles] as one error, or nil.
func (s *Site) Trouble() (all error) {
	for _, t := range s.Troubles() {
		all = errors.Join(all, t.Err)
	}
	return all
}

// storeWorks reports whether this process and its database work, whatever its brokers do.
func (s *Site) storeWorks() bool {
	return !slices.ContainsFunc(s.Server.TaskErrors(), func(t failures.TaskError) bool { return t.Broker == "" })
}

// firstScanRetry is the pause after a scan that has failed. It doubles with each further failure in a row, up to the
// usual interval.
const firstScanRetry = time.Second

// scanLoop lists and counts a broker's failure queues at intervals, until ctx ends. After each scan, it tells the
// server which queues the configuration's patterns match, so that the server moves their messages into the failure
// store. It also records in the store how many failed messages remain on the broker.
func (s *Site) scanLoop(ctx context.Context, b *siteBroker) {
	// The recorder writes the counts of the queues that stay on the broker into the store, as small records (memos).
	recorder := untakenRecorder{memos: s.Service.store.Memos, broker: b.ServedBroker}
	retry := firstScanRetry
	for {
		catalog := b.guard.newCatalog()
		before := b.finder.current()
		found := b.finder.scan(ctx, catalog, b.monitor.cfg.Timeout)
		bindCtx, cancel := context.WithTimeout(ctx, b.monitor.cfg.Timeout)
		b.guard.useCatalog(catalog) // the guard checks each queue before its messages are moved
		if ctx.Err() == nil {
			s.logChanges(b, before, found)
			s.Server.SetFoundQueues(b.Name, found.matchedNames())
			s.bindReceipts(bindCtx, b, found.namespaces)
		}
		cancel()
		pause := b.monitor.cfg.Every
		switch {
		case catalog.IsBilled(): // each request is paid for, so there are no early retries
			pause = max(pause, minCostlyScanInterval)
		case len(b.troubles()) > 0:
			pause = min(pause, retry)
			retry = 2 * pause
		default:
			retry = firstScanRetry
		}
		next := time.Now().Add(pause)
		longestInterval := pause + b.monitor.cfg.Timeout // from this scan to the end of the next
		recorder.recordWithRetries(ctx, found, longestInterval, next)
		b.recountUntil(ctx, next)
		if !wait.Sleep(ctx, time.Until(next)) || ctx.Err() != nil {
			return
		}
	}
}

// recountUntil counts the failure queues again during a long pause between two scans. That matters on SQS, where only
// new dead letters show that a service fails, and where counting is cheap although listing is not.
func (b *siteBroker) recountUntil(ctx context.Context, end time.Time) {
	countsCheaply := queues.ToolsOf(b.finder.driver).Sample != nil
	pause := max(b.monitor.cfg.Every, queueWatchInterval)
	for countsCheaply && time.Until(end) > pause && wait.Sleep(ctx, pause) {
		b.finder.recount(ctx, b.monitor.cfg.Timeout)
	}
}

// logChanges logs the queues that the patterns have begun or ceased to match, and the first of a series of failed
// scans.
func (s *Site) logChanges(b *siteBroker, before, now *foundQueues) {
	for _, queue := range now.matchedNames() {
		if _, known := before.matched[queue]; !known {
			s.logger.Info("holdfast: taking messages out of a queue that a pattern matches", "broker", b.Name, "queue", queue)
		}
	}
	for _, queue := range before.matchedNames() {
		if _, kept := now.matched[queue]; !kept {
			s.logger.Info("holdfast: leaving a queue that is gone or in use", "broker", b.Name, "queue", queue)
		}
	}
	hadFailed := before.err != nil && !errors.Is(before.err, errNotScanned)
	if now.err != nil && !hadFailed && b.HasPatterns() {
		s.logger.Error("holdfast: new queues may not be found", "broker", b.Name, "error", now.err)
	}
}

// bindReceipts lets the consumers of other namespaces reach serve's receipt queue, on which they report the outcome of
// replayed messages. A namespace is the prefix of the names that a set of consumers shares. Only RabbitMQ needs this: a
// parked queue's name has no such prefix there, so serve may take and replay the messages of consumers in any
// namespace.
func (s *Site) bindReceipts(ctx context.Context, b *siteBroker, namespaces []string) {
	driver, isRabbitMQ := b.guard.broker.(*rabbitmq.Broker)
	b.boundNamespaces = slices.DeleteFunc(b.boundNamespaces, func(bound string) bool { return !slices.Contains(namespaces, bound) })
	receiptQueue := sync.OnceValues(func() (string, error) { return s.Service.receiptQueue(ctx) })
	var errs error
	for _, namespace := range namespaces {
		if !isRabbitMQ || slices.Contains(b.boundNamespaces, namespace) {
			continue
		}
		queue, err := receiptQueue()
		if err == nil {
			err = driver.CollectFrom(ctx, queue, namespace)
		}
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("collecting receipts of the namespace %s on %s: %w", namespace, b.Name, err))
			continue
		}
		b.boundNamespaces = append(b.boundNamespaces, namespace)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// Log the first of a series of failures. At the start, the server may not have created or migrated the store yet.
	storeIsNotReady := errors.Is(errs, failures.ErrNoStore) || errors.Is(errs, failuredb.ErrNotMigrated)
	if errs != nil && b.receiptErr == nil && !storeIsNotReady {
		s.logger.Error("holdfast: replays to some queues get no receipts", "error", errs)
	}
	b.receiptErr = errs
}

// receiptQueue returns the configured name of the receipt queue, or else the one that the store has chosen.
func (svc *StoreService) receiptQueue(ctx context.Context) (string, error) {
	if svc.Config.ReceiptQueue != "" {
		return svc.Config.ReceiptQueue, nil
	}
	return svc.store.ReceiptQueue(ctx) // the store calls its receipt queue a box
}

// troubles returns what fails in the broker's scans: the list that its patterns need, or the binding of receipts.
func (b *siteBroker) troubles() (all []failures.TaskError) {
	if found := b.finder.current(); found.listFailedEntirely && b.HasPatterns() {
		all = append(all, failures.TaskError{Broker: b.Name, Err: fmt.Errorf("finding the queues of %s: %w", b.Name, found.err)})
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.receiptErr != nil {
		all = append(all, failures.TaskError{Broker: b.Name, Err: b.receiptErr})
	}
	return all
}

// untakenRecorder records in the failure store how many failed messages one broker has in queues that the store does
// not take. Lists of stored messages can then warn that they are incomplete. The record is a memo, which expires unless
// it is renewed.
type untakenRecorder struct {
	memos  failures.Memos
	broker *ServedBroker
	saved  failures.Memo // the last one written
}

// recordWithRetries calls record until it succeeds or the deadline has passed, because at the first start the store's
// tables may not exist yet. It drops the error: the server reports a database that fails.
func (r *untakenRecorder) recordWithRetries(ctx context.Context, found *foundQueues, interval time.Duration, deadline time.Time) {
	for {
		err := r.record(ctx, found, interval)
		if err == nil || !time.Now().Before(deadline) || ctx.Err() != nil {
			return
		}
		wait.Sleep(ctx, time.Second)
	}
}

// record stores the result of a scan, unless the last memo says the same and will outlast the next two scans. interval
// is the longest time from one scan to the next.
func (r *untakenRecorder) record(ctx context.Context, found *foundQueues, interval time.Duration) error {
	scan := storememo.Scan{Incomplete: found.err != nil && r.broker.HasPatterns()}
	for _, q := range found.untaken {
		scan.Queues = append(scan.Queues, storememo.Queue{Queue: q.Queue, Source: q.Source, Messages: q.Messages, MayBeLive: q.MayBeLive})
	}
	value, err := json.Marshal(scan)
	if err != nil {
		return err
	}
	if string(value) == r.saved.Value && time.Until(r.saved.Until) > 2*interval {
		return nil
	}
	const renewAfter = 5 * time.Minute // until then, the test above skips an unchanged result
	memo := failures.Memo{Kind: storememo.Untaken, Key: r.broker.Name, Value: string(value), Until: time.Now().Add(2*interval + renewAfter)}
	if err := r.memos.Set(ctx, memo); err != nil {
		return err
	}
	r.saved = memo
	return nil
}

// WatchBrokers reports the metrics of each broker until stop is called. They are labelled with the broker's name only
// if there are several brokers.
func (s *Site) WatchBrokers(t *telemetry.Telemetry) (stop func()) {
	var stops []func()
	for _, b := range s.brokers {
		stops = append(stops, t.WatchBroker(func() telemetry.BrokerSnapshot {
			metrics := b.monitor.Metrics()
			b.reportUnseenQueues(&metrics)
			alarms := s.Server.Alarms()
			b.addAlarms(&metrics, alarms)
			b.dropFindingsThatAlarmsCover(&metrics, alarms)
			if len(s.brokers) > 1 {
				metrics.Broker = b.Name
			}
			return metrics
		}))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// reportUnseenQueues keeps the metrics from looking healthy while serve cannot see its queues. The monitor cannot
// notice that, because it asks only about the work queues that serve has found.
func (b *siteBroker) reportUnseenQueues(metrics *telemetry.BrokerSnapshot) {
	// With no queue to ask about, the monitor would miss that the broker is down.
	if len(metrics.Queues) == 0 && b.watch.unreachable.Load() {
		metrics.Up = false
	}
	// The time of the last complete poll stands still while a failure queue cannot be counted.
	for _, since := range b.finder.current().uncountedSince {
		if since.Before(metrics.ExaminedAt) {
			metrics.ExaminedAt = since
		}
	}
}

// alarmStates gives the label "state" for those kinds of incident whose name differs from it.
var alarmStates = map[string]string{incident.Stalled: string(queuestate.NoConsumer), incident.Untaken: "dead_letters"}

// addAlarms exports serve's own verdict on each queue that it watches. alarms has the kind of each such queue's
// incident, or "" for none.
//
// Prometheus's alert rules follow that verdict. They judge a queue by its numbers only if it has no entry. So a queue
// that the configuration leaves out gets an entry without a state, which keeps those rules quiet.
func (b *siteBroker) addAlarms(metrics *telemetry.BrokerSnapshot, alarms map[incident.Source]string) {
	vhost := VHostOf(b.Config.URL)
	workQueueRoles := map[string]string{}
	for _, q := range metrics.Queues {
		_, watched := alarms[incident.Source{Broker: b.Name, Queue: q.Queue}]
		isWorkQueue := q.Role == string(doctor.RoleSource) || q.Role == string(doctor.RoleFetched) // subscribed to, or polled
		if q.VHost != vhost || !isWorkQueue {
			continue
		}
		workQueueRoles[q.Queue] = q.Role
		if !watched && b.isExcludedFromWatch(q.Queue) {
			metrics.Alarms = append(metrics.Alarms, telemetry.AlarmSnapshot{VHost: vhost, Queue: q.Queue, Role: q.Role})
		}
	}
	for source, kind := range alarms {
		if source.Broker == b.Name {
			role := cmp.Or(workQueueRoles[source.Queue], string(doctor.RoleSource))
			metrics.Alarms = append(metrics.Alarms, telemetry.AlarmSnapshot{VHost: vhost, Queue: source.Queue, Role: role, State: cmp.Or(alarmStates[kind], kind)})
		}
	}
}

// dropFindingsThatAlarmsCover removes the doctor's findings that a queue's state shows too, such as a missing consumer.
// It does so for the queues that serve watches, and for those that the configuration leaves out. The alert rule
// HoldfastFindings goes by this metric alone, so it could otherwise fire whatever serve's verdict on the queue is.
func (b *siteBroker) dropFindingsThatAlarmsCover(metrics *telemetry.BrokerSnapshot, alarms map[incident.Source]string) {
	if len(metrics.Findings) == 0 {
		return
	}
	vhost := VHostOf(b.Config.URL)
	report := b.monitor.lastResult().report
	report.Findings = slices.DeleteFunc(slices.Clone(report.Findings), func(f doctor.Finding) bool {
		queue := findings.QueueOf(f, vhost)
		_, watched := alarms[incident.Source{Broker: b.Name, Queue: queue}]
		if !findings.IsOfState(f) || queue == "" {
			return false
		}
		return watched || b.isExcludedFromWatch(queue)
	})
	metrics.Findings = countFindings(report)
}

// Metrics says what fails in the site, and how many failed messages it leaves on its brokers. fileRefused says that a
// changed configuration file could not be used, which only the caller knows.
func (s *Site) Metrics(fileRefused bool) telemetry.ServerSnapshot {
	metrics := telemetry.ServerSnapshot{Up: s.storeWorks(), ConfigRefused: fileRefused, Untaken: map[telemetry.BrokerQueue]int64{}}
	for _, t := range s.Troubles() {
		failing := telemetry.BrokerQueue{Broker: t.Broker, Queue: t.Queue}
		if t.Broker != "" && !slices.Contains(metrics.Failing, failing) {
			metrics.Failing = append(metrics.Failing, failing)
		}
	}
	for _, b := range s.brokers {
		for _, q := range b.finder.current().untaken {
			metrics.Untaken[telemetry.BrokerQueue{Broker: b.Name, Queue: q.Queue}] = q.Messages
		}
	}
	return metrics
}

// Handler serves the paths of [BrokerMonitor.Handler]. A site is ready while its database works, whatever the brokers
// do: a queue or a broker that one team has removed must not block a rollout of serve for all teams.
func (s *Site) Handler(metrics http.Handler) *http.ServeMux {
	return newMux(metrics, s.health, s.findings)
}

func (s *Site) health(now time.Time) healthResponse {
	h := s.brokers[0].monitor.health(now) // the primary broker
	for _, b := range s.brokers[1:] {
		other := b.monitor.health(now)
		h.Live = h.Live && other.Live
		h.Findings += other.Findings
	}
	h.Ready = s.storeWorks()
	if err := s.Trouble(); err != nil {
		h.Trouble = err.Error()
	}
	return h
}

func (s *Site) findings() (out findingsResponse, polled bool) {
	out, polled = s.brokers[0].monitor.findings()
	out.Others = map[string]findingsResponse{}
	for _, b := range s.brokers[1:] {
		out.Others[b.Name], _ = b.monitor.findings() // before the first poll, the report is empty and has no time
	}
	return out, polled
}
