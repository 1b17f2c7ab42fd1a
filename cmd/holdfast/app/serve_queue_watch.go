package app

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// A [queueWatch] polls the work queues of one broker, and hands their numbers to the store, which raises the alarms.
// serve_queue_choice.go decides which queues those are.

const (
	queueWatchInterval = 15 * time.Second // between the polls of the failure store's server, while no page is open
	queueWatchTimeout  = 15 * time.Second // for the questions about one queue
)

// queueWatch collects the numbers of one broker's work queues, such as their backlog and consumers. From those, the
// failure store's server judges each queue's state, and raises alarms.
//
// [surveyQueues] has the steps of one poll. serve_queue_choice.go chooses the queues, [queueWatch.poll] counts them,
// [queueWatch.addLimits] looks up their limits, and [queueWatch.addDeadLetters] adds their dead letters.
type queueWatch struct {
	console.Broker // its Look returns the doctor's last poll
	settings       watchSettings
	logger         *slog.Logger

	// shouldWatch chooses among all queues of the broker. If it is nil, serve does not discover queues by itself.
	shouldWatch func(queue string) bool

	// These give the results of the last scan for failure queues.
	drainedSources func() []string       // the work queues whose dead letters are taken
	failureSources func() failureSources // all work queues that have a failure queue
	lastScan       func() *foundQueues   // the failure queues that stay on the broker, with their counts

	onlyWatches bool   // no message is moved into a store
	temporary   bool   // it is that of `holdfast console`
	billed      bool   // each request to the broker is paid for
	host        string // how alarms name the broker

	// seen has the queues of earlier polls, to recognise new ones. It is nil until a list was complete.
	seen map[string]bool

	connectionLost bool          // the server cannot connect to the broker, whatever the management API says
	holdInterval   time.Duration // between two counts of a hold queue, where those cost money; otherwise 0

	demand   pageDemand
	polledAt time.Time // when its last poll ended

	pace     askingPace        // how many queues one poll reaches
	counter  *contents.Counter // counts held messages; nil before the first poll
	names    queueNameCache
	limitsAt map[string]time.Time          // when each queue's limits were looked up
	latest   atomic.Pointer[watchCoverage] // what the last poll has covered, and what it has missed

	unreachable atomic.Bool // at the last poll

	mu        sync.Mutex           // guards these two while a poll's questions run concurrently
	skipUntil map[string]time.Time // the queues that are not asked about for now
	answers   map[string]answer    // by queue
}

// newQueueWatch returns a watch that knows no failure queues, and discovers no queues. The caller replaces those
// defaults.
func newQueueWatch(b console.Broker) *queueWatch {
	if b.Look == nil {
		b.Look = func() console.Look { return console.Look{} }
	}
	return &queueWatch{
		Broker: b, pace: askingPace{queues: maxAskedQueues}, logger: slog.New(slog.DiscardHandler),
		drainedSources: func() []string { return nil }, failureSources: func() failureSources { return failureSources{} },
		lastScan:  func() *foundQueues { return &foundQueues{err: errNotScanned} },
		skipUntil: map[string]time.Time{}, limitsAt: map[string]time.Time{}, answers: map[string]answer{},
	}
}

// newQueueWatch returns the watch of b, with the settings of its entry in the configuration.
func (c *ServeConfig) newQueueWatch(b *ServedBroker, opened console.Broker) *queueWatch {
	w := newQueueWatch(opened)
	w.settings = b.watchSettings
	w.onlyWatches = c.OnlyWatches()
	if b.Name == DefaultBroker { // that name would tell people nothing
		w.host = hostOf(b.Config.URL)
	} else {
		w.host = b.Name
	}
	if c.namesNoQueue() || len(b.queuePatterns) > 0 {
		w.shouldWatch = b.watchesByPattern
	}
	return w
}

