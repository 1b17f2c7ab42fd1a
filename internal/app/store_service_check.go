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
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/store"
)

// Check implements `holdfast serve --check`. It connects to the database, the brokers and the inboxes, and moves no
// message. It describes what serve would do by calling say for each line, and returns all that fails. Each step has the
// whole timeout.
func (svc *StoreService) Check(ctx context.Context, timeout time.Duration, say func(string, ...any)) (all error) {
	try := func(check func(context.Context) error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		all = errors.Join(all, check(ctx))
	}
	all = svc.Config.checkFoundHosts(ctx, timeout, say)
	try(func(ctx context.Context) error { return svc.checkStore(ctx, say) })
	try(func(ctx context.Context) error { return svc.checkOutbox(ctx, say) })
	for _, b := range svc.Config.Brokers {
		try(func(ctx context.Context) error { return svc.checkBroker(ctx, b, say) })
	}
	svc.Config.linkFinders()
	for _, b := range svc.Config.Brokers {
		switch {
		case b.finder == nil: // it could not be opened, or does not exist yet
		case svc.Config.OnlyWatches():
			try(func(ctx context.Context) error { return b.checkWatched(ctx, say) })
		default:
			try(func(ctx context.Context) error { return b.checkFound(ctx, say) })
		}
	}
	try(func(ctx context.Context) error { return svc.Config.checkTeams(ctx, say) })
	return all
}

// checkStore says whether the failure store exists, and how serve would change its rules and tables.
func (svc *StoreService) checkStore(ctx context.Context, say func(string, ...any)) error {
	c := svc.Config.Store
	if gone, ok := errors.AsType[*os.PathError](c.checkExists()); ok && c.URL != LocalStore && c.URL != WatchStore {
		if _, err := os.Stat(filepath.Dir(gone.Path)); err != nil {
			return fmt.Errorf("%w: create the folder of the database: %w", store.ErrConfig, err)
		}
	}
	s, err := svc.Store(ctx)
	if errors.Is(err, failures.ErrNoStore) {
		say("serve will create a failure store in %s: %s", c.displayName(), cmp.Or(svc.Config.Policy, &failures.Policy{}))
		return svc.checkStandbys(ctx, say)
	}
	if err != nil {
		return err
	}
	status, err := s.Status(ctx)
	if err != nil {
		return err
	}
	say("%s has a failure store: %s", c.displayName(), status.Policy)
	svc.Config.reportLostBrokers(&status, say)
	if svc.Config.Policy != nil && status.Policy.String() != svc.Config.Policy.String() {
		say("serve will change that: %s", svc.Config.Policy)
	}
	for _, rule := range cmp.Or(svc.Config.Policy, &status.Policy).Drops(status.Policy) {
		say("warning: serve will drop a rule that the store has and the file lacks: %s", rule)
	}
	if status.MigrationPending {
		say("serve will add this release's tables to the store. If its role may not, run holdfast store migrate with one that may")
	}
	return svc.checkStandbys(ctx, say)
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

// checkStandbys says whether a failover of the database could lose messages that serve has already taken from the
// broker.
func (svc *StoreService) checkStandbys(ctx context.Context, say func(string, ...any)) error {
	if errors.Is(svc.Config.Store.checkExists(), os.ErrNotExist) { // opening it would create the file
		return nil
	}
	db, err := svc.openStoreDatabase(ctx)
	if err != nil {
		return err
	}
	tables := failuredb.New(db.FailureTables())
	standbys := tables.Standbys
	if err := standbys.Refresh(ctx); err != nil || !standbys.Possible() {
		return err
	}
	text, warn := standbys.Describe()
	if warn {
		text = "warning: " + text
	}
	say("%s", text)
	err = tables.Read(ctx, "looking for older servers", func(t *failuredb.Tx) error {
		if t.OlderServerRuns() && standbys.Coverage() == failuredb.CoversFailures {
			say("warning: a serve of an older release runs, and waits for no standby: until you replace it, a failover loses its last failures")
		}
		return nil
	})
	if errors.Is(err, failures.ErrNoStore) {
		return nil
	}
	return err
}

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
	opened, all := svc.openBroker(ctx, b)
	if opened.Driver == nil {
		return all
	}
	all = errors.Join(all, b.checkInboxes(ctx, opened.Inboxes))
	probe := GatherConfig{Broker: b.Config, Management: b.Management, VHost: VHostOf(b.Config.URL), Open: svc.Open}
	if err := CheckReachable(ctx, probe); err != nil {
		all = errors.Join(all, b.errorf("%w", err))
	}
	all = errors.Join(all, b.checkDrains(ctx, opened, say), svc.checkGrants(ctx, b, opened))
	return all
}

