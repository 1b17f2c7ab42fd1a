package failures

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

// A stored message has its queue's resolved name, such as shop-orders, while people write shop/orders in filters, teams
// and grants. A transaction cannot ask a broker, so each server looks up the spellings of the queues that the store
// knows, and keeps them in a memo for each broker.

const (
	// counterQueueNames is zero while there is no such memo, which spares most stores a query.
	counterQueueNames = "queue names"

	// keepQueueNames is in effect for ever, because stored messages can outlast their server.
	keepQueueNames = 100 * 365 * day

	// namesPollInterval is how often a server checks for new queues, and namesMaxAge how often it asks about each again.
	namesPollInterval = 2 * time.Second
	namesMaxAge       = time.Hour

	// namesRetryAge replaces namesMaxAge for a queue that does not exist yet.
	namesRetryAge = 5 * time.Minute

	// maxNamesPerPoll keeps a broker with many queues from delaying the answer for one that has just failed.
	maxNamesPerPoll = 50
)

// queueNames asks the database once in a transaction, so its first call must not be within [sqldb.Tx.Each].
func (t *tx) queueNames() resolve.Table {
	if t.loadedNames != nil || t.Counters[counterQueueNames] == 0 {
		return t.loadedNames
	}
	t.loadedNames = resolve.Table{}
	for _, m := range queryMemos(t, storememo.QueueNames, "") {
		t.noteDamage(storememo.QueueNames, t.loadedNames.Add(m.Key, m.Value))
	}
	return t.loadedNames
}

// nameFinder keeps the spellings of one broker's queues up to date.
type nameFinder struct {
	db     database
	broker string
	driver any
	tasks  *periodicTasks

	askAgainAt map[string]time.Time // by name
	hasWarned  bool
}

// findQueueNames runs until ctx ends. It returns at once for a broker on which each queue has one spelling.
func (s *Server) findQueueNames(ctx context.Context, b *Broker) {
	f := &nameFinder{db: s.store.db, broker: b.Name, driver: b.unwrapped(), tasks: s.tasks, askAgainAt: map[string]time.Time{}}
	t := task{name: "looking up the names of queues on " + b.Name, broker: b.Name}
	if _, spells := f.driver.(resolve.Speller); spells {
		s.tasks.Repeat(ctx, t, namesPollInterval, f.poll)
	} else if resolve.HasTopics(f.driver) {
		_ = s.tasks.RetryUntilDone(ctx, t, func() error { return f.save(ctx, nil) }) // it only fails when ctx ends
	}
}

func (f *nameFinder) poll(ctx context.Context) error {
	var due []string
	var isStored bool
	err := f.db.read(ctx, "listing the names of queues", func(t *tx) error {
		due = f.dueNames(t)
		_, isStored = t.queueNames()[f.broker]
		return nil
	})
	if err != nil || len(due) == 0 && isStored {
		return err
	}
	var answers []nameAnswer
	var lookupErr error
	for _, name := range due {
		var answer nameAnswer
		if answer, lookupErr = f.lookUp(ctx, name); lookupErr != nil {
			break
		}
		answers = append(answers, answer)
	}
	if err := f.save(ctx, answers); err != nil {
		return err
	}
	for _, a := range answers {
		f.askAgainAt[a.name] = time.Now().Add(a.validFor)
	}
	return lookupErr
}

// dueNames begins with the names in the teams' filters, so that a team owns its queue before that first fails.
// Those of sensitive_keys follow, so that stored secrets are hidden soon.
func (f *nameFinder) dueNames(t *tx) (due []string) {
	names := slices.Concat(t.rules().teams.index.ExactNames(), exactSecretNames(t))
	for _, known := range t.knownSources() {
		if known.Broker == f.broker {
			names = append(names, known.Queue)
		}
	}
	if t.HasSourceQueues() {
		names = append(names, queryColumn[string](t, `SELECT queue FROM {source_states} WHERE broker = $1`, f.broker)...)
	}
	names = append(names, queryColumn[string](t, `SELECT queue FROM {places} WHERE broker = $1`, f.broker)...)
	for _, name := range names {
		isDue := name != "" && time.Now().After(f.askAgainAt[name])
		if isDue && len(due) < maxNamesPerPoll && !slices.Contains(due, name) {
			due = append(due, name)
		}
	}
	return due
}

// nameAnswer is what a broker has said about a name.
type nameAnswer struct {
	name, queue string
	others      []string
	validFor    time.Duration

	// isComplete says that the queue has no spellings beside these. A deleted queue keeps the ones that it had.
	isComplete bool

	// isRefused says that the name no longer means any queue.
	isRefused bool
}

// lookUp only fails if the broker does not answer.
func (f *nameFinder) lookUp(ctx context.Context, name string) (nameAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	queue, others, err := resolve.Spellings(ctx, f.driver.(resolve.Speller), name)
	a := nameAnswer{name: name, queue: queue, others: others, validFor: namesMaxAge, isComplete: err == nil}
	switch {
	case err == nil:
	case resolve.IsRefusal(err):
		a.isRefused = len(others) == 0
	case errors.Is(err, broker.ErrMissing):
		a.validFor = namesRetryAge
	case errors.Is(err, broker.ErrPermission):
		f.warnOnce(name, err)
	default:
		return a, err
	}
	return a, nil
}

func (f *nameFinder) warnOnce(name string, err error) {
	if !f.hasWarned {
		f.tasks.Logger.Warn("holdfast: filters, teams and grants may miss other spellings of some queues, because serve may not look them up",
			"broker", f.broker, "queue", name, "error", err)
	}
	f.hasWarned = true
}