// watchQueues gives each broker a watch, and has the server poll them, whether or not anybody has the console open.
func (s *Site) watchQueues() {
	for _, b := range s.brokers {
		opened, _ := s.Service.Opened(b.Name) // StoreService.Server has opened all brokers
		opened.Look = b.consoleLook
		w := s.Service.Config.newQueueWatch(b.ServedBroker, opened)
		w.logger = s.logger
		w.drainedSources = b.deadLetterSources
		w.failureSources = func() failureSources { return b.finder.current().failureSources }
		w.lastScan = b.finder.current
		if w.billed = b.guard.broker.Traits().Billed; w.billed {
			w.holdInterval = minCostlyScanInterval
		}
		b.watch = w
	}
	s.Server.WatchQueues(s.pollWatches)
}

// pollWatches makes one poll for the server. failed is as in [surveyQueues].
func (s *Site) pollWatches(ctx context.Context, failed []incident.Source) incident.Survey {
	var due []*queueWatch
	hosts := map[string]string{}
	for _, b := range s.brokers {
		hosts[b.Name] = b.watch.host
		s.recountAfterMove(ctx, b)
		if b.watch.joinsPoll() {
			b.watch.connectionLost = cannotConnect(s.Server, b.Name)
			due = append(due, b.watch)
		}
	}
	survey := surveyQueues(ctx, s.Service.store, due, failed)
	survey.Hosts = hosts
	for _, w := range due {
		w.polledAt = time.Now()
		// `holdfast console` needs no list of the queues, so a list that fails proves no outage there.
		survey.Unreachable[w.Name] = !w.temporary && w.isUnreachable(survey.Queues)
		w.unreachable.Store(survey.Unreachable[w.Name])
	}
	return survey
}

// surveyQueues polls all watches concurrently, and returns their queues together with the doctor's findings. failed are
// the work queues of which the store has failed messages.
func surveyQueues(ctx context.Context, store *failures.Store, watches []*queueWatch, failed []incident.Source) incident.Survey {
	directory, _ := store.SourceQueues().Directory(ctx) // the server reports a database that fails
	survey := incident.Survey{Findings: map[string][]incident.DoctorFinding{}, Unreachable: map[string]bool{}}
	survey.Listings = make([]incident.Listing, len(watches))
	polled := make([][]incident.Queue, len(watches))
	looks := make([]console.Look, len(watches))
	var asking sync.WaitGroup
	for i, w := range watches {
		looks[i] = w.Look()
		asking.Go(func() {
			stored := storedOn(w.Name, directory, failed)
			polled[i] = w.poll(ctx, looks[i], stored)
			w.addLimits(ctx, polled[i], stored, looks[i])
			survey.Listings[i], polled[i] = w.addDeadLetters(polled[i], stored)
			w.noteNew(polled[i], looks[i])
		})
	}
	asking.Wait()
	for i, w := range watches {
		if look := looks[i]; look.Facts != nil && look.Err == nil {
			survey.Findings[w.Name] = w.findingsOf(look, polled[i])
			findings.AddToQueues(polled[i], look.Report, look.VHost)
		}
	}
	survey.Queues = slices.Concat(polled...)
	return survey
}

// findingsOf returns the doctor's findings that matter for alarms: the acute ones, which are announced, and those that
// explain the state of a watched queue. It leaves out those about ignored queues.
func (w *queueWatch) findingsOf(look console.Look, watched []incident.Queue) []incident.DoctorFinding {
	return slices.DeleteFunc(findings.Of(look.Report, look.VHost), func(f incident.DoctorFinding) bool {
		// OfState says that a queue's state shows the same problem as the finding.
		isEvidence := f.OfState && slices.ContainsFunc(watched, func(q incident.Queue) bool { return q.Queue == f.Queue })
		matters := f.Acute || isEvidence
		isIgnored := f.Queue != "" && matchesAny(w.settings.ignored, f.Queue)
		return !matters || isIgnored
	})
}

