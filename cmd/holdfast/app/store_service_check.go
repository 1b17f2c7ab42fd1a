package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
	"github.com/holdfast-mq/holdfast/store"
)

// This file is `holdfast serve --check`. Start at [StoreService.Check].

// Check implements `holdfast serve --check`. It connects to the database, the brokers and the inboxes, and moves no
// message. It describes what serve would do by calling say for each line, and returns all that fails. Each step has the
// whole timeout.
func (svc *StoreService) Check(ctx context.Context, timeout time.Duration, say func(string, ...any)) (problems error) {
	runStep := func(check func(context.Context) error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		problems = errors.Join(problems, check(ctx))
	}
	problems = svc.Config.checkMatchingHosts(ctx, timeout, say)
	runStep(func(ctx context.Context) error { return svc.checkStore(ctx, say) })
	runStep(func(ctx context.Context) error { return svc.checkOutbox(ctx, say) })
	for _, b := range svc.Config.Brokers {
		runStep(func(ctx context.Context) error { return svc.checkBroker(ctx, b, say) })
	}
	runStep(func(ctx context.Context) error { return svc.checkWeakening(ctx, say) }) // it needs the brokers' drivers
	svc.Config.linkFinders()
	for _, b := range svc.Config.Brokers {
		switch {
		case b.finder == nil: // it could not be opened, or does not exist yet
		case svc.Config.OnlyWatches():
			runStep(func(ctx context.Context) error { return b.checkWatched(ctx, say) })
		default:
			runStep(func(ctx context.Context) error { return b.checkScan(ctx, say) })
		}
	}
	runStep(func(ctx context.Context) error { return svc.Config.checkTeams(ctx, say) })
	return problems
}

// checkStore says whether the failure store exists, and how serve would change its rules and tables.
func (svc *StoreService) checkStore(ctx context.Context, say func(string, ...any)) error {
	c := svc.Config.Store
	// Serve creates a missing SQLite file, but a missing folder only for its default databases.
	isDefault := c.URL == LocalStore || c.URL == WatchStore
	if missing, ok := errors.AsType[*os.PathError](c.checkExists()); ok && !isDefault {
		if _, err := os.Stat(filepath.Dir(missing.Path)); err != nil {
			return fmt.Errorf("%w: create the folder of the database: %w", store.ErrConfig, err)
		}
	}
	status, needsMigration, err := svc.statusBeforeStart(ctx)
	if errors.Is(err, failures.ErrNoStore) {
		say("serve will create a failure store in %s: %s", c.displayName(), cmp.Or(svc.Config.Policy, &failures.Policy{}))
		return svc.checkStandbys(ctx, say)
	}
	if err != nil {
		return err
	}
	say("%s has a failure store: %s", c.displayName(), status.Policy)
	svc.Config.warnOfUnconfiguredBrokers(&status, say)
	if svc.Config.Policy != nil && status.Policy.String() != svc.Config.Policy.String() {
		say("the file changes that: %s", svc.Config.Policy)
	}
	if needsMigration {
		say("serve will migrate the store, and older releases cannot use it after that. If its role may not, run holdfast store migrate with one that may")
	}
	return svc.checkStandbys(ctx, say)
}

// checkWeakening fails if serve would refuse to start because it weakens the store, and says what the file accepts.
func (svc *StoreService) checkWeakening(ctx context.Context, say func(string, ...any)) error {
	s, err := svc.Store(ctx)
	if err != nil && !errors.Is(err, failuredb.ErrNotMigrated) {
		return nil // there is no store yet, or checkStore has reported the error
	}
	config := failures.ServerConfig{Policy: svc.Config.Policy, OnlyWatches: svc.Config.OnlyWatches()}
	for _, b := range svc.Config.Brokers {
		checked := failures.Broker{Name: b.Name, ID: string(BrokerIDOf(b.Config.URL))}
		if b.guard != nil { // it could be opened
			checked.Driver = b.guard.broker
		}
		config.Brokers = append(config.Brokers, checked)
	}
	accepted, err := s.CheckConfig(ctx, config)
	for _, change := range accepted {
		say("accept_weakening accepts this change: %s", change)
	}
	return err
}

