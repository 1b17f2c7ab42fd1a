package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/consumer/reconnect"
	"github.com/holdfast-mq/holdfast/internal/consumer/slots"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// A running consumer has these goroutines:
//
//   - Run's caller opens one consumerSession after another, monitors it, and carries out the stop.
//   - Each session's dispatcher receives deliveries, and makes a job for each: its state until it is settled.
//   - Each running handler has a goroutine. With Concurrency 1, that is usually the dispatcher's.
//   - enforceTimeouts cancels handlers that run for too long.
//   - watchIdleHealth runs the health check, if there is one, while no messages come.
//   - A report.Reporter talks to serve, if the consumer has its URL.
//   - The driver calls job.onSettled and consumerSession.onNotice, which must not block.
//   - Short-lived ones retry settlements, probe a dependency in an outage, and requeue messages at a stop.

// shutdownMargin is how long a stop may take beyond the grace period: for handlers to return once their context has ended, and
// for the session to be closed.
const shutdownMargin = time.Second

// Run consumes until ctx ends, and then stops within the grace period.
func (c *Consumer) Run(ctx context.Context) error {
	run, err := c.claimRun(ctx) // fails if Run or Start was called before
	if err != nil {
		return err
	}
	run.execute() // calls consume, and stores its result in run.err
	return run.err
}

// consume is the body of Run and Start. It sets up what all sessions share, and runs them until ctx ends.
func (c *Consumer) consume(ctx context.Context) error {
	var cancelHandlers, cancelShutdown context.CancelFunc
	// The handlers' context outlives ctx. It carries three questions that code inside a call can ask the consumer: how
	// long the broker lets an attempt take, whether a batch should start before it is full, and whether all calls hang,
	// so that the messages of a failed batch should go back to the broker.
	withLimit := handlercall.WithAttemptLimit(context.WithoutCancel(ctx), c.timeouts.attemptLimit)
	c.handlerCtx, cancelHandlers = context.WithCancel(withLimit)
	c.handlerCtx = batching.WithEarlyFlush(c.handlerCtx, c.shouldFlushBatch)
	c.handlerCtx = batching.WithGiveBack(c.handlerCtx, c.hanging.Load)
	c.shutdownCtx, cancelShutdown = context.WithCancel(context.WithoutCancel(ctx))
	defer cancelHandlers()
	defer cancelShutdown()
	c.handlers = slots.NewGoroutines(&c.wg, c.shutdownCtx.Done())
	// When ctx ends, the handlers get their grace period, and the rest of the stop gets shutdownMargin after that.
	defer context.AfterFunc(ctx, func() {
		if wait.Sleep(c.shutdownCtx, max(c.cfg.Grace, 0)) { // false if consume returns sooner
			cancelHandlers()
			wait.Sleep(c.shutdownCtx, shutdownMargin)
			cancelShutdown()
		}
	})()
	c.withCondition(func(m *condition.Machine, _ time.Time) { m.SetRate(c.cfg.Rate) })
	c.rate.Set(c.cfg.Rate)
	defer c.startReports(ctx)()
	go c.enforceTimeouts(c.shutdownCtx)
	if c.cfg.HealthCheck != nil {
		go c.watchIdleHealth(c.handlerCtx)
	}
	if c.batches != nil {
		c.batches.start(c.handlerCtx)
	}
	var leave func()
	// A message that crashes the process hits all its consumers, so those on one broker coordinate through these two.
	c.isolation, c.requeues, leave = joinIsolationLock(c.broker, c.cfg.Queue)
	defer leave()
	err := c.reconnectLoop(ctx, cancelHandlers)
	c.status.set(StateStopped, err)
	c.emit(Event{Kind: EventStopped, Err: err})
	if err != nil {
		return fmt.Errorf("holdfast: consumer of %q: %w", c.cfg.Queue, err)
	}
	return nil
}

// reconnectLoop runs one session after another until ctx ends.
func (c *Consumer) reconnectLoop(ctx context.Context, cancelHandlers context.CancelFunc) error {
	var backoff reconnect.Backoff
	c.status.set(StateConnecting, nil)
	for {
		// Reset the longest wait for a copy to be stored, so that adaptTimeouts judges by this session alone.
		c.copies.TakeLongestWait()
		delay, err := c.runSession(ctx, cancelHandlers, &backoff)
		// ErrOverdue: the broker has taken back a message that was kept for too long, so lower the consumer's own limits.
		// But with a strict order, messages wait here on purpose, and that says nothing about the handler.
		if errors.Is(err, broker.ErrOverdue) && !c.cfg.StrictOrder {
			c.adaptTimeouts()
		}
		if ctx.Err() != nil {
			return c.waitForGoroutines()
		}
		if errors.Is(err, errPrefetchEnded) {
			continue
		}
		if c.status.attachedOnce() { // from the first successful session on, no error is final
			c.status.set(StateReconnecting, err)
		} else if broker.Permanent(err) {
			return err
		} else {
			c.status.set(StateConnecting, err)
		}
		c.emit(Event{Kind: EventDetached, Err: err, Wait: delay})
		if !wait.Sleep(ctx, delay) {
			return c.waitForGoroutines()
		}
	}
}