// noteNew sets IsNew on the queues that earlier polls have not seen. A backlog without a consumer raises no alarm if
// its queue seems long abandoned, but a new queue cannot be that.
func (w *queueWatch) noteNew(all []incident.Queue, look console.Look) {
	for i, q := range all {
		all[i].IsNew = w.seen != nil && !w.seen[q.Queue]
	}
	lastScan := w.lastScan()
	failureScanFailed := lastScan.err != nil && len(lastScan.left) == 0
	isPartial := w.whyListIsIncomplete(&brokerView{Look: look}) != nil || failureScanFailed
	if w.seen == nil && isPartial {
		return // the queues that this list lacks would later seem new
	}
	// Nothing else removes deleted queues from w.seen. Once it is very large, it starts again with those of this poll.
	if w.seen == nil || len(w.seen) > 10*maxWatchedQueues {
		w.seen = map[string]bool{}
	}
	for _, q := range all {
		w.seen[q.Queue] = true
	}
	for name := range listedQueues(look) { // also unwatched ones, which may be recognised as work queues later
		w.seen[name] = true
	}
}

// This section has one poll of a [queueWatch]: it gets the numbers of each watched queue. On RabbitMQ, most come from
// the doctor's last snapshot of the management API. For the rest, the watch asks the driver about one queue at a time,
// which is called a question here. Questions are limited in number and time, so many queues take turns.
//
// If a queue's consumers may use Holdfast (its reason is at least usesHoldfast), the watch also counts its hold queue.

const (
	maxConcurrentQuestions = 4

	// maxAskedQueues bounds the queues that one poll asks about.
	maxAskedQueues = 200

	// askingTime is how long a poll goes on starting new questions. Each question has its own timeout, so that none
	// fails only because it came last.
	askingTime = 10 * time.Second

	// missingQueueInterval is the time between two questions about a missing queue on RabbitMQ, which logs an error for
	// each.
	missingQueueInterval = 2 * time.Minute
)

// answer is what is kept of the last question about a queue.
type answer struct {
	at     time.Time
	exists bool
	held   *contents.Held // the last count of its hold queue; nil before the first
}

// poll returns the watched queues with their numbers. look is the doctor's last poll. If a queue needs a question and
// its turn has not come, its numbers stay unknown.
func (w *queueWatch) poll(ctx context.Context, look console.Look, stored storedQueues) []incident.Queue {
	view := newBrokerView(look)
	if w.counter == nil {
		w.counter = &contents.Counter{Driver: w.Driver, Holds: contents.HoldsOf(w.Driver)}
	}
	// Ask again about a skipped queue once its time has come, or as soon as the management API shows that it exists.
	maps.DeleteFunc(w.skipUntil, func(name string, at time.Time) bool {
		isRunning := view.listed[name] != nil && view.listed[name].State == "running"
		return time.Now().After(at) || isRunning
	})
	watched := w.choose(ctx, view, stored)
	maps.DeleteFunc(w.answers, func(name string, _ answer) bool { return watched[name] == notWatched })
	ranked := watched.ranked()
	all := make([]incident.Queue, min(len(ranked), maxWatchedQueues))
	var toAskAbout []*incident.Queue
	for i := range all {
		name := ranked[i]
		q := &all[i]
		*q = uncountedQueue
		q.Source = incident.Source{Broker: w.Name, Queue: name}
		q.Guessed = watched[name] == mayHaveService // it may never have had a consumer
		q.MaxWait = w.settings.maxWaitOf(name)
		q.Ignored = matchesAny(w.settings.ignored, name)
		q.MayHoldDelayedTasks = view.withDelayedTasks[name]
		// The held messages that have used up their attempts. A question may replace this number.
		q.HeldFailed, q.Hold = w.lastHoldCount(name, watched[name])
		view.fillInNumbers(q) // from the management API
		if w.connectionLost {
			q.Ready = incident.Unknown // ask the driver, so that the management API's number does not hide the outage
		}
		if q.Ready == incident.Unknown || watched[name] >= usesHoldfast {
			toAskAbout = append(toAskAbout, q)
		}
	}
	w.askInTurn(ctx, toAskAbout, watched, view)
	w.noteCoverage(ranked, view)
	return all
}

