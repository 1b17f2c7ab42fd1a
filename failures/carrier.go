package failures

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/linger"
)

const (
	// Two parcels are on their way at once, so that the broker works while the database does.
	// If a server is killed, that many messages are in doubt.
	parcelsAtOnce = 2

	// tick is how often a server looks for wishes of people.
	tick = 200 * time.Millisecond

	// parting is how long work that is stopped may take to record what it has done.
	parting = 3 * time.Second

	// brokerPause is how long a plan waits after a broker has failed.
	brokerPause = time.Second

	// maxDoubts bounds the duplicates of a message whose confirm never comes, or is never recorded.
	maxDoubts = 10
)

var errTakenOver = errors.New("another server has taken the plan over")

// carrier carries out a plan under one lease. After any trouble it waits for the outcomes that
// are due, and ends. The next lease begins at the cursor.
type carrier struct {
	db        database
	id, token int64
	lease     time.Duration
	sender    *sender

	// withdraw soon ends the couriers. One whose broker is blocked would send its copies much later.
	withdraw func()

	flying  []*parcel // reserved and not settled, oldest first
	trouble error     // why it reserves no more
	over    bool

	// The last parcel had paid messages, and was due at paidAt.
	paid   int
	paidAt time.Time

	// The first parcel has landed. A rate counts from then, because that one waits for the connection.
	connected bool
}

func (c *carrier) run(ctx context.Context) error {
	wanted, withdraw := context.WithCancel(ctx)
	defer withdraw()
	c.withdraw = withdraw
	confirms, stop := linger.After(wanted, parting)
	defer stop()
	records, stopRecords := linger.After(ctx, 2*parting)
	defer stopRecords()
	defer c.sender.start(confirms)()
	var landed *parcel
	for {
		if ctx.Err() != nil {
			c.trouble = cmp.Or(c.trouble, errUnsent)
		}
		var next *parcel
		var wait time.Duration
		err := c.db.write(records, "carrying out a plan", func(t *tx) (err error) {
			next, wait, err = c.step(t, landed)
			return err
		})
		if err != nil || c.over {
			return err
		}
		c.sender.halt.Store(c.trouble != nil)
		if next != nil {
			c.sender.parcels <- next
		}
		landed = c.await(wait)
	}
}

// await returns the oldest parcel, if all its outcomes are known in time.
func (c *carrier) await(wait time.Duration) (landed *parcel) {
	var known <-chan struct{}
	if len(c.flying) > 0 {
		known = c.flying[0].known
	}
	select {
	case <-known:
		landed, c.flying = c.flying[0], c.flying[1:]
		if !c.connected {
			c.connected, c.paidAt = true, time.Now()
		}
	case <-time.After(wait):
	}
	return landed
}

// step records a parcel, renews the lease, and returns the next parcel and when to come again.
func (c *carrier) step(t *tx, landed *parcel) (next *parcel, wait time.Duration, err error) {
	p, err := findPlan(t, c.id)
	if err != nil || p.Token != c.token {
		return nil, 0, cmp.Or(err, errTakenOver)
	}
	defer p.save(t)
	if !p.leased(t) { // this server was frozen, or had no database
		p.Trial.interrupt()
	}
	p.SeenAt, p.Until = t.now, t.now.Add(c.lease)
	if landed != nil {
		if c.trouble = cmp.Or(c.trouble, p.settle(t, landed)); c.trouble == nil && p.Stage.Active() {
			p.Note = ""
		}
	}
	if p.judge(t); !p.Stage.Active() {
		c.withdraw()
		c.trouble = cmp.Or(c.trouble, errUnsent)
	}
	if c.trouble != nil {
		if c.over = len(c.flying) == 0; c.over {
			c.release(t, p)
		}
		return nil, tick, nil
	}
	n, wait := c.room(p)
	if n == 0 {
		return nil, wait, nil
	}
	next = p.reserve(t, n)
	if c.pay(p, next); p.Kind == Discard { // in the same transaction, so that nothing is in doubt
		return nil, time.Millisecond, p.settle(t, next)
	}
	c.flying = append(c.flying, next)
	_, wait = c.room(p)
	return next, wait, nil
}

// room returns how many messages may be reserved now, or how long to wait.
func (c *carrier) room(p *plan) (n int, wait time.Duration) {
	allowed := p.allowance()
	for _, f := range c.flying {
		allowed -= int64(len(f.items))
	}
	connecting := p.Rate > 0 && !c.connected && len(c.flying) > 0
	if connecting || len(c.flying) == parcelsAtOnce || allowed <= 0 || p.Reserved >= p.Last {
		return 0, tick
	}
	if wait = time.Until(c.due(p)); wait > 0 {
		return 0, min(wait, tick)
	}
	if n = int(min(allowed, int64(p.parcelSize()))); p.Rate > 0 {
		n = min(n, max(1, int(p.Rate/10)))
	}
	return n, 0
}

// due returns when the rate allows the next parcel. It uses the rate of now, so a change acts at once.
func (c *carrier) due(p *plan) time.Time {
	if p.Rate == 0 {
		return c.paidAt
	}
	return c.paidAt.Add(time.Duration(float64(c.paid) / p.Rate * float64(time.Second)))
}

// pay makes up for a small delay, but not for a pause.
func (c *carrier) pay(p *plan, next *parcel) {
	if c.paidAt, c.paid = c.due(p), len(next.items); time.Since(c.paidAt) > tick {
		c.paidAt = time.Now()
	}
}

func (c *carrier) release(t *tx, p *plan) {
	p.Reserved, p.Server, p.Until = p.Cursor, "", time.Time{}
	unknown := errors.Is(c.trouble, broker.ErrUnknown)
	if unknown {
		p.Doubts++
	}
	switch {
	case !p.Stage.Active() || errors.Is(c.trouble, errUnsent):
	case unknown && p.Doubts >= maxDoubts:
		p.enter(t, Stopped, because("copies got no confirm %d times in a row, and each time may have left duplicates: %v", p.Doubts, c.trouble), "stopped")
	case broker.Permanent(c.trouble) && !unknown:
		p.enter(t, Stopped, because("%v", c.trouble), "stopped")
	default:
		p.Note, p.Until = clean("waits for the broker: "+c.trouble.Error(), maxNote), t.now.Add(brokerPause)
	}
}