// runSession opens one session, if it can, and serves it to its end. It returns
// how long to wait for the next.
func (c *Consumer) runSession(ctx context.Context, cancelHandlers context.CancelFunc, backoff *reconnect.Backoff) (time.Duration, error) {
	s := &consumerSession{consumer: c, failed: make(chan error, 1)}
	c.copies.SetBlocked(false) // if the broker had stopped accepting publishes, that notice was for the last session
	sub := c.subscription(s.onNotice)
	sub.Reattach = c.status.attachedOnce()
	// A consumer that has worked before goes on even if it has lost the permission to declare.
	if err := c.declareQueue(ctx); sub.Reattach && errors.Is(err, broker.ErrPermission) {
		c.emit(Event{Kind: EventWarning, Err: err, Text: "the queue and its bindings cannot be declared again for now; the consumer uses them as they are"})
		sessionCtx, cancel := context.WithCancel(ctx)
		defer cancel()
		c.wg.Go(func() { c.declareWhenPermitted(sessionCtx) })
	} else if err != nil {
		return backoff.AfterFailedOpen(err), err
	}
	// With OnOverdue, the session goes on after the broker has taken a message back. Where the order matters, as also
	// with a single handler, it must end instead, because only a new session restores the order.
	if c.cfg.Concurrency > 1 && c.cfg.OrderBy == nil && !c.cfg.StrictOrder {
		sub.OnOverdue = c.onOverdue
	}
	var err error
	// SensitiveKeys may name the queue by another spelling, which takes a lookup. Do not consume without knowing.
	if s.secretSpelling, err = c.matchSecretSpelling(ctx); err != nil {
		return backoff.AfterFailedOpen(err), err
	}
	sub.OwnQueue = c.cfg.Declare != nil && !c.cfg.Declare.Exact
	session, err := c.broker.Open(ctx, sub)
	if err != nil {
		return backoff.AfterFailedOpen(err), err
	}
	s.driver = session
	s.caps = session.Capabilities()
	if err := c.checkSupported(s.caps); err != nil {
		closeCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return backoff.AfterFailedOpen(err), errors.Join(err, session.Close(closeCtx))
	}
	s.policy = c.rulesFor(s.caps)
	s.enableDriverExtras()
	s.singleActive = newSingleActiveRules(c, s.caps) // for a queue that delivers to one consumer at a time
	began := time.Now()
	err = s.serve(ctx, cancelHandlers)
	if err != nil && ctx.Err() != nil && !errors.Is(err, errPrefetchEnded) {
		c.emit(Event{Kind: EventWarning, Err: err, Text: "the session was not closed cleanly; unsettled messages go back to the broker"})
	}
	return backoff.AfterSession(err, time.Since(began)), err
}

// enableDriverExtras turns on what only some drivers do.
func (s *consumerSession) enableDriverExtras() {
	// Kafka's driver stores a count before each delivery, so that a crash of the process is counted against the message.
	// It is faster if it may store it in advance, before the message exists. A crash can then count against a message
	// that was not running. That is harmless, unless a single crash makes a message a suspect, which must run alone.
	if r, ok := s.driver.(optional.Reserver); ok && decide.SuspectThreshold(s.policy) > 1 {
		r.AllowReservations()
	}
	if owner, ok := s.driver.(optional.KeyOwner); ok {
		owner.OrderByNamedKey(s.consumer.cfg.NamedKey)
	}
	if r, ok := s.driver.(optional.ParkedRenewer); ok {
		r.RenewParked(s.mayDiscardAsSecret)
	}
}

// declareWhenPermitted repeats a refused declaration until it succeeds or ctx ends.
func (c *Consumer) declareWhenPermitted(ctx context.Context) {
	const interval = 3 * time.Second
	for wait.Sleep(ctx, interval) {
		if c.declareQueue(ctx) == nil {
			return
		}
	}
}

// checkSupported refuses a source on which the consumer cannot do what it was asked to.
func (c *Consumer) checkSupported(caps broker.Capabilities) error {
	if c.cfg.Answer != nil && !caps.Replies { // each request would be processed, but its answer would reach nobody
		return fmt.Errorf("%w: %s carries no replies, so a consumer cannot answer requests there", broker.ErrUnsupported, caps.Broker)
	}
	if c.cfg.StrictOrder {
		return checkStrictOrder(c.cfg.Policy, caps)
	}
	return nil
}