// askingPace is the speed of the last poll in which the broker was reachable.
type askingPace struct {
	queues int // how many queues one poll can ask about
	took   time.Duration
}

// extraWait estimates how much longer than one interval each of n queues waits for its turn. It is 0 if one poll
// reaches all of them. It assumes that a poll takes at least half of askingTime.
func (p askingPace) extraWait(n int) time.Duration {
	skippedPolls := time.Duration((n - 1) / p.queues)
	timePerPoll := queueWatchInterval + max(p.took, askingTime/2)
	return skippedPolls * timePerPoll
}

// askInTurn asks the driver about as many of the queues as the limits allow, and fills in their numbers. It begins with
// those that have waited longest for their turn, and leaves the rest unchanged.
func (w *queueWatch) askInTurn(ctx context.Context, all []*incident.Queue, watched watchList, view *brokerView) {
	slices.SortStableFunc(all, func(a, b *incident.Queue) int { return w.answers[a.Queue].at.Compare(w.answers[b.Queue].at) })
	hasNumbers := func(q *incident.Queue) bool { return q.Ready != incident.Unknown }
	withoutNumbers := slices.DeleteFunc(slices.Clone(all), hasNumbers)
	allNames := slices.Collect(maps.Keys(view.listed))
	semaphore := make(chan struct{}, maxConcurrentQuestions)
	var asking sync.WaitGroup
	began := time.Now()
	reached := maxAskedQueues
	for i, q := range all[:min(len(all), maxAskedQueues)] {
		semaphore <- struct{}{}
		if i > 0 && time.Since(began) >= askingTime {
			reached = i
			break
		}
		asking.Go(func() {
			defer func() { <-semaphore }()
			ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout)
			defer cancel()
			w.askAboutWorkQueue(ctx, q, watched[q.Queue], view)
			if watched[q.Queue] >= usesHoldfast {
				w.askAboutHoldQueue(ctx, q, view, allNames)
			}
		})
	}
	asking.Wait()
	if !slices.ContainsFunc(all, func(q *incident.Queue) bool { return q.Trouble == incident.Unreachable }) {
		w.pace = askingPace{queues: reached, took: time.Since(began)}
	}
	for _, q := range withoutNumbers {
		q.Every = w.pace.extraWait(len(all)) // added to the interval, because these get numbers only in their turn
	}
}

