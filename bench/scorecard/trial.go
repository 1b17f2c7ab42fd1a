package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

const (
	idlePeriod   = 8 * time.Second  // longer than the broker's figures lag
	stallTimeout = 90 * time.Second // longer than any library's longest pause between two attempts to connect
	setupTimeout = 5 * time.Minute
)

var errTooLate = errors.New("the work ran out before the fault came; is the machine busy?")

// callTime gives ten handlers 40 s of work, however many messages there are. So every fault finds a consumer at work.
func callTime(messages int) time.Duration { return 400 * time.Second / time.Duration(messages) }

// A trial is one fault, met by one or more libraries side by side.
type trial struct {
	plannedTrial
	options
	nodes       []*node
	libraryRuns []*libraryRun
	large       []order
}

// run hands each library's result to record. An error means that the harness failed: it says nothing about a library.
func (t *trial) run(ctx context.Context, record func(result) error) error {
	if t.fault.ofService() {
		return t.runServiceFault(ctx, record)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		t.tearDown(context.WithoutCancel(ctx))
	}()
	if err := t.setUp(ctx); err != nil {
		return err
	}
	if err := steps(t.fault.prepare, each(startConsumer), t.fault.beforeOrders, publishOrders, each(markFaultStart), t.fault.inject)(ctx, t); err != nil {
		return err
	}
	return each(func(ctx context.Context, s *libraryRun) error {
		r, err := s.finish(ctx)
		if err != nil {
			return err
		}
		r.Broker = t.nodes[0].Version
		return record(t.label(r, s.library))
	})(ctx, t)
}

// label adds what was measured, and when.
func (t *trial) label(r result, l library) result {
	r.Fault = t.fault.name
	r.Library = l.name
	r.Run = t.number
	r.Version = l.version
	r.Commit = t.commit
	r.Messages = messagesOf(t.fault.name, t.messages)
	r.Seed = t.seed
	r.Beside = len(t.libraries) - 1
	r.Load = loadPerCore()
	r.Time = time.Now().UTC().Truncate(time.Second)
	return r
}

// An action is a step of a trial.
type action func(context.Context, *trial) error

// each runs do for all libraries at once.
func each(do func(context.Context, *libraryRun) error) action {
	return func(ctx context.Context, t *trial) error {
		return atOnce(t.libraryRuns, func(s *libraryRun) error { return do(ctx, s) })
	}
}

