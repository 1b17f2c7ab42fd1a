// Package renewal keeps parked messages from expiring on SQS and Pub/Sub, which delete every message some weeks after
// it was sent. To renew a message is to send a copy to the same queue, wait for the confirm, and remove the original.
// Start with [Run].
//
// Neither broker tells a message's age without delivering it. So a "pass" leases the whole queue, which is billed, and
// hides the messages from other readers. The consumers of a queue therefore take turns, through a "mark" that they
// store on the queue: see mark.go. [OldestSent] is for the alarm that comes if nothing renews.
package renewal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

const (
	// checkInterval is how often a consumer asks whether a pass is due, and how soon an incomplete one is repeated.
	checkInterval = time.Hour

	// passInterval is the time between complete passes. A message is renewed from half its retention on, so it meets at
	// least seven of them.
	passInterval = 24 * time.Hour

	// claimSettling is how long a consumer waits after it has set the mark, to see whether another has overwritten it.
	// Neither broker has a conditional update.
	claimSettling = time.Second
)

// Queue is a parked queue. M is the driver's type for a message.
type Queue[M any] interface {
	Inspect(ctx context.Context) (State, error)
	SetMark(ctx context.Context, mark string) error

	// Open prepares a pass. It fails if the pass could copy messages, but not remove them.
	Open(ctx context.Context) (Source[M], sift.ScanConfig, error)
}

// State is what a [Queue] says without delivering a message.
type State struct {
	// Retention is how long the queue keeps a message. It is 0 if there is nothing to renew: the user has chosen a
	// shorter one than the broker offers, or no message can be old.
	Retention time.Duration

	Mark string // empty if the queue has none
}

// Source is the queue during one pass. Its Send puts each copy into that same queue, whatever the action's target.
type Source[M any] interface {
	sift.Source[M]

	// SentAt returns the time from which the broker counts the retention of m.
	SentAt(m M) time.Time
}

// Config says for whom [Run] works.
type Config struct {
	Name string // of the queue, for warnings
	Warn func(text string)

	// IsSecret reports whether the consumer would discard a message instead of parking it. Such a one is left to expire.
	IsSecret func(*broker.Message) bool
}

// Run renews the old messages of q until ctx ends. It never fails: it warns, at most once a day, and tries again.
func Run[M any](ctx context.Context, q Queue[M], c Config) {
	r := &renewer[M]{Config: c, queue: q}
	var warnedAt time.Time
	for {
		err := r.passIfDue(ctx)
		if err != nil && ctx.Err() == nil && time.Since(warnedAt) >= passInterval {
			warnedAt = time.Now()
			c.Warn(fmt.Sprintf("the parked messages in %s could not be renewed, and expire unless a later try succeeds: %v", c.Name, err))
		}
		if !wait.Sleep(ctx, checkInterval) {
			return
		}
	}
}

type renewer[M any] struct {
	Config
	queue    Queue[M]
	nextPass time.Time // stands in for the mark on a queue that cannot have one
}

func (r *renewer[M]) passIfDue(ctx context.Context) error {
	if time.Now().Before(r.nextPass) {
		return nil
	}
	state, err := r.queue.Inspect(ctx)
	if err != nil || state.Retention == 0 || !isDue(state.Mark) {
		return err
	}
	source, config, err := r.queue.Open(ctx)
	if err != nil {
		return err
	}
	if won, err := r.claim(ctx, state.Mark); err != nil || !won {
		return err
	}
	complete, err := r.pass(ctx, source, config, state.Retention)
	switch r.nextPass = time.Now(); {
	case ctx.Err() != nil: // the next consumer goes on at once
	case complete:
		r.nextPass = r.nextPass.Add(passInterval)
	default:
		r.nextPass = r.nextPass.Add(checkInterval)
	}
	return cmp.Or(err, r.queue.SetMark(context.WithoutCancel(ctx), idleMark(r.nextPass)))
}

// claim marks the queue as busy, and reports whether this consumer may make the pass. Of several that start together,
// the last to set the mark wins. If two win all the same, their leases still keep them from copying the same message.
func (r *renewer[M]) claim(ctx context.Context, before string) (won bool, err error) {
	ctx = context.WithoutCancel(ctx) // a busy mark that is left behind keeps readers waiting
	mine := busyMark()
	if err := r.queue.SetMark(ctx, mine); err != nil {
		return false, err
	}
	wait.Sleep(ctx, claimSettling)
	state, err := r.queue.Inspect(ctx)
	return err == nil && state.Retention > 0 && (state.Mark == mine || state.Mark == before), err
}

// pass renews the messages that have used up half their retention, and reports whether it has seen and renewed all.
func (r *renewer[M]) pass(ctx context.Context, source Source[M], config sift.ScanConfig, retention time.Duration) (complete bool, err error) {
	ctx, stop := context.WithCancelCause(ctx)
	var marker sync.WaitGroup
	defer marker.Wait() // so that no busy mark follows the one that ends the pass
	defer stop(nil)
	marker.Go(func() {
		for wait.Sleep(ctx, busyLifetime/3) {
			if err := r.queue.SetMark(context.WithoutCancel(ctx), busyMark()); err != nil {
				stop(err) // other readers would no longer know that messages are hidden
			}
		}
	})
	var refused error // why the first message that stays old was not copied
	run := &sift.Run{
		Options: broker.SiftOptions{Failed: func(_ *broker.Stored, err error) { refused = cmp.Or(refused, err) }},
		Pick: func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			if m.Message == nil || r.IsSecret(m.Message) {
				return broker.Action{Verb: broker.VerbKeep}, nil
			}
			return broker.Action{Verb: broker.VerbCopy}, nil
		},
	}
	_, err = sift.Scan(ctx, run, oldOnly[M]{source, config.Now, retention / 2}, config)
	if errors.Is(err, context.Canceled) {
		err = cmp.Or(context.Cause(ctx), err)
	}
	err = cmp.Or(err, refused)
	return err == nil && run.Sum.Incomplete == "", err
}

// oldOnly is a source that decodes only the messages of at least minAge. For the others, Stored.Message is nil.
type oldOnly[M any] struct {
	Source[M]
	now    func() time.Time
	minAge time.Duration
}

func (s oldOnly[M]) Read(ctx context.Context, m M) (*broker.Stored, error) {
	if sent := s.SentAt(m); sent.IsZero() || s.now().Sub(sent) < s.minAge {
		return new(broker.Stored), nil
	}
	return s.Source.Read(ctx, m)
}