// checkWatched fails if a serve that only watches could not list the queues.
func (b *ServedBroker) checkWatched(ctx context.Context, say func(string, ...any)) error {
	var names queueNameCache
	names.current(ctx, b.guard.broker)
	switch {
	case names.err != nil:
		return b.errorf("watching needs a list of the queues: %w", names.err)
	case !names.listable && VHostOf(b.Config.URL) == "":
		say("warning: some queues of the broker %q will not be watched: %v", b.Name, errNoQueueList)
	default:
		say("serve will watch the queues of the broker %q, and move no message", b.Name)
	}
	return nil
}

// checkFound says which queues the patterns match, and which failed messages serve leaves on the broker.
func (b *ServedBroker) checkFound(ctx context.Context, say func(string, ...any)) error {
	found := b.finder.scan(ctx, b.guard.catalog(), DefaultTimeout)
	all := b.checkDrains(ctx, failures.Broker{Driver: b.guard.driver, Queues: found.names()}, say)
	reported := b.guard.reportLeftOut(ctx, slices.Concat(b.finder.named, found.names()), say)
	for _, q := range found.untaken {
		if !slices.Contains(reported, q.Queue) {
			say("warning: serve leaves %s in %s on the broker %q", textfmt.Amount(q.Messages, "message"), q.Queue, b.Name)
		}
	}
	switch {
	case !b.HasPatterns(): // then a list that fails does no harm
	case errors.Is(found.err, queues.ErrNoList):
		return b.errorf("%w: %w, so patterns find nothing: name the queues", broker.ErrConfig, found.err)
	case found.noList && len(found.matched) == 0:
		return b.errorf("patterns need a list of the queues: %w", found.err)
	case found.err != nil:
		say("warning: the patterns may miss queues on the broker %q: %v", b.Name, found.err)
	case len(found.matched) == 0:
		say("no queue on the broker %q matches a pattern yet", b.Name)
	}
	return all
}

// reportLostBrokers warns of stored messages that can no longer be replayed. They know their broker by its name, and
// the configuration has renamed or removed it.
func (c *ServeConfig) reportLostBrokers(status *failures.Status, say func(string, ...any)) {
	waiting, ids := map[string]int64{}, map[string]queues.BrokerID{}
	for _, p := range status.Places {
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

// checkGrants tests the permissions that serve needs, on a broker whose driver can do that.
func (svc *StoreService) checkGrants(ctx context.Context, b *ServedBroker, opened failures.Broker) error {
	grants, can := opened.Driver.(broker.GrantChecker)
	if !can || !svc.Config.needsReceipts() {
		return nil
	}
	receiptQueue := svc.Config.ReceiptQueue
	if s, err := svc.Store(ctx); err == nil && receiptQueue == "" {
		receiptQueue, _ = s.Box(ctx) // checkStore reports the error
	}
	// A store that does not exist yet will choose a random name, so any name of a missing queue tests the same rights.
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

// checkDrains says for each of opened.Queues whether serve can empty it, and fails for a queue that is missing or seems
// to have live work.
func (b *ServedBroker) checkDrains(ctx context.Context, opened failures.Broker, say func(string, ...any)) (all error) {
	for _, queue := range opened.Queues {
		depth, err := opened.Driver.Depth(ctx, queue)
		if err == nil || errors.Is(err, broker.ErrUnsupported) {
			err = cmp.Or(b.guard.check(ctx, queue, say), err)
		}
		switch {
		case err == nil:
			say("serve will empty %s on the broker %q; messages there now: %d", queue, b.Name, depth.Messages)
		case errors.Is(err, broker.ErrUnsupported):
			say("serve will empty %s on the broker %q, which cannot count the messages there", queue, b.Name)
		case errors.Is(err, broker.ErrMissing):
			hints := strings.ReplaceAll(b.deadLettersHint(queue), ". ", "\n") // a line for each sentence
			all = errors.Join(all, b.errorf("%w: there is no queue %q. A consumer creates its parked queue when it first starts%s", broker.ErrMissing, queue, hints))
		case errors.Is(err, broker.ErrUnreachable), errors.Is(err, broker.ErrCredentials):
			return errors.Join(all, b.errorf("%w", err)) // the other queues would say the same
		default:
			all = errors.Join(all, b.errorf("%w", err))
		}
	}
	return all
}

const findQueuesHint = ". holdfast console finds and shows dead-letter queues, and its --print-config writes the file"

// deadLettersHint returns sentences to append to the error about a missing queue. A likely cause is that a dead-letter
// queue was listed under queues, so that serve looks for a parked queue of it.
func (b *ServedBroker) deadLettersHint(missing string) string {
	if _, isEmbedded := b.guard.broker.(*embeddedBroker); isEmbedded && strings.HasSuffix(missing, ".parked") {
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

// checkInboxes tests each inbox by looking up a message id that it will not have.
func (b *ServedBroker) checkInboxes(ctx context.Context, inboxes []failures.Inbox) (all error) {
	for _, in := range inboxes {
		if _, err := in.Records.Handled(ctx, in.Consumer, "holdfast serve --check"); err != nil && !errors.Is(err, store.ErrNotFound) {
			all = errors.Join(all, b.errorf("the inbox of %s: %w", in.Consumer, err))
		}
	}
	return all
}
