package failures

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// planScheduler finds the plans that no server executes, and starts a planExecutor for each.
type planScheduler struct {
	db         database
	serverName string
	lease      time.Duration
	brokers    map[string]*Broker
	executing  sync.Map // the ids of the plans that have an executor here

	secrets sensitive.Rule // of the server's own policy, which a give-back does not store

	newSender func() batchSender
}

func (s *planScheduler) startAll(ctx context.Context, tasks *periodicTasks, running *sync.WaitGroup) error {
	var free []int64
	err := s.db.read(ctx, "looking for plans", func(t *tx) error {
		open := openPlans(t)
		for _, p := range open {
			// A server would take again what it gives back.
			if s.canClaim(t, p, open) && (p.Kind != GiveBack || !p.Stage.Active()) {
				free = append(free, p.ID)
			}
		}
		return nil
	})
	for _, id := range free {
		c, err := s.claim(ctx, id)
		if err != nil {
			return err
		}
		if c != nil {
			s.executing.Store(id, true)
			running.Go(func() {
				defer s.executing.Delete(id)
				if err := c.run(ctx); err != nil {
					tasks.Logger.Warn("a plan was interrupted, and will continue", "plan", id, "error", err)
					wait.Sleep(ctx, brokerRetryDelay)
				}
			})
		}
	}
	return err
}

// canClaim reports whether a plan needs an executor, and whether this server can be it. It need not wait for the end
// of its own lease.
func (s *planScheduler) canClaim(t *tx, p *planRecord, open []*planRecord) bool {
	if _, busy := s.executing.Load(p.ID); busy || p.leased(t) && p.Server != s.serverName {
		return false
	}
	if slices.ContainsFunc(p.Targets, func(target Target) bool { return s.brokers[target.Broker] == nil }) {
		return false
	}
	if !p.Stage.Active() {
		return p.hasUnsettledItems()
	}
	return p.blockingPlan(t, open) == nil
}

// claim returns nil if the plan is not free.
func (s *planScheduler) claim(ctx context.Context, id int64) (c *planExecutor, err error) {
	err = s.db.write(ctx, "taking a plan", func(t *tx) error {
		p, err := findPlan(t, id)
		if err != nil || !s.canClaim(t, p, openPlans(t)) {
			return err
		}
		p.takeOver(t, s.serverName)
		p.SeenAt, p.Until = t.Now, t.Now.Add(s.lease)
		p.save(t)
		p.loadEdit(t)
		actions, err := newActionBuilder(p)
		c = &planExecutor{db: s.db, id: id, token: p.Token, lease: s.lease, publisher: &batchPublisher{actionBuilder: actions, db: s.db, brokers: s.brokers, receiptQueue: receiptQueueName(t)}}
		if p.needsCheck() {
			c.uncheckedTargets = p.Targets
		}
		if p.Kind == GiveBack {
			c.publisher.ownSecrets = s.secrets
		}
		c.publisher.sender = s.newSender()
		return err
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}
