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
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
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
		say("serve will change that: %s", svc.Config.Policy)
	}
	nextPolicy := cmp.Or(svc.Config.Policy, &status.Policy) // without a file, the store's rules stay
	for _, rule := range nextPolicy.Drops(status.Policy) {
		say("warning: serve will drop a rule that the store has and the file lacks: %s", rule)
	}
	if needsMigration {
		say("serve will migrate the store, and older releases cannot use it after that. If its role may not, run holdfast store migrate with one that may")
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
