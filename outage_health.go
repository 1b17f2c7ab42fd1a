package holdfast

// The answer of a health check is a fact, so it outranks what failed calls suggest.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	// serviceStartTime is how long a service may take to answer before that is reported as an outage.
	serviceStartTime = 3 * time.Second

	idleHealthInterval = 5 * time.Second

	// A good answer counts for this many times as long as it took. So a slow check costs a run of bad messages little.
	healthTrustFactor = 4

	// An answer that counts for longer than this is checked again after a failure.
	recheckedTrust = 2 * time.Second
)

var (
	errNotReady  = errors.New("the service does not answer, so this consumer does not join its group yet")
	errUnhealthy = errors.New("the service's health check fails; if the service is well, correct the check")
	errHungCalls = errors.New("a call hangs, and the health check fails: a dependency is down, or such calls have all its connections")

	errUnhealthyAtStart = fmt.Errorf("the service's health check has not passed within %v of the start, so the consumer waits until it does", serviceStartTime)
)

// rememberingError returns check, which then also keeps its last result for withHealthError, and the time of its last pass.
func (c *Consumer) rememberingError(check func(context.Context) error) func(context.Context) error {
	if check == nil {
		return nil
	}
	return func(ctx context.Context) error {
		began := time.Now()
		err := check(ctx)
		shown := err
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil {
			shown = fmt.Errorf("no answer within %v", time.Since(began).Round(100*time.Millisecond))
		}
		c.healthErr.Store(&shown)
		if err == nil {
			c.lastHealthy.Store(&began)
		}
		return err
	}
}

// withHealthError adds the check's own error, since a handler's may be about something else.
func (c *Consumer) withHealthError(cause error) error {
	if last := c.healthErr.Load(); last != nil && *last != nil {
		return fmt.Errorf("%w; the health check says: %w", cause, maskedError{error: *last})
	}
	return cause
}

// askHealth turns a failure into an [Await] if the service says that it is down. Verdicts about the message stay.
func (c *Consumer) askHealth(r decide.Result, failure error) decide.Result {
	healthy := c.cfg.HealthCheck
	switch {
	case healthy == nil:
	case r.Cause == decide.Awaited:
		r.Ready = allProbes(r.Ready, healthy)
	case r.Cause == decide.Crashed && !c.serviceIsHealthy(): // it stays a suspect, since it may have brought the service down
		c.beginOutage(c.withHealthError(errUnhealthy), healthy)
	case r.Hung:
		return c.askHealthAfterHang(r)
	case r.NeedsHealthCheck() && !c.serviceIsHealthy():
		return decide.Result{Cause: decide.Awaited, Ready: healthy, Failure: failure}
	}
	return r
}

// askHealthAfterHang pauses the consumer if the check fails, but does not excuse the call. Hung calls may have all
// connections of a pool, and so be the reason why the check fails.
func (c *Consumer) askHealthAfterHang(r decide.Result) decide.Result {
	if c.serviceIsHealthy() {
		return r
	}
	c.beginOutage(c.withHealthError(errHungCalls), c.cfg.HealthCheck)
	r.Probe = decide.DependencyDown
	if at := c.lastHealthy.Load(); at != nil {
		r.LastHealthy = *at
	}
	return r
}

func (c *Consumer) serviceIsHealthy() bool {
	asked := time.Now()
	if until := c.healthyUntil.Load(); until != nil && asked.Before(*until) {
		if until.Sub(asked) > recheckedTrust {
			c.recheckHealth()
		}
		return true
	}
	if !dependencyIsUp(c.handlerCtx, c.cfg.HealthCheck) {
		return false
	}
	until := time.Now().Add(healthTrustFactor * time.Since(asked))
	c.healthyUntil.Store(&until)
	return true
}

// recheckHealth asks without making a message wait. Otherwise a slow check would hide an outage for as long as it is trusted.
func (c *Consumer) recheckHealth() {
	if !c.recheckingHealth.CompareAndSwap(false, true) {
		return
	}
	go func() { // it ends with the handlers' context
		defer c.recheckingHealth.Store(false)
		if !dependencyIsUp(c.handlerCtx, c.cfg.HealthCheck) && c.handlerCtx.Err() == nil {
			c.healthyUntil.Store(nil)
			c.beginOutage(c.withHealthError(errUnhealthy), c.cfg.HealthCheck)
		}
	}()
}

// allProbes skips those that are nil.
func allProbes(probes ...func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, probe := range probes {
			if probe == nil {
				continue
			}
			if err := probe(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// watchIdleHealth notices an outage before a message does. It does not ask a service that has work: one with a single
// thread could not answer.
func (c *Consumer) watchIdleHealth(ctx context.Context) {
	failures := 0
	for before := c.Books(); wait.Sleep(ctx, idleHealthInterval); before = c.Books() {
		idle := func() bool { return before.InFlight == 0 && c.Books() == before && !c.halted() && ctx.Err() == nil }
		if !idle() || dependencyIsUp(ctx, c.cfg.HealthCheck) {
			failures = 0
			continue
		}
		failures++
		if failures > 1 && idle() {
			c.beginOutage(c.withHealthError(errUnhealthy), c.cfg.HealthCheck)
		}
	}
}

// awaitService begins a session with an outage if the service is unhealthy, or if it would own partitions that it cannot serve.
func (s *consumerSession) awaitService(ctx context.Context) {
	c := s.consumer
	if _, owns := s.driver.(optional.Member); owns {
		c.probeAtStart(ctx, c.service.Reachable, errNotReady)
	}
	c.probeAtStart(ctx, c.cfg.HealthCheck, errUnhealthyAtStart)
}

func (c *Consumer) probeAtStart(ctx context.Context, ready func(context.Context) error, cause error) {
	if ready == nil || c.halted() {
		return
	}
	starting, cancel := context.WithTimeout(ctx, serviceStartTime)
	defer cancel()
	for !dependencyIsUp(starting, ready) {
		if !wait.Sleep(starting, firstProbeWait) {
			if ctx.Err() == nil {
				c.beginOutage(c.withHealthError(cause), allProbes(c.service.Reachable, c.cfg.HealthCheck))
			}
			return
		}
	}
}