// askAboutWorkQueue counts the work queue q, and records when it did so. It also decides whether a missing queue counts
// as deleted, which means that nobody expects it any more. A queue that the configuration names is always expected.
func (w *queueWatch) askAboutWorkQueue(ctx context.Context, q *incident.Queue, why watchReason, view *brokerView) {
	listed := view.listed[q.Queue]
	// A question over AMQP counts as a use, and would keep a queue with x-expires from expiring.
	if listed == nil || !expires(listed) {
		w.countWorkQueue(ctx, q)
	}
	if why < usesHoldfast && q.Totals != nil { // another library's consumer of an ordered queue holds nothing in place
		q.Totals.KeepsOrder = false
	}
	// RabbitMQ also calls a queue missing while its node is down. So there, a queue of Holdfast's consumers counts as
	// gone only if the management API confirms that. Any other queue counts as gone unless that API lists it.
	isRabbitMQ := view.VHost != ""
	needsConfirmation := isRabbitMQ && why >= usesHoldfast
	gone := listed == nil
	if needsConfirmation {
		gone = view.lacks(q.Queue)
	}
	if q.Trouble == incident.Missing && why != isNamed && gone {
		q.Trouble = incident.Deleted
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	exists := q.Trouble != incident.Deleted && q.Trouble != incident.Missing
	w.answers[q.Queue] = answer{at: time.Now(), exists: exists, held: w.answers[q.Queue].held}
}

// countWorkQueue asks the driver for the queue's running totals if it has those, and for its depth unless the totals
// include that. If the totals fail, the queue is judged by its depth alone.
func (w *queueWatch) countWorkQueue(ctx context.Context, q *incident.Queue) {
	if count := queues.ToolsOf(w.Driver).Sample; count != nil {
		if totals, err := count(ctx, q.Queue); err == nil && !totals.HasNoReader { // serve misses only a consumer that it has seen
			q.Totals = &totals
		}
	}
	if q.Totals != nil && q.Totals.Ready.Known() {
		q.Ready = q.Totals.Ready.Or(incident.Unknown)
		q.Consumers = q.Totals.Consumers.Or(incident.Unknown)
		return
	}
	counted := w.count(ctx, q.Queue)
	q.Ready = counted.Ready
	q.Consumers = counted.Consumers
	q.Trouble = counted.Trouble
	q.Error = counted.Error
	q.HidesInPlace = counted.HidesInPlace
}

var uncountedQueue = incident.Queue{Ready: incident.Unknown, Consumers: incident.Unknown, Held: incident.Unknown}

// count asks the driver for a queue's depth, unless the queue is being skipped.
func (w *queueWatch) count(ctx context.Context, queue string) incident.Queue {
	q := uncountedQueue
	if w.isSkipped(queue) {
		return q
	}
	depth, err := w.Driver.Depth(ctx, queue)
	if depth.Retained { // the name is that of a topic, which keeps consumed messages and has no backlog of its own
		err = broker.ErrMissing
	}
	q.SetDepth(depth, err)
	const noDelay = 0
	w.scheduleNextQuestion(queue, q.Trouble, noDelay)
	return q
}

func (w *queueWatch) isSkipped(queue string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, skipped := w.skipUntil[queue]
	return skipped
}

// scheduleNextQuestion has the next polls skip a queue for delay, which may be 0. The trouble of the last question can
// change that delay.
func (w *queueWatch) scheduleNextQuestion(queue string, trouble incident.Trouble, delay time.Duration) {
	switch {
	case trouble == incident.Unreachable: // ask again in the next poll
		return
	case trouble == incident.Missing && w.Look().VHost != "": // on RabbitMQ
		delay = max(delay, missingQueueInterval)
	case trouble == incident.Uncounted: // the broker cannot count it; this delay is 0 unless questions cost money
		delay = w.holdInterval
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.skipUntil[queue] = time.Now().Add(delay)
}

// A work queue whose messages are held looks empty, so a [queueWatch] counts the hold queue too.

// askAboutHoldQueue counts the held messages of q. Where a count costs money, the hold queue is skipped for some polls,
// and q gets the last count. allNames are the queues that RabbitMQ lists.
func (w *queueWatch) askAboutHoldQueue(ctx context.Context, q *incident.Queue, view *brokerView, allNames []string) {
	hold := w.Driver.HoldPlace(q.Queue)
	w.mu.Lock()
	held := w.answers[q.Queue].held
	w.mu.Unlock()
	if held == nil || !w.isSkipped(hold) || w.countsHoldForPage(q.Queue) {
		request := contents.HoldCount{QueueNames: allNames, Reading: w.holdReading()}
		if listed := view.listed[hold]; listed != nil {
			request.Listed = queues.FailureQueue{Messages: int(listed.Messages), Unacked: int(listed.Unacked), Counted: true}
			request.ListedAt = view.Facts.RabbitMQ.AskedAt
		}
		held = new(w.counter.Held(ctx, q.Queue, request))
		w.scheduleNextQuestion(hold, incident.TroubleOf(held.Err), w.holdInterval)
		w.keepHeld(q.Queue, held)
	}
	held.AddTo(q)
	if errors.Is(held.Err, broker.ErrMissing) && view.lacks(hold) { // AMQP and the management API agree that there is none
		q.Held = 0
	}
}

func (w *queueWatch) keepHeld(queue string, held *contents.Held) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.answers[queue]
	last.held = held
	w.answers[queue] = last
}

// lastHoldCount returns how many of a queue's held messages had used up their attempts at the last count, and what else
// that has shown. A poll reports it unless it counts the hold queue again.
func (w *queueWatch) lastHoldCount(queue string, why watchReason) (*queues.FailedCount, incident.HoldDetail) {
	switch held := w.answers[queue].held; {
	case why < usesHoldfast: // it has no hold queue, as far as serve knows
		return &queues.FailedCount{}, incident.HoldDetail{}
	case held == nil: // it has not been counted yet
		return new(queues.CountFailed(queues.Uncounted)), incident.HoldDetail{}
	default:
		return &held.Failed, held.Detail()
	}
}

const (
	// limitsLifetime is how long the limits of a queue that can be paused, such as its TTL, are reused. They decide
	// whether a pause is safe.
	limitsLifetime = time.Minute

	// alarmLimitsLifetime is the same for a queue that may raise an alarm. Its limits only add a sentence to the alarm.
	alarmLimitsLifetime = 10 * time.Minute
)

// addLimits looks up the limits, such as a TTL, of the queues that can be paused or may raise an alarm. They are
// stored, so that a command with only the database can tell whether a pause would lose messages, and an alarm can say
// what the broker will delete.
func (w *queueWatch) addLimits(ctx context.Context, all []incident.Queue, stored storedQueues, look console.Look) {
	ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/2)
	defer cancel()
	listed := listedQueues(look)
	maps.DeleteFunc(w.limitsAt, func(name string, at time.Time) bool {
		lifetime := alarmLimitsLifetime
		if slices.Contains(stored.controlled, name) {
			lifetime = min(lifetime, max(limitsLifetime, w.holdInterval)) // holdInterval is long where requests cost money
		}
		return time.Since(at) > lifetime
	})
	for i, q := range all {
		// A lookup counts as a use, and would keep a queue with x-expires from expiring.
		wouldBeKeptAlive := listed[q.Queue] != nil && expires(listed[q.Queue])
		wantedForAlarm := slices.Contains(stored.unwell, q.Queue) && q.Ready != incident.Unknown && !wouldBeKeptAlive
		wanted := slices.Contains(stored.controlled, q.Queue) || wantedForAlarm
		_, isCached := w.limitsAt[q.Queue]
		if isCached || q.Trouble == incident.Unreachable || !wanted {
			continue
		}
		limits := queues.GatherForPause(ctx, w.Driver, w.Rules, q.Queue)
		if ctx.Err() != nil {
			return
		}
		all[i].Limits = limits
		w.limitsAt[q.Queue] = time.Now()
	}
}