func (a nameAnswer) applyTo(resolved map[string]string) {
	if a.isRefused {
		delete(resolved, a.name)
	}
	if a.isComplete && a.name == a.queue {
		maps.DeleteFunc(resolved, func(name, queue string) bool { return queue == a.queue || name == a.queue })
	}
	for _, other := range a.others {
		resolved[other] = a.queue
	}
}

// save writes only what has changed.
func (f *nameFinder) save(ctx context.Context, answers []nameAnswer) error {
	return f.db.write(ctx, "recording the names of queues", func(t *tx) error {
		before := t.queueNames()
		was, isStored := before[f.broker]
		known := resolve.NewKnown(f.driver)
		maps.Copy(known.Resolved, was.Resolved)
		for _, a := range answers {
			a.applyTo(known.Resolved)
		}
		if isStored && maps.Equal(known.Resolved, was.Resolved) {
			return nil
		}
		spareReassigned(t, f.broker, before, resolve.Table{f.broker: known})
		setMemo(t, Memo{Kind: storememo.QueueNames, Key: f.broker, Value: t.EncodeRecord(known), Until: t.Now.Add(keepQueueNames)})
		t.NextID(counterQueueNames)
		after := resolve.Table{}
		maps.Copy(after, before)
		after[f.broker] = known
		if noteSecrets(t, loadPolicy(t), after) {
			hideAgain(t, systemAct)
		}
		return nil
	})
}

// spareReassigned is for a new spelling that gives stored messages to another team. That may have a shorter retention,
// and must be warned first, as after a change of the teams.
func spareReassigned(t *tx, brokerName string, before, after resolve.Table) {
	rules := t.rules()
	waits := rules.policy.retentions(Waiting)
	if len(waits) == 0 || !t.hasTeams() {
		return
	}
	index := rules.teams.index
	changesTeam := func(s placedSource) bool {
		return s.Broker == brokerName && index.Of(before, s.Broker, s.Queue) != index.Of(after, s.Broker, s.Queue)
	}
	if slices.ContainsFunc(t.knownSources(), changesTeam) {
		spareWaiting(t, slices.Max(waits))
	}
}

// resolvedNamesByPlace resolves names for the broker of each drained queue.
func resolvedNamesByPlace(t *tx, names []string) map[int64][]string {
	if len(names) == 0 || len(t.queueNames()) == 0 {
		return nil
	}
	resolved := map[int64][]string{}
	for _, place := range loadDrainedQueues(t) {
		for _, name := range names {
			resolved[place.id] = append(resolved[place.id], t.queueNames().Queue(place.Broker, name))
		}
	}
	return resolved
}

// namesExactly reports whether a condition has the name of one queue, and no pattern.
func namesExactly(c *filter.Node) bool { return c.Is("queue", "place") && !c.Wild() && c.Value != "" }

// matchesSource tests queue: for the messages of one queue.
func (s *messageSearch) matchesSource(c *filter.Node, in Source) bool {
	onlyReads := s.topicGroups != nil
	isSparedList := !onlyReads && s.names[in.Broker].HasLists && c.SparesList(in.Queue)
	return isSparedList || c.MatchesSource(s.names, in.Broker, in.Queue) || slices.Contains(s.topicGroups[c.Value], in)
}

// selectedNames returns the exact names that f asks for, also under two negations.
func (f Filter) selectedNames() (names []string) {
	for _, part := range f.parts() {
		for c := range part.Conditions() {
			if c.Is("queue") && namesExactly(c) && !c.Negated && !slices.Contains(names, c.Value) {
				names = append(names, c.Value)
			}
		}
	}
	return names
}

// groupsOfTopics returns the groups of each topic that a filter asks for. The result is never nil.
func groupsOfTopics(t *tx, f Filter) map[string][]Source {
	groups := map[string][]Source{}
	for _, topic := range f.selectedNames() {
		for brokerName, queues := range queuesByBroker(t) {
			for _, group := range t.queueNames().Groups(brokerName, topic, queues) {
				groups[topic] = append(groups[topic], Source{brokerName, group})
			}
		}
	}
	return groups
}

// queuesByBroker returns the queues that have failed, on the brokers that have topics.
func queuesByBroker(t *tx) map[string][]string {
	queues := map[string][]string{}
	for brokerName, known := range t.queueNames() {
		if !known.HasTopics {
			continue
		}
		for _, s := range t.knownSources() {
			if s.Broker == brokerName {
				queues[brokerName] = append(queues[brokerName], s.Queue)
			}
		}
	}
	return queues
}

// topicInPlanError returns nil unless a plan that has found no message was given a topic. A list shows the messages of
// all its groups, but a plan takes only those of a group that it names.
func topicInPlanError(ctx context.Context, db database, f Filter) error {
	var topic resolve.Name
	err := db.read(ctx, "listing the groups of a topic", func(t *tx) error {
		groups := groupsOfTopics(t, f)
		for _, name := range f.selectedNames() {
			topic = resolve.Name{Queue: name}
			for _, in := range groups[name] {
				if t.scope.has(in) && !slices.Contains(topic.Groups, in.Queue) {
					topic.Groups = append(topic.Groups, in.Queue)
				}
			}
			if len(topic.Groups) > 0 {
				break
			}
		}
		return nil
	})
	if err != nil || len(topic.Groups) == 0 {
		return err
	}
	slices.Sort(topic.Groups)
	return errorf(ErrNotFound, "%s", topic.Choice())
}
