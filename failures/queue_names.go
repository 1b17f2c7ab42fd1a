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

// On some brokers, a queue has several spellings. A stored message has the resolved name, such as shop-orders on SQS,
// while people write shop/orders in filters, teams and grants. A transaction cannot ask a broker. So each server looks
// up the spellings of the queues that the store knows, and stores them in one [Memo] for each broker.

const (
	// counterQueueNames counts the changes of these memos. While it is zero, as in most stores, no query is needed.
	counterQueueNames = "queue names"

	// keepQueueNames is the lifetime of the memos. It amounts to for ever, because stored messages can outlast their
	// server.
	keepQueueNames = 100 * 365 * day

	// namesPollInterval is how often a server checks for new queues, and namesMaxAge how often it asks about each again.
	namesPollInterval = 2 * time.Second
	namesMaxAge       = time.Hour

	// namesRetryAge replaces namesMaxAge for a queue that does not exist yet.
	namesRetryAge = 5 * time.Minute

	// maxNamesPerPoll keeps a broker with many queues from delaying the answer for one that has just failed.
	maxNamesPerPoll = 50
)

// queueNames returns the known spellings, by broker. Its first call in a transaction makes a query, so that call must
// not be within a callback of [sqldb.Tx.Each].
func (t *tx) queueNames() resolve.Table {
	if t.loadedNames != nil || t.Counters[counterQueueNames] == 0 {
		return t.loadedNames
	}
	t.loadedNames = resolve.Table{}
	for _, m := range queryMemos(t, storememo.QueueNames, "") {
		t.failIfDamaged(storememo.QueueNames, t.loadedNames.Add(m.Key, m.Value))
	}
	return t.loadedNames
}

// nameFinder keeps the spellings of one broker's queues up to date.
type nameFinder struct {
	db     database
	broker string
	driver broker.Driver
	tasks  *periodicTasks

	askAgainAt map[string]time.Time // by name
	hasWarned  bool
}

// findQueueNames keeps a broker's memo up to date until ctx ends. It returns at once if each queue of the broker has one
// spelling. The server has then stored all that filters need at its start: see [configuration.apply].
func (s *Server) findQueueNames(ctx context.Context, b *Broker) {
	f := &nameFinder{db: s.store.db, broker: b.Name, driver: b.scanner(), tasks: s.tasks, askAgainAt: map[string]time.Time{}}
	if f.driver.Tools().OtherSpellings != nil {
		s.tasks.Repeat(ctx, task{name: "looking up the names of queues on " + b.Name, broker: b.Name}, namesPollInterval, f.poll)
	}
}