// These functions decide whether serve has lost a whole broker, after a poll by its [queueWatch].

// isUnreachable reports whether serve has lost sight of the broker. That takes two things: none of its work queues in
// polled has a number, and something shows that the broker or the login fails.
func (w *queueWatch) isUnreachable(polled []incident.Queue) bool {
	answered := slices.ContainsFunc(polled, func(q incident.Queue) bool {
		return q.Broker == w.Name && q.Ready != incident.Unknown && !q.KeepsDeadLetters
	})
	if answered {
		return false
	}
	if w.connectionLost || w.cannotListQueues() {
		return true
	}
	refused := slices.ContainsFunc(polled, func(q incident.Queue) bool { return q.Broker == w.Name && q.Trouble == incident.Refused })
	return w.onlyWatches && refused
}

// cannotListQueues reports whether a serve that only watches has failed to list the broker's queues. Other serves
// notice a lost broker when they fail to take messages from it, but this one takes none.
func (w *queueWatch) cannotListQueues() bool {
	look := w.Look()
	polledWithoutAPI := look.Facts != nil && look.Facts.RabbitMQ == nil
	managementAPIFails := look.VHost != "" && (look.Err != nil || polledWithoutAPI)
	listFails := w.names.err != nil || managementAPIFails
	return w.onlyWatches && listFails
}

// cannotConnect reports whether one of the server's tasks, such as a drain, cannot connect or log in to the broker.
func cannotConnect(server *failures.Server, brokerName string) bool {
	return slices.ContainsFunc(server.TaskErrors(), func(t failures.TaskError) bool {
		return t.Broker == brokerName && (errors.Is(t.Err, broker.ErrUnreachable) || errors.Is(t.Err, broker.ErrCredentials))
	})
}