// subscription describes to the driver what the consumer needs. Rungs are the distinct retry delays, for each of which
// a driver may declare a delay queue.
func (c *Consumer) subscription(notify func(broker.Notice)) broker.Subscription {
	rungs := slices.Clone(c.cfg.Policy.Ladder)
	slices.Sort(rungs)
	return broker.Subscription{
		Queue: c.cfg.Queue, Rungs: slices.Compact(rungs), Hold: c.cfg.Policy.Hold,
		CallerOrders: c.cfg.OrderBy != nil, StrictOrder: c.cfg.StrictOrder,
		Replies: c.cfg.Answer != nil, ReplyTo: c.cfg.ReplyTo, Name: c.cfg.Name, Release: c.cfg.Release, Notify: notify,
	}
}

// waitForGoroutines waits for the remaining goroutines, until the stop's deadline.
func (c *Consumer) waitForGoroutines() error {
	done := make(chan struct{})
	go func() { c.wg.Wait(); close(done) }()
	select {
	case <-done:
	case <-c.shutdownCtx.Done():
	}
	if n := c.slots.ActiveCalls(); n > 0 {
		return fmt.Errorf("%d handlers are still running after the grace period; their messages went back to the broker", n)
	}
	if n, _ := c.parkedHooks.state(); n > 0 {
		return fmt.Errorf("%d calls of OnParked are still running after the grace period; their messages are parked", n)
	}
	return nil
}

// redeclareTopology declares the delay, hold and parked queues again, in case somebody has deleted one. It does so by
// opening a session and closing it unused. It does nothing if that has happened since the given time, so when many
// copies fail at once, the first caller declares for all.
func (c *Consumer) redeclareTopology(since time.Time) {
	c.redeclareMu.Lock()
	defer c.redeclareMu.Unlock()
	if c.redeclaredAt.After(since) || c.handlerCtx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.handlerCtx, requestTimeout)
	defer cancel()
	other, err := c.broker.Open(ctx, c.subscription(nil))
	if err == nil {
		err = other.Close(ctx)
	}
	c.redeclaredAt = time.Now()
	if err != nil {
		c.emit(Event{Kind: EventWarning, Err: err, Text: "the queues for retries, holds and parking could not be declared again"})
	}
}

// consumerRun is the handle of a running consumer, which Run, Start and Stop share. A consumer runs only once.
type consumerRun struct {
	execute func()
	stop    context.CancelFunc
	ended   chan struct{}
	err     error // set before ended is closed
}

func (c *Consumer) claimRun(ctx context.Context) (*consumerRun, error) {
	ctx, stop := context.WithCancel(ctx)
	run := &consumerRun{stop: stop, ended: make(chan struct{})}
	run.execute = func() {
		defer close(run.ended)
		defer stop()
		run.err = c.consume(ctx)
	}
	if !c.run.CompareAndSwap(nil, run) {
		stop()
		return nil, errors.New("holdfast: Run was called before, or Start; make a new consumer")
	}
	return run, nil
}

// Start runs the consumer in the background, and returns once it is attached. ctx limits only the start.
func (c *Consumer) Start(ctx context.Context) error {
	run, err := c.claimRun(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	attached := c.status.whenAttached()
	go run.execute()
	select {
	case <-attached:
		return nil
	case <-run.ended:
		return cmp.Or(run.err, fmt.Errorf("holdfast: consumer of %q was stopped before it was attached", c.cfg.Queue))
	case <-ctx.Done():
	}
	reason := cmp.Or(c.status.snapshot().Err, "the broker has not answered")
	run.stop()
	<-run.ended
	return fmt.Errorf("holdfast: consumer of %q is not attached: %w: %s", c.cfg.Queue, ctx.Err(), reason)
}

// Stop ends the consumer, and waits for that until ctx ends.
func (c *Consumer) Stop(ctx context.Context) error {
	run := c.run.Load()
	if run == nil {
		return nil
	}
	run.stop()
	select {
	case <-run.ended:
		return run.err
	case <-ctx.Done():
		return fmt.Errorf("holdfast: consumer of %q is still stopping: %w", c.cfg.Queue, ctx.Err())
	}
}

// declaration returns Declare, for a queue that can keep the order that c asks for.
func (c Config) declaration() *broker.Declaration {
	if c.Declare == nil || !c.StrictOrder {
		return c.Declare
	}
	d := *c.Declare
	d.Ordered = true
	return &d
}

// declareQueue makes the consumer's declaration. Its warnings are not repeated after a reconnect.
func (c *Consumer) declareQueue(ctx context.Context) error {
	// On some brokers the consumer, and not the broker, selects the messages that match the bindings.
	if setFilter := c.broker.Tools().SetFilter; setFilter != nil && c.cfg.Declare != nil {
		if err := setFilter(c.cfg.Queue, *c.cfg.Declare); err != nil {
			return err
		}
	}
	return optional.Declare(ctx, c.broker, c.cfg.Queue, c.cfg.declaration(), broker.DeclareLog{
		Created: func(text string) { c.emit(Event{Kind: EventDeclared, Text: text}) },
		Warning: func(text string) {
			if !c.status.attachedOnce() {
				c.emit(Event{Kind: EventWarning, Text: text})
			}
		},
	})
}