// poll looks up the names that are due, and saves the answers. If the broker fails, it saves those that it has got.
func (f *nameFinder) poll(ctx context.Context) error {
	var due []string
	var isOutdated bool
	err := f.db.read(ctx, "listing the names of queues", func(t *tx) error {
		due = f.dueNames(t)
		_, isOutdated = t.queueNames().Updated(f.broker, f.driver)
		return nil
	})
	if err != nil {
		return err
	}
	if len(due) == 0 && !isOutdated {
		return nil
	}
	var answers []nameAnswer
	var lookupErr error
	for _, name := range due {
		var answer nameAnswer
		answer, lookupErr = f.lookUp(ctx, name)
		if lookupErr != nil {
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

// dueNames returns the next names to look up. The names in the teams' filters come first, so that a team owns its queue
// before a message first fails there. Those of sensitive_keys follow, so that stored secrets are hidden soon.
func (f *nameFinder) dueNames(t *tx) (due []string) {
	names := slices.Concat(t.rules().teams.index.ExactNames(), exactSecretNames(t))
	for _, known := range t.knownSources() {
		if known.Broker == f.broker {
			names = append(names, known.Queue)
		}
	}
	names = append(names, queryColumn[string](t, `SELECT queue FROM {source_states} WHERE broker = $1`, f.broker)...)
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
	name, queue string   // the name that was asked about, and its resolved name
	others      []string // the other spellings that resolve to queue
	validFor    time.Duration

	// isComplete says that the queue has no further spellings. It is false after any error, so that a deleted queue
	// keeps the spellings that it had.
	isComplete bool

	// isRefused says that the name no longer means any queue.
	isRefused bool
}

// lookUp asks the broker about a name. An invalid name, a missing queue and a lack of permission count as answers, not
// as errors.
func (f *nameFinder) lookUp(ctx context.Context, name string) (nameAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	queue, others, err := resolve.Spellings(ctx, f.driver, name)
	a := nameAnswer{name: name, queue: queue, others: others, validFor: namesMaxAge, isComplete: err == nil}
	switch {
	case err == nil: // the answer is complete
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

// applyTo writes the answer into resolved, which maps each alternative spelling to the queue's resolved name.
func (a nameAnswer) applyTo(resolved map[string]string) {
	if a.isRefused {
		delete(resolved, a.name)
	}
	if a.isComplete && a.name == a.queue { // the answer replaces all that was known about the queue
		maps.DeleteFunc(resolved, func(name, queue string) bool { return queue == a.queue || name == a.queue })
	}
	for _, other := range a.others {
		resolved[other] = a.queue
	}
}

// save adds the answers to the broker's memo, and writes that if it has changed.
func (f *nameFinder) save(ctx context.Context, answers []nameAnswer) error {
	return f.db.write(ctx, "recording the names of queues", func(t *tx) error {
		updated, isOutdated := t.queueNames().Updated(f.broker, f.driver)
		resolved := map[string]string{}
		maps.Copy(resolved, updated.Resolved)
		for _, a := range answers {
			a.applyTo(resolved)
		}
		if isOutdated || !maps.Equal(resolved, updated.Resolved) {
			saveQueueNames(t, f.broker, updated.WithResolved(resolved))
		}
		return nil
	})
}

// saveQueueNames writes a broker's memo. A new spelling may give stored messages to another team, or make them secret.
func saveQueueNames(t *tx, brokerName string, updated resolve.Known) {
	after := resolve.Table{}
	maps.Copy(after, t.queueNames())
	after[brokerName] = updated
	delayRetentionIfTeamChanges(t, brokerName, t.queueNames(), after)
	setMemo(t, Memo{Kind: storememo.QueueNames, Key: brokerName, Value: t.EncodeRecord(updated), Until: t.Now.Add(keepQueueNames)})
	t.NextID(counterQueueNames)
	t.loadedNames, t.loadedRules = after, nil
	secretsChanged := saveSecretsDigest(t, loadPolicy(t), after)
	if secretsChanged {
		reindexAfterHidingChange(t, systemAct)
	}
}

// delayRetentionIfTeamChanges delays the removal of waiting messages if a new spelling gives some to another team. That
// team may have a shorter retention, and must be warned first, as after a change of the teams.
func delayRetentionIfTeamChanges(t *tx, brokerName string, before, after resolve.Table) {
	rules := t.rules()
	retentions := rules.policy.retentions(Waiting)
	if len(retentions) == 0 || !t.hasTeams() {
		return
	}
	index := rules.teams.index
	changesTeam := func(s placedSource) bool {
		return s.Broker == brokerName && index.Of(before, s.Broker, s.Queue) != index.Of(after, s.Broker, s.Queue)
	}
	if slices.ContainsFunc(t.knownSources(), changesTeam) {
		suspendRemovalOfWaiting(t, slices.Max(retentions)) // it applies to all teams, so the longest retention counts
	}
}

// resolvedNamesByPlace returns what names resolve to on each broker. A stored message knows its broker only through its
// parked or dead-letter queue, so the key is the id of that [Place].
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

// On a broker with topics, such as Kafka, a source queue is a topic with a consumer group, named TOPIC/GROUP. This
// section decides what queue:TOPIC means in a [Filter]. A list or a count includes the topic's groups. A plan, which
// changes messages, takes only the groups that it names.

// matchesSource tests a condition queue: on the messages of one source queue.
func (s *messageSearch) matchesSource(c *filter.Node, source Source) bool {
	onlyReads := s.topicGroups != nil // a plan's search has no topicGroups
	// A Kafka group that reads several topics has the queue */GROUP, and the store does not know which topics those
	// are. So a plan with -queue:TOPIC must leave out that queue too: the negated condition counts as a match.
	mayReadExcludedTopic := !onlyReads && s.names[source.Broker].HasLists && c.SparesList(source.Queue)
	return mayReadExcludedTopic || c.MatchesSource(s.names, source.Broker, source.Queue) || slices.Contains(s.topicGroups[c.Value], source)
}

// namesExactQueue reports whether a condition has the name of one queue, and no pattern.
func namesExactQueue(c *filter.Node) bool {
	return c.Is("queue", "place") && !c.Wild() && c.Value != ""
}

// selectedNames returns the queues that f asks for without a wildcard. A name under two negations counts.
func (f Filter) selectedNames() (names []string) {
	for _, part := range f.parts() {
		for c := range part.Conditions() {
			selectsQueue := c.Is("queue") && namesExactQueue(c) && !c.Negated
			if selectsQueue && !slices.Contains(names, c.Value) {
				names = append(names, c.Value)
			}
		}
	}
	return names
}

// groupsOfTopics returns, for each topic that a filter asks for, the queues of its consumer groups that have had
// failures. The result is never nil.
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

// queuesByBroker returns the source queues that have had failures, on the brokers that have topics.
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

// topicInPlanError explains why a plan has found no message, if its filter names a topic. A list shows the messages of
// all the topic's consumer groups, but a plan takes only those of a group that it names. The error offers those groups.
// It is nil if the filter names no topic.
func topicInPlanError(ctx context.Context, db database, f Filter) error {
	var topic resolve.Name
	err := db.read(ctx, "listing the groups of a topic", func(t *tx) error {
		groups := groupsOfTopics(t, f)
		for _, name := range f.selectedNames() {
			topic = resolve.Name{Queue: name}
			for _, source := range groups[name] {
				if t.scope.has(source) && !slices.Contains(topic.Groups, source.Queue) {
					topic.Groups = append(topic.Groups, source.Queue)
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