func (svc *StoreService) checkOutbox(ctx context.Context, say func(string, ...any)) error {
	if svc.Config.Outbox.URL == "" {
		return nil
	}
	name := svc.Config.Outbox.displayName()
	db, err := svc.openOutbox(ctx)
	if err == nil {
		_, err = db.Status(ctx)
	}
	if err != nil {
		return fmt.Errorf("the outbox in the database %s: %w", name, err)
	}
	say("serve will show the outbox in %s", name)
	return nil
}

// checkStandbys says whether a failover of PostgreSQL to a standby could lose messages that serve has already taken
// from the broker.
func (svc *StoreService) checkStandbys(ctx context.Context, say func(string, ...any)) error {
	if errors.Is(svc.Config.Store.checkExists(), os.ErrNotExist) { // opening it would create the file
		return nil
	}
	db, err := svc.openStoreDatabase(ctx)
	if err != nil {
		return err
	}
	standbys := failuredb.New(db.FailureTables()).Standbys
	if err := standbys.Refresh(ctx); err != nil || !standbys.Possible() { // SQLite cannot fail over
		return err
	}
	text, warn := standbys.Describe()
	if warn {
		text = "warning: " + text
	}
	say("%s", text)
	return nil
}

// warnOfUnconfiguredBrokers warns of stored messages that can no longer be replayed. They know their broker by its
// name, and the configuration has renamed or removed it.
func (c *ServeConfig) warnOfUnconfiguredBrokers(status *failures.Status, say func(string, ...any)) {
	waiting := map[string]int64{} // failed messages, by the broker's name
	ids := map[string]queues.BrokerID{}
	for _, p := range status.Places { // the queues from which the store has taken messages
		waiting[p.Broker] += status.WaitingIn(p)
		ids[p.Broker] = queues.BrokerID(p.BrokerID)
	}
	for _, name := range slices.Sorted(maps.Keys(waiting)) {
		if waiting[name] == 0 || slices.ContainsFunc(c.Brokers, func(b *ServedBroker) bool { return b.Name == name }) {
			continue
		}
		remedy := "add it again, unless another serve has it"
		for _, b := range c.Brokers {
			if ids[name].Match(BrokerIDOf(b.Config.URL)) == queues.SameBroker {
				remedy = fmt.Sprintf("it is now called %q, so give it its old name again", b.Name)
			}
		}
		say("warning: serve cannot replay %s of the broker %q, which the configuration lacks: %s", textfmt.Amount(waiting[name], "failed message"), name, remedy)
	}
}

// These are the steps of `holdfast serve --check` for one broker: see [StoreService.Check]. They call say for each line
// of its output.

// checkBroker tests the broker's login, its permissions, its inboxes and the queues that its entry names.
func (svc *StoreService) checkBroker(ctx context.Context, b *ServedBroker, say func(string, ...any)) error {
	if errors.Is(b.Config.checkExists(), os.ErrNotExist) { // opening an embedded broker would create it
		say("serve will create the embedded broker %q", b.Name)
		for _, q := range b.Queues {
			say("serve will take the parked messages of %s there, once that queue exists", q.Name)
		}
		for _, q := range b.DeadLetters {
			say("serve will empty %s there, once that queue exists", q.Name)
		}
		inboxes, err := svc.openInboxes(ctx, b, nil)
		return errors.Join(err, b.checkInboxes(ctx, inboxes))
	}
	opened, problems := svc.openBroker(ctx, b)
	if opened.Driver == nil {
		return problems
	}
	problems = errors.Join(problems, b.checkInboxes(ctx, opened.Inboxes))
	probe := GatherConfig{Broker: b.Config, Management: b.Management, VHost: VHostOf(b.Config.URL), Open: svc.Open}
	if err := CheckReachable(ctx, probe); err != nil {
		problems = errors.Join(problems, b.errorf("%w", err))
	}
	problems = errors.Join(problems, b.checkDrains(ctx, opened, say), svc.checkGrants(ctx, b, opened))
	return problems
}