// atOnce names the run in each error.
func atOnce[T fmt.Stringer](runs []T, do func(T) error) error {
	errs := make([]error, len(runs))
	var running sync.WaitGroup
	for i, s := range runs {
		running.Go(func() {
			if err := do(s); err != nil {
				errs[i] = fmt.Errorf("%s: %w", s, err)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

func (t *trial) setUp(ctx context.Context) (err error) {
	t.nodes, err = startNodes(ctx, t.fault)
	if err != nil {
		return err
	}
	var addresses []string
	for _, n := range t.nodes {
		addresses = append(addresses, n.address)
	}
	orders := newOrders(t.messages, t.fault.specialKind, rand.New(rand.NewPCG(t.seed, uint64(t.number))))
	for _, l := range t.libraries {
		s := &libraryRun{library: l, vhost: t.nameFor(l), node: t.nodes[0], observations: observations{orders: orders}}
		file, err := os.Create(filepath.Join(t.out, s.vhost+".log"))
		if err != nil {
			return err
		}
		if s.proxy, err = newProxy(addresses); err != nil {
			return errors.Join(err, file.Close())
		}
		s.ledger = newLedger(callTime(t.messages), file)
		s.program = &program{
			dir: l.dir, args: l.command, log: file, dependency: s.ledger,
			env: s.environment(s.proxy.listener.Addr().String()),
		}
		t.libraryRuns = append(t.libraryRuns, s)
	}
	return each(func(ctx context.Context, s *libraryRun) error { return s.provision(ctx) })(ctx, t)
}

// nameFor is unique among the trials that run at once.
func (t *trial) nameFor(l library) string {
	return fmt.Sprintf("%s-%s-%d", t.fault.name, l.name, t.number)
}

func startConsumer(ctx context.Context, s *libraryRun) error {
	s.supervisor = s.program.start(ctx)
	return await(ctx, setupTimeout, "the consumer to attach", func() bool { return s.hasConsumer(ctx) })
}

// publishOrders publishes in two parts. The first waits for the slowest library to get going, so that the others do not run ahead.
func publishOrders(ctx context.Context, t *trial) error {
	few := t.messages / 20
	feed := func(from, to int) action {
		return each(func(ctx context.Context, s *libraryRun) error {
			if err := s.publish(ctx, s.orders[from:to], t.large); err != nil {
				return err
			}
			return await(ctx, setupTimeout, "the first calls", func() bool { return s.ledger.snapshot().seen >= from+few })
		})
	}
	return steps(feed(0, few), feed(few, t.messages))(ctx, t)
}

// markFaultStart notes that a fault begins. A fault that comes when the work is done would prove nothing.
func markFaultStart(_ context.Context, s *libraryRun) error {
	s.faultBegan = time.Now()
	s.faultEnded = time.Now()
	return s.checkWorkLeft()
}

func (s *libraryRun) checkWorkLeft() error {
	if s.ledger.snapshot().seen > len(s.orders)*19/20 {
		return errTooLate
	}
	return nil
}

func markFaultEnd(_ context.Context, s *libraryRun) error {
	s.faultEnded = time.Now()
	return nil
}

// finish waits for the consumer, helps it as a person would if it must, and counts.
func (s *libraryRun) finish(ctx context.Context) (r result, err error) {
	settled, err := s.awaitIdle(ctx)
	if err == nil && !settled {
		r.Person, err = s.intervene(ctx)
	}
	if err != nil {
		return r, err
	}
	s.runEnded = time.Now()
	s.supervisor.stop()
	s.proxy.close() // the broker takes back what a silent connection still holds
	if err := s.collect(ctx); err != nil {
		return r, err
	}
	s.successes = s.ledger.history()
	r.score, r.Exits = s.score(), int(s.program.exits.Load())
	return r, nil
}

// awaitIdle reports whether every message came to rest. It gives up when nothing has moved on for too long.
func (s *libraryRun) awaitIdle(ctx context.Context) (bool, error) {
	busy, moved, before := time.Now(), time.Now(), 0
	for {
		if err := sleep(ctx, 2*time.Second); err != nil {
			return false, err
		}
		n, err := s.outstanding(ctx)
		g := s.ledger.snapshot()
		if err == nil && n == 0 && g.running == 0 {
			if min(time.Since(busy), time.Since(g.lastCall)) > idlePeriod {
				return true, nil
			}
			continue
		}
		busy = time.Now()
		// Only a new low counts, because a message that goes round in circles makes the figure rise and fall.
		if n > 0 && (before == 0 || n < before) {
			moved = time.Now()
			before = n
		}
		if min(time.Since(moved), time.Since(g.lastNews)) > stallTimeout {
			return false, err
		}
	}
}

// intervene does what a person on call would do, and says what that was.
func (s *libraryRun) intervene(ctx context.Context) (string, error) {
	queues, err := s.queues(ctx)
	if err != nil {
		return "", err
	}
	did := "restart the consumer"
	if !slices.ContainsFunc(queues, func(q queue) bool { return q.dead() && q.Name != "orders.parked" }) {
		did = "bring back the dead-letter queue"
		if err := s.declareDead(ctx); err != nil {
			return "", err
		}
	}
	s.supervisor.stop()
	s.supervisor = s.program.start(ctx)
	settled, err := s.awaitIdle(ctx)
	if !settled {
		did += ", which did not help"
	}
	return did, err
}

// tearDown removes what the trial has made, so that the next one meets the same broker.
func (t *trial) tearDown(ctx context.Context) {
	var errs []error
	for _, s := range t.libraryRuns {
		if s.supervisor != nil {
			s.supervisor.stop()
		}
		if s.producer != nil {
			s.producer.Close()
		}
		s.proxy.close()
		errs = append(errs, s.program.log.Close())
		if !t.fault.ownBroker {
			errs = append(errs, s.node.api(ctx, "DELETE", "vhosts/"+s.vhost, nil, nil))
		}
	}
	if t.fault.ownBroker {
		for _, n := range slices.Backward(t.nodes) {
			_ = n.control(ctx, "kill") // it may be dead already. A cluster's last node would need a minute to stop.
			errs = append(errs, n.control(ctx, "remove"))
		}
	}
	if err := errors.Join(errs...); err != nil {
		log.Print("cleaning up: ", err)
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func await(ctx context.Context, limit time.Duration, what string, ready func() bool) error {
	for end := time.Now().Add(limit); !ready(); {
		if time.Now().After(end) {
			return fmt.Errorf("waited %v for %s", limit, what)
		}
		if err := sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}
