package failures

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// A plan's warnings and its trial depend on the state of its target queues, such as whether they have a consumer.
// Whoever reads a plan may have no access to the broker. So a server polls these queues
// ([outcomeTracker.pollTargetQueues]), and stores each result as a [Observation]. A replay's risks are judged from those.

// Observation is the last polled status of a queue to which a replay sends. A server polls it for the preview's warnings,
// and during the trial.
type Observation struct {
	// At is zero until the first poll. Trouble says why the poll has failed, or why the queue's consumers would not get
	// a replay.
	At      time.Time `json:"at,omitzero"`
	Trouble string    `json:"trouble,omitempty"`

	// Ready is how many messages wait for the Consumers. Each is -1 if the broker does not say.
	Consumers int `json:"consumers"`
	Ready     int `json:"ready"`

	// EmptyAt is when the queue was last seen with neither messages nor consumers.
	EmptyAt time.Time `json:"empty_at,omitzero"`

	// Detour and Redelivers are as in [broker.Depth].
	Detour     bool          `json:"detour,omitempty"`
	Redelivers time.Duration `json:"redelivers_ns,omitempty"`

	// Rules are the broker's rules that may drop or refuse copies.
	Rules QueueRules `json:"rules,omitzero"`

	// Release is the release that a consumer of the queue ran at ReleaseAt, according to its receipt.
	Release   string    `json:"release,omitempty"`
	ReleaseAt time.Time `json:"release_at,omitzero"`
}

// pollFailed reports whether Trouble is the error of the poll. After a successful poll, Trouble is a copy of
// Rules.Unread, which says why the queue's consumers would not get a replay.
func (s *Observation) pollFailed() bool { return s.Trouble != "" && s.Rules.Unread == "" }

// withQueueStatus returns a copy of the targets, in which Seen is the stored result of each queue's last poll.
func withQueueStatus(t *tx, targets []Target) (seen []Target) {
	var queues []string
	for _, target := range targets {
		queues = append(queues, target.Queue)
	}
	known := map[[2]string]Observation{}
	for _, target := range queryRecords[Target](t, `SELECT record FROM {queues} WHERE queue = ANY($1)`, queues) {
		known[[2]string{target.Broker, target.Queue}] = target.Seen
	}
	for _, target := range targets {
		target.Seen = known[[2]string{target.Broker, target.Queue}]
		seen = append(seen, target)
	}
	return seen
}

// updateQueueStatus changes the stored [Observation] of a target's queue, which all plans share.
func updateQueueStatus(t *tx, queue Target, change func(*Observation)) {
	target := withQueueStatus(t, []Target{{Broker: queue.Broker, Queue: queue.Queue}})[0]
	change(&target.Seen)
	t.NextID(counterPlanSaves) // announces the change to whoever polls the counters
	t.Upsert(failuredb.Row{Table: "queues", Key: "queue broker", Replace: "record"},
		target.Queue, target.Broker, t.EncodeRecord(target))
}

// emptyAt returns the value of EmptyAt for the new poll s. previous is the stored value.
func (s *Observation) emptyAt(previous time.Time) time.Time {
	if s.Trouble == "" && s.Consumers == 0 && s.Ready == 0 {
		return s.At
	}
	return previous
}

// pollTargetQueues polls those queues of this broker whose status a preview or a trial needs, and stores the results.
func (o *outcomeTracker) pollTargetQueues(ctx context.Context) error {
	dueByQueue := map[string]Target{}
	var began time.Time
	err := o.store.db.read(ctx, "looking for plans", func(t *tx) error {
		began = t.Now
		for _, p := range openPlans(t) {
			for i, target := range withQueueStatus(t, p.Targets) {
				if target.Broker == o.Name && p.needsQueuePoll(t, i, target.Seen.At) {
					dueByQueue[target.Queue] = target
				}
			}
		}
		return nil
	})
	for _, target := range dueByQueue {
		seen, _ := o.pollQueue(ctx, target.Queue) // the error is also in seen.Trouble
		err = o.store.db.write(ctx, "recording a check of a queue", func(t *tx) error {
			updateQueueStatus(t, target, func(stored *Observation) {
				seen.At = began               // by the database's clock, and no later than the poll
				seen.Release = stored.Release // it comes from receipts, not from polls
				seen.ReleaseAt = stored.ReleaseAt
				seen.EmptyAt = seen.emptyAt(stored.EmptyAt)
				*stored = seen
			})
			return nil
		})
		if err != nil {
			break
		}
	}
	return err
}

// needsQueuePoll reports whether the target with this index is due for a poll. A trial needs one after its last send,
// and then each second. The preview of a plan that does not run needs one after each change of stage, and then each
// minute.
func (p *planRecord) needsQueuePoll(t *tx, target int, lastPoll time.Time) bool {
	if p.Kind != Replay {
		return false
	}
	age := t.Now.Sub(lastPoll)

	// A plan that keeps trying also waits for silence after its last message.
	awaitsLastOutcomes := p.Stage == Running && p.Retry != nil && p.reachedAllStored()
	if p.Stage == Trying || awaitsLastOutcomes {
		outdated := !lastPoll.After(p.Trial.SentAt) || age > time.Second
		return p.Trial.Targets[target] && outdated
	}
	outdated := lastPoll.Before(p.ChangedAt) || age > time.Minute
	return oneOf(p.Stage, Ready, Asked, Paused, Stopped) && outdated
}

// pollQueue asks the broker for the counts and the rules of a queue. An error is also in the result's Trouble. The
// caller sets At.
func (b *Broker) pollQueue(ctx context.Context, queue string) (Observation, error) {
	ctx, cancel := context.WithTimeout(ctx, periodic.MaxRetryDelay)
	defer cancel()
	facts, err := queues.Gather(ctx, b.unwrapped(), b.Rules, queue)
	if err != nil {
		return Observation{Trouble: sanitize(err.Error(), maxLine)}, err
	}
	return Observation{
		Trouble:    sanitize(facts.Unread, maxLine),
		Consumers:  facts.Consumers,
		Ready:      facts.Ready,
		Detour:     facts.Detour,
		Redelivers: facts.Redelivers,
		Rules:      facts.Rules,
	}, nil
}