// checkGrants tests the permissions that serve needs, on a broker whose driver can do that.
func (svc *StoreService) checkGrants(ctx context.Context, b *ServedBroker, opened failures.Broker) error {
	grants := opened.Driver.Tools().GrantChecker
	if grants == nil || !svc.Config.needsReceipts() { // without receipts, serve only watches
		return nil
	}
	receiptQueue := svc.Config.ReceiptQueue
	if s, err := svc.Store(ctx); err == nil && receiptQueue == "" {
		receiptQueue, _ = s.ReceiptQueue(ctx) // the name that the store has chosen; checkStore reports the error
	}
	// Consumers report the outcome of replays on the receipt queue. A store that does not exist yet will choose a random
	// name for it, so "new" tests the same rights.
	needs := broker.Needs{Role: broker.RoleStore, Receipts: cmp.Or(receiptQueue, "new")}
	for _, q := range slices.Concat(b.DeadLetters, b.Unchecked) {
		needs.DeadLetters = append(needs.DeadLetters, q.Name)
	}
	err := grants.CheckGrants(ctx, needs)
	for _, q := range b.Queues {
		err = errors.Join(err, grants.CheckGrants(ctx, broker.Needs{Role: broker.RoleStore, Queue: q.Name}))
	}
	if err != nil {
		return b.errorf("%w", err)
	}
	return nil
}

// checkInboxes tests each inbox by looking up a message id that it will not have.
func (b *ServedBroker) checkInboxes(ctx context.Context, inboxes []failures.Inbox) (problems error) {
	for _, in := range inboxes {
		if _, err := in.Records.Handled(ctx, in.Consumer, "holdfast serve --check"); err != nil && !errors.Is(err, store.ErrNotFound) {
			problems = errors.Join(problems, b.errorf("the inbox of %s: %w", in.Consumer, err))
		}
	}
	return problems
}

// checkDrains says for each of opened.Queues whether serve can empty it, and fails for a queue that is missing or seems
// to have live work.
func (b *ServedBroker) checkDrains(ctx context.Context, opened failures.Broker, say func(string, ...any)) (problems error) {
	for _, queue := range opened.Queues {
		depth, err := opened.Driver.Depth(ctx, queue)
		if err == nil || errors.Is(err, broker.ErrUnsupported) { // the latter only means that it cannot be counted
			refusal := b.guard.dryRun(ctx, queue, say) // fails if the queue seems to have live work
			err = cmp.Or(refusal, err)
		}
		switch {
		case err == nil:
			say("serve will empty %s on the broker %q; messages there now: %d", queue, b.Name, depth.Messages)
		case errors.Is(err, broker.ErrUnsupported):
			say("serve will empty %s on the broker %q, which cannot count the messages there", queue, b.Name)
		case errors.Is(err, broker.ErrMissing):
			hints := strings.ReplaceAll(b.deadLettersHint(queue), ". ", "\n") // a line for each sentence
			problems = errors.Join(problems, b.errorf("%w: there is no queue %q. A consumer creates its parked queue when it first starts%s", broker.ErrMissing, queue, hints))
		case errors.Is(err, broker.ErrUnreachable), errors.Is(err, broker.ErrCredentials):
			return errors.Join(problems, b.errorf("%w", err)) // the other queues would say the same
		default:
			problems = errors.Join(problems, b.errorf("%w", err))
		}
	}
	return problems
}

const findQueuesHint = ". holdfast console finds and shows dead-letter queues, and its --print-config writes the file"

// deadLettersHint returns sentences to append to the error about a missing queue. A likely cause is that a dead-letter
// queue was listed under "queues", so that serve looks for a parked queue of it.
func (b *ServedBroker) deadLettersHint(missing string) string {
	if b.guard.broker.Traits().Embedded && strings.HasSuffix(missing, ".parked") {
		return fullNameHint + findQueuesHint
	}
	for _, q := range b.Queues {
		if parked, _ := b.guard.broker.ParkedPlace(q.Name); parked == missing {
			return fmt.Sprintf(". If %s is itself a dead-letter queue, list it under dead_letters in the --config file instead: "+
				"brokers: {%s: {dead_letters: [%q]}}", q.Name, b.Name, q.Name) + findQueuesHint
		}
	}
	if strings.ContainsAny(missing, "*?") {
		return ". A pattern needs a * and no #, and unchecked_dead_letters takes only whole names" + findQueuesHint
	}
	return findQueuesHint
}

