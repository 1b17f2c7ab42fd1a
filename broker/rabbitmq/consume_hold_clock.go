package rabbitmq

// One host writes when a held message's wait began and another may read it, so both go by the broker's clock.

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/topology"
)

const (
	// clockTolerance is how far a host's clock may be from the broker's before it is corrected. The broker reports whole
	// seconds.
	clockTolerance = 2 * time.Second

	// clockSyncTimeout is how long the broker may take to report its time. A broker that is short of memory does not
	// answer.
	clockSyncTimeout = time.Second

	// clockSyncInterval is how long an answer stays valid.
	clockSyncInterval = time.Hour
)

// brokerClock corrects the host's clock by the broker's. Between two answers from the broker it goes by the monotonic
// clock of the process, which does not jump.
type brokerClock struct {
	host func() time.Time // the host's wall clock, which may be wrong and may jump

	mu         sync.Mutex
	syncedTime time.Time // the broker's time at syncedAt, or at first the host's; Round(0) strips a monotonic reading
	syncedAt   time.Time // when syncedTime was set; only the monotonic reading matters
	syncedConn *conn     // the connection on which the broker was last asked
}

func newBrokerClock(host func() time.Time) *brokerClock {
	if host == nil {
		host = time.Now
	}
	return &brokerClock{host: host, syncedTime: host().Round(0), syncedAt: time.Now()}
}

// offset returns how far the host's clock is behind the broker's, or 0 within clockTolerance.
func (c *brokerClock) offset() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	brokerNow := c.syncedTime.Add(time.Since(c.syncedAt))
	behind := brokerNow.Sub(c.host().Round(0))
	if behind.Abs() < clockTolerance {
		return 0
	}
	return behind
}

// now returns the corrected time.
func (c *brokerClock) now() time.Time { return c.host().Add(c.offset()) }

// startSync asks the broker for its time in the background, once for each connection and again when the answer is old.
// It holds the lock until the answer comes, so readers of the clock wait for it. Without an answer, the clock goes on
// from the last known time, which is at first the host's.
func (c *brokerClock) startSync(s *session) {
	c.mu.Lock()
	if c.syncedConn == s.conn && time.Since(c.syncedAt) < clockSyncInterval {
		c.mu.Unlock()
		return
	}
	c.syncedConn = s.conn
	s.clockSync.add()
	s.broker.connUsers.Go(func() { // the goroutine takes over the lock; Broker.Close waits for it
		defer s.clockSync.done()
		defer c.mu.Unlock()
		ctx, cancel := context.WithTimeout(s.ctx, clockSyncTimeout)
		defer cancel()
		if at, err := brokerTime(ctx, s); err == nil && !at.IsZero() {
			c.syncedTime = at.Add(time.Second / 2) // the middle of the second that the broker reports
			c.syncedAt = time.Now()
		} else if s.ctx.Err() != nil {
			// The session has ended too early, so the next one asks again.
			c.syncedConn = nil
		}
	})
}

// awaitClockSync waits for the request that startSync has begun on this session, if there is one.
func (s *session) awaitClockSync(ctx context.Context) {
	select {
	case <-s.clockSync.wait():
	case <-ctx.Done():
	}
}

// brokerTime returns the broker's time, in whole seconds. AMQP has no request for it, but the broker timestamps each
// dead letter. So this publishes a message to an exclusive queue and rejects it. The queue dead-letters it back to
// itself, with the time in x-death. The result is zero if that header has no time.
func brokerTime(ctx context.Context, s *session) (time.Time, error) {
	ch, err := openChannel(ctx, s.conn)
	if err != nil {
		return time.Time{}, err
	}
	exchange, name := s.names.Exchange(), s.names.Exchange()+".clock."+rand.Text()
	defer func() {
		cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clockSyncTimeout)
		defer cancel()
		// If this fails, the broker deletes the exclusive queue with the connection.
		_ = callErr(cleanupCtx, s.conn, func() error {
			_, err := ch.QueueDelete(name, evenIfUsed, evenIfNotEmpty, awaitReply)
			return err
		})
		_ = closeChannel(cleanupCtx, s.conn, ch)
	}()
	var feed <-chan amqp.Delivery
	err = callEach(ctx, s.conn,
		func() error {
			_, err := ch.QueueDeclare(name, notDurable, noAutoDelete, exclusive, awaitReply, amqp.Table{topology.ArgDeadLetterExchange: exchange, topology.ArgDeadLetterKey: name})
			return err
		},
		func() error { return ch.QueueBind(name, name, exchange, awaitReply, nil) },
		func() (err error) {
			feed, err = ch.Consume(name, "", manualAck, exclusive, allowLocal, awaitReply, nil)
			return err
		})
	if err != nil {
		return time.Time{}, err
	}
	// The outcome is ignored: if the publish fails, nothing arrives, and ctx ends the wait.
	s.copies.publish(&publishRequest{exchange: exchange, key: name, msg: amqp.Publishing{Headers: amqp.Table{}}, done: func(error) {}})
	for {
		select {
		case m := <-feed: // the message comes twice: first to be rejected, and then with x-death
			if deaths, _ := m.Headers[headerDeath].([]any); len(deaths) > 0 {
				latest, _ := deaths[0].(amqp.Table)
				at, _ := latest[deathTime].(time.Time)
				return at, nil
			}
			if err := m.Reject(noRequeue); err != nil {
				return time.Time{}, err
			}
		case <-ctx.Done():
			return time.Time{}, ctx.Err()
		}
	}
}
