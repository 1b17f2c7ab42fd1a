package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

const (
	bulkMessages = 2000

	// bulkRoundTrip only has to be long enough for a window to leave before its first answer arrives.
	bulkRoundTrip = 10 * time.Millisecond
)

// bulkRun takes the same failed messages through each bulk command.
type bulkRun struct {
	*testbed
	title, command, queue string
	driver                driver // without a delay
	link                  *netfault.Link
	env                   []string
	rows                  []figure.Row
}

func countBulk(title string, newServer func(*testbed) (server, error)) measurement {
	return func(b *testbed) (_ []figure.Row, err error) {
		r := &bulkRun{testbed: b, title: title, link: netfault.NewLink(bulkRoundTrip)}
		if r.command, err = b.holdfast(); err != nil {
			return nil, err
		}
		s, err := newServer(b)
		if err != nil {
			return nil, err
		}
		if err := r.connect(s); err != nil {
			return nil, err
		}
		parked, _ := r.driver.ParkedPlace(r.queue)
		for _, step := range []func() error{
			r.failAll(broker.FateHold),
			r.count(r.driver.HoldPlace(r.queue), 0, "resume", r.queue, "--yes"),
			r.failAll(broker.FatePark),
			r.count(parked, bulkMessages, "parked", r.queue),
			r.count(parked, bulkMessages, "export", r.queue, "--file=export.jsonl"),
			r.count(parked, 0, "discard", r.queue, "--yes"),
			r.count(parked, bulkMessages, "import", "export.jsonl", "--yes"),
			r.count(parked, 0, "replay", r.queue, "--yes"),
			r.failAll(broker.FatePark),
			r.countPlan,
		} {
			if err := step(); err != nil {
				return r.rows, err
			}
		}
		return r.rows, nil
	}
}

func (r *bulkRun) connect(s server) error {
	url, err := r.through(r.link, s.url())
	if err != nil {
		return err
	}
	r.env = []string{"HOLDFAST_BROKER=" + url}
	if r.driver, err = openDriver(r.ctx, s.url()); err != nil {
		return err
	}
	r.cleanup(func() { _ = r.driver.Close() })
	if r.queue, err = s.newQueue(); err != nil {
		return err
	}
	return s.fill(r.queue, bulkMessages)
}

// failAll parks or holds every message of the queue. So it also shows that the last command has brought them all back.
func (r *bulkRun) failAll(fate broker.Fate) func() error {
	return func() (err error) {
		session, err := r.driver.Open(r.ctx, broker.Subscription{Queue: r.queue, Hold: time.Hour})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, session.Close(r.ctx)) }()
		if err := session.Consume(r.ctx, 500); err != nil {
			return err
		}
		settled := make(chan error, bulkMessages)
		for range bulkMessages {
			d, err := session.Receive(r.ctx)
			if err != nil {
				return err
			}
			d.Settle(settlement(fate, d.Message()), func(err error) { settled <- err })
		}
		for range bulkMessages {
			if err := <-settled; err != nil {
				return err
			}
		}
		return nil
	}
}

func settlement(fate broker.Fate, m *broker.Message) broker.Settlement {
	c := &broker.Capture{ID: rand.Text(), Attempt: 1, Error: "the bank is down", Origin: m.Origin, FirstFailedAt: time.Now(), FailedAt: time.Now()}
	if fate == broker.FateHold {
		c.Lap = 1
		return broker.Settlement{Fate: fate, Delay: time.Hour, Capture: c}
	}
	c.Reason = broker.ReasonVerdict
	return broker.Settlement{Fate: fate, Capture: c}
}

func (r *bulkRun) run(ctx context.Context, args ...string) error {
	_, err := output(process(ctx, r.dir, r.env, append([]string{r.command}, args...)...))
	return err
}

// count counts a whole command, with its connects and its preview. Afterwards queue must have that depth.
func (r *bulkRun) count(queue string, depth int, args ...string) func() error {
	return func() error {
		before := r.link.RoundTrips()
		if err := r.run(r.ctx, args...); err != nil {
			return err
		}
		r.addRow("`"+args[0]+"`", before)
		return r.awaitDepth(queue, depth)
	}
}

func (r *bulkRun) addRow(what string, before int) {
	name := r.title + ", " + what + ": serial round trips / messages"
	r.rows = append(r.rows, figure.Once(name, "", float64(r.link.RoundTrips()-before), bulkMessages).Most(0.2).In(roundTrips))
}

func (r *bulkRun) awaitDepth(queue string, want int) error {
	return r.await(fmt.Sprintf("%d messages in %s", want, queue), func() bool {
		time.Sleep(50 * time.Millisecond) // asking is work for the broker
		d, err := r.driver.Depth(r.ctx, queue)
		return err == nil && d.Messages == want
	})
}

// countPlan counts the round trips to the broker and to PostgreSQL, from `plan start` until the last copy has arrived.
func (r *bulkRun) countPlan() error {
	store, err := newSchema(r.testbed)
	if err != nil {
		return err
	}
	url, err := r.through(r.link, store.url)
	if err != nil {
		return err
	}
	r.env = append(r.env, "HOLDFAST_STORE="+url)
	onStore := func(ctx context.Context, line string) error {
		return r.run(ctx, append(strings.Fields(line), "--schema", store.name)...)
	}
	r.link.SetRoundTrip(0)
	r.background(func(ctx context.Context) error { return onStore(ctx, "serve --listen 127.0.0.1:0 --ingest "+r.queue) })
	err = r.await("the store to take the messages", func() bool {
		time.Sleep(50 * time.Millisecond)
		var n int
		err := store.pool.QueryRow(r.ctx, "SELECT count(*) FROM "+store.name+"."+sqldb.Prefix+"facts").Scan(&n)
		return err == nil && n == bulkMessages
	})
	if err != nil {
		return err
	}
	if err := onStore(r.ctx, "plan new --all --why fixed --no-trial"); err != nil {
		return err
	}
	r.link.SetRoundTrip(bulkRoundTrip)
	before := r.link.RoundTrips()
	if err := onStore(r.ctx, "plan start 1 --yes"); err != nil {
		return err
	}
	if err := r.awaitDepth(r.queue, bulkMessages); err != nil {
		return err
	}
	r.addRow("a plan", before)
	return nil
}