// checkWatched fails if a serve that only watches could not list the queues.
func (b *ServedBroker) checkWatched(ctx context.Context, say func(string, ...any)) error {
	var names queueNameCache
	names.current(ctx, b.guard.broker) // sets names.err and names.listable
	switch {
	case names.err != nil:
		return b.errorf("watching needs a list of the queues: %w", names.err)
	case !names.listable && !TraitsOf(b.Config.URL).ManagementAPI:
		say("warning: some queues of the broker %q will not be watched: %v", b.Name, errNoQueueList)
	default:
		say("serve will watch the queues of the broker %q, and move no message", b.Name)
	}
	return nil
}

// checkScan says which queues the patterns match, and which failed messages serve leaves on the broker.
func (b *ServedBroker) checkScan(ctx context.Context, say func(string, ...any)) error {
	found := b.finder.scan(ctx, b.guard.catalog(), DefaultTimeout)
	problems := b.checkDrains(ctx, failures.Broker{Driver: b.guard.broker, Queues: found.matchedNames()}, say)
	alreadyWarnedOf := b.guard.warnOfUndrainedDeadLetters(ctx, slices.Concat(b.finder.named, found.matchedNames()), say)
	for _, q := range found.untaken {
		if !slices.Contains(alreadyWarnedOf, q.Queue) {
			say("warning: serve leaves %s in %s on the broker %q", textfmt.Amount(q.Messages, "message"), q.Queue, b.Name)
		}
	}
	switch {
	case !b.HasPatterns(): // the cases below concern only patterns
	case errors.Is(found.err, queues.ErrNoList):
		return b.errorf("%w: %w, so patterns find nothing: name the queues", broker.ErrConfig, found.err)
	case found.listFailedEntirely && len(found.matched) == 0:
		return b.errorf("patterns need a list of the queues: %w", found.err)
	case found.err != nil:
		say("warning: the patterns may miss queues on the broker %q: %v", b.Name, found.err)
	case len(found.matched) == 0:
		say("no queue on the broker %q matches a pattern yet", b.Name)
	}
	return problems
}

// These are the steps of `holdfast serve --check` that need a [drainGuard], which keeps serve from moving live work into
// its failure store. They call say for each line of the command's output.

// checkSampleSize is how many messages of a queue `serve --check` browses.
const checkSampleSize = 10

// dryRun makes the checks of [drainGuard.drain], and takes no message. It browses the first messages only where that
// has no side effect, such as counting as a delivery.
func (g *drainGuard) dryRun(ctx context.Context, queue string, say func(string, ...any)) error {
	q, err := g.admit(ctx, g.watchConsumers(queue))
	if errors.Is(err, errUnknownConsumer) {
		say("%s has a consumer, which may be a serve: this one will wait until it has gone", queue)
		return nil
	}
	if err != nil || !q.Evidence.NeedsRecord() { // if the queue is known to hold failures, its messages need no check
		return err
	}
	inspected, err := readcost.Inspect(ctx, g.broker, queue)
	hasMessages := err == nil && inspected.Messages > 0
	if hasMessages && inspected.Cost(ctx, readcost.AnyQueue).LeavesNoTrace() {
		_, err := g.broker.Sift(ctx, queue, broker.SiftOptions{Limit: min(checkSampleSize, inspected.Messages)}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			return broker.Action{}, g.checkMessage(q, m)
		})
		if !errors.Is(err, broker.ErrUnsupported) {
			return err
		}
	}
	if g.served.isDeadLetters(queue) {
		say("nothing shows that %s is a dead-letter queue: serve will stop at the first message there that has no record of a failure", queue)
	}
	return nil
}

