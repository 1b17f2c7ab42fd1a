package main

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// startMessages take Holdfast through its first hundred, which it handles one at a time.
	startMessages = 120
	warmUpRounds  = 2
	minRounds     = 5

	// A slice is not timed while what waited in the proxy arrives.
	leadInTime       = 40 * time.Millisecond
	leadInRoundTrips = 3

	maxSliceMessages = 100_000
	minBacklog       = 4000
)

// contestant is a consumer with a queue and a proxy of its own. It stays attached, and its proxy is frozen between its
// turns. Blocking its handler instead would let it fill its buffers for free, and would look like a slow handler.
type contestant struct {
	consume    consumer
	url, queue string
	proxy      *netfault.Proxy
	work       time.Duration // of each call
	calls      atomic.Int64
	counter    *counterFile // replaces calls for another process

	backlog   int // how many messages must wait before a turn
	published int
}

// consumer calls c.handle for each message, until ctx ends.
type consumer func(ctx context.Context, c *contestant) error

func (c *contestant) handle() {
	time.Sleep(c.work)
	c.calls.Add(1)
}

func (c *contestant) handled() int { return int(c.calls.Load()) + c.counter.read() }

// contest compares consumers on one broker.
type contest struct {
	*testbed
	title     string
	server    server
	roundTrip time.Duration
	work      time.Duration
	brief     bool // no A/A row, and the fewest rounds
	processes bool // the handlers run in other processes
	publishes bool // the contestants count their confirms, and need no backlog
}

// results has the rate of each consumer in each round. The last is a second instance of the first.
type results struct {
	title string
	rates [][]float64
}

func (r results) row(group, name string, ours, peer int) figure.Row {
	return figure.Paired(r.title+": "+name, "msg/s", r.rates[ours], r.rates[peer]).In(group)
}

func (r results) noise() figure.Row { return r.row(noise, "A/A", len(r.rates)-1, 0).RatioOnly() }

func (t contest) run(consumers ...consumer) (results, error) {
	if !t.brief {
		consumers = append(consumers, consumers[0])
	}
	all, err := t.attach(consumers)
	if err != nil {
		return results{}, err
	}
	r := results{fmt.Sprintf("%s, %d ms", t.title, t.roundTrip.Milliseconds()), make([][]float64, len(all))}
	end := time.Now().Add(*duration)
	for round := 0; round < warmUpRounds+minRounds || !t.brief && time.Now().Before(end); round++ {
		for i := range all {
			k := (round + i) % len(all)
			rate, err := t.turn(all[k])
			if err != nil {
				return r, fmt.Errorf("consumer %d: %w", k, err)
			}
			if round >= warmUpRounds {
				r.rates[k] = append(r.rates[k], rate)
			}
		}
	}
	return r, nil
}

// attach starts the consumers, and freezes them once all have begun.
func (t contest) attach(consumers []consumer) (all []*contestant, err error) {
	for _, consume := range consumers {
		c, err := t.newContestant(consume)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	var stops []func()
	for _, c := range all {
		stops = append(stops, t.background(func(ctx context.Context) error { return c.consume(ctx, c) }))
	}
	t.cleanup(func() {
		var stopping sync.WaitGroup
		for i, c := range all {
			stopping.Go(stops[i])
			c.proxy.Freeze(false)
		}
		stopping.Wait()
	})
	for _, c := range all {
		if err := t.await("the first messages", func() bool { return c.handled() >= startMessages }); err != nil {
			return nil, err
		}
	}
	for _, c := range all {
		c.proxy.Freeze(true)
	}
	return all, nil
}

func (t contest) newContestant(consume consumer) (c *contestant, err error) {
	c = &contestant{consume: consume, work: t.work, backlog: minBacklog}
	c.proxy, c.url, err = netfault.NewLink(t.roundTrip).Before(t.server.url())
	if err != nil {
		return nil, err
	}
	t.cleanup(c.proxy.Close)
	if t.processes {
		if c.counter, err = t.newCounterFile(); err != nil {
			return nil, err
		}
	}
	if c.queue, err = t.server.newQueue(); err != nil {
		return nil, err
	}
	return c, t.server.fill(c.queue, startMessages)
}

// turn returns the messages a second of one slice. A slice that has emptied the queue is repeated with a larger backlog.
func (t contest) turn(c *contestant) (float64, error) {
	for {
		before := c.handled()
		if err := t.refill(c); err != nil {
			return 0, err
		}
		c.proxy.Freeze(false)
		t.rate(c, leadInTime+leadInRoundTrips*t.roundTrip)
		rate := t.rate(c, *sliceTime)
		after := c.handled()
		c.proxy.Freeze(true)
		t.awaitIdle(c)
		c.backlog = max(c.backlog, 2*(after-before))
		if after < c.published || t.ctx.Err() != nil {
			return rate, context.Cause(t.ctx)
		}
		c.backlog *= 2
	}
}

func (t contest) refill(c *contestant) error {
	if t.publishes {
		c.published = math.MaxInt
		return nil
	}
	c.published = max(c.published, c.handled()+c.backlog)
	return t.server.fill(c.queue, c.published)
}

// rate watches c for d, or until its next message if it stalls.
func (t contest) rate(c *contestant, d time.Duration) float64 {
	began := time.Now()
	from := c.handled()
	for wait.Sleep(t.ctx, 5*time.Millisecond) {
		n := c.handled() - from
		took := time.Since(began)
		if n > 0 && took >= d || n >= maxSliceMessages || from+n >= c.published {
			return float64(n) / took.Seconds()
		}
	}
	return 0
}

// awaitIdle keeps c's buffered messages from taking processor time in the next slice. A handler that sleeps takes none.
func (t contest) awaitIdle(c *contestant) {
	for last := -1; t.work == 0 && last != c.handled(); {
		last = c.handled()
		wait.Sleep(t.ctx, 10*time.Millisecond)
	}
}
