package failures

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// This file carries out plans. A server's [planScheduler] takes a lease on each plan that is due, and starts a
// [planExecutor], which works through the plan in batches. plan_publisher.go sends each batch.

// planScheduler is the part of a server that looks after plans. It takes the lease on each plan that needs a server,
// and starts a [planExecutor] for it.
type planScheduler struct {
	db         database
	serverName string
	lease      time.Duration
	brokers    map[string]*Broker
	executing  sync.Map // the ids of the plans that have an executor here

	// secrets is the rule of this server's configuration. A give-back runs without [Server.Run], so the store's policy
	// may lack that rule.
	secrets sensitive.Rule

	newSender func() batchSender // a [Mirror] has its own
}

// startAll starts an executor for each plan that this server can claim, and adds it to running.
func (s *planScheduler) startAll(ctx context.Context, tasks *periodicTasks, running *sync.WaitGroup) error {
	var claimable []int64
	err := s.db.read(ctx, "looking for plans", func(t *tx) error {
		open := openPlans(t)
		for _, p := range open {
			// A give-back returns messages to their failure queues, from which a running server would take them again
			// at once. So [Server.GiveBack] carries such a plan out itself.
			isActiveGiveBack := p.Kind == GiveBack && p.Stage.Active()
			if s.canClaim(t, p, open) && !isActiveGiveBack {
				claimable = append(claimable, p.ID)
			}
		}
		return nil
	})
	for _, id := range claimable {
		executor, err := s.claim(ctx, id)
		if err != nil {
			return err
		}
		if executor != nil {
			s.executing.Store(id, true)
			running.Go(func() {
				defer s.executing.Delete(id)
				if err := executor.run(ctx); err != nil {
					tasks.Logger.Warn("a plan was interrupted, and will continue", "plan", id, "error", err)
					wait.Sleep(ctx, brokerRetryDelay)
				}
			})
		}
	}
	return err
}

// canClaim reports whether a plan needs an executor, and whether this server can provide it. A lease in this server's
// own name does not stand in the way, unless the executor still runs.
func (s *planScheduler) canClaim(t *tx, p *planRecord, open []*planRecord) bool {
	_, runsHere := s.executing.Load(p.ID)
	runsElsewhere := p.leased(t) && p.Server != s.serverName
	if runsHere || runsElsewhere || !s.hasBrokersOf(p) {
		return false
	}
	if !p.Stage.Active() { // it sends nothing more, but what was in flight must be marked as in doubt
		return p.hasUnsettledItems()
	}
	return p.blockingPlan(t, open) == nil
}

func (s *planScheduler) hasBrokersOf(p *planRecord) bool {
	return !slices.ContainsFunc(p.Targets, func(target Target) bool { return s.brokers[target.Broker] == nil })
}

// claim takes the lease on a plan, and returns its executor. It returns nil if this server cannot claim the plan.
func (s *planScheduler) claim(ctx context.Context, id int64) (executor *planExecutor, err error) {
	err = s.db.write(ctx, "taking a plan", func(t *tx) error {
		p, err := findPlan(t, id)
		if err != nil || !s.canClaim(t, p, openPlans(t)) {
			return err
		}
		p.takeOver(t, s.serverName)
		p.renewLease(t, s.lease)
		p.save(t)
		p.loadEdit(t)
		actions, err := newActionBuilder(p)
		publisher := &batchPublisher{actionBuilder: actions, db: s.db, brokers: s.brokers, receiptQueue: receiptQueueName(t)}
		executor = &planExecutor{db: s.db, id: id, token: p.Token, lease: s.lease, publisher: publisher}
		if p.needsTargetCheck() {
			executor.uncheckedTargets = p.Targets
		}
		if p.Kind == GiveBack {
			publisher.serverSecrets = s.secrets
		}
		publisher.sender = s.newSender()
		return err
	})
	if err != nil {
		return nil, err
	}
	return executor, nil
}