// warnOfUndrainedDeadLetters warns of dead-letter queues that belong to a queue in the configuration, but are not among
// drained, the queues whose messages serve will take. It returns their names.
func (g *drainGuard) warnOfUndrainedDeadLetters(ctx context.Context, drained []string, say func(string, ...any)) (reported []string) {
	for _, source := range g.served.Queues {
		listing := g.catalog().Of(ctx, source.Name)
		g.catalog().Search(ctx, &listing) // adds shared dead-letter queues, such as error.queue, that have its messages
		for _, q := range listing.Kept() {
			isLeftOut := listing.Source != "" && !slices.Contains(drained, q.Name)
			if isLeftOut && hasDeadLetters(ctx, g.catalog(), q) {
				say("warning: serve leaves the dead letters of %s in %s: to take them, list that queue under dead_letters", source.Name, q.Name)
				reported = append(reported, q.Name)
			}
		}
	}
	return reported
}

// checkTeams says, for `serve --check`, which team owns each work queue that the configuration names, or whose failures
// serve will take. A team that owns none only gets a warning, because its queues may be created later.
func (c *ServeConfig) checkTeams(ctx context.Context, say func(string, ...any)) error {
	if c.Policy == nil || len(c.Policy.Teams) == 0 {
		return nil
	}
	for _, warning := range c.Console.Access.Warnings() {
		say("warning: %s", warning)
	}
	var index teams.Index
	for _, team := range c.Policy.Teams {
		if err := index.Add(team.Name, string(team.Owns)); err != nil {
			return err
		}
	}
	hasQueue := map[string]bool{}
	for _, b := range c.Brokers {
		workQueues := b.workQueuesWithDrainedFailures(ctx)
		names := b.lookUpNames(ctx, slices.Concat(index.ExactNames(), workQueues), say)
		for _, queue := range workQueues {
			queue = names.Queue(b.Name, queue)
			owner := "no team"
			if team := index.Of(names, b.Name, queue); team != "" {
				hasQueue[team] = true
				owner = "team " + team
			}
			say("%s on the broker %q belongs to %s", queue, b.Name, owner)
		}
	}
	for _, team := range c.Policy.Teams {
		if !hasQueue[team.Name] {
			say("warning: team %s owns none of the known queues: check its filter %s, and those of the teams before it", team.Name, team.Owns)
		}
	}
	return nil
}

// lookUpNames asks the broker for the canonical name and the other spellings of each queue in typed, as a running serve
// does. A team's filter may spell a queue differently than the broker lists it.
func (b *ServedBroker) lookUpNames(ctx context.Context, typed []string, say func(string, ...any)) resolve.Table {
	if b.guard == nil { // the broker could not be opened
		return nil
	}
	known := resolve.NewKnown(b.guard.broker)
	for _, name := range typed {
		queue, others, err := resolve.Spellings(ctx, b.guard.broker, name)
		// A refusal is an answer: no consumer could use that name. A missing queue has no other spellings yet.
		if err != nil && !resolve.IsRefusal(err) && !errors.Is(err, broker.ErrMissing) {
			say("warning: %s could not be looked up on the broker %q, so its team may be another: %v", name, b.Name, err)
		}
		for _, spelling := range others {
			known.Resolved[spelling] = queue
		}
	}
	return resolve.Table{b.Name: known}
}

// workQueuesWithDrainedFailures returns the work queues whose failed messages serve will take. For a dead-letter queue
// to which no route is known, it goes by the name: orders.dlq belongs to orders, if that exists.
func (b *ServedBroker) workQueuesWithDrainedFailures(ctx context.Context) (all []string) {
	for _, q := range b.Queues {
		all = append(all, q.Name)
	}
	if b.finder != nil {
		catalog := b.guard.catalog()
		for _, name := range slices.Concat(b.finder.named, b.finder.current().matchedNames()) {
			q, _ := catalog.Listed(ctx, name)
			all = append(all, q.Sources...)
			source := queuename.Source(name)
			goesByName := len(q.Sources) == 0 && source != ""
			if goesByName && !slices.Contains(all, source) {
				if _, exists := catalog.Listed(ctx, source); exists {
					all = append(all, source)
				}
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
