package gcppubsub

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/lifecycle"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Broker is Pub/Sub as one project sees it. Its connection is made when the first session (one consumer's attachment to
// a subscription) needs it, and shared by all. It may be used from many goroutines at once.
type Broker struct {
	routes deadLetterRoutes // shared by the counts of many queues

	conf  *Config // a pointer, because fmt may print the fields of a Broker without asking String
	names names   // parses the names of queues, and builds those of the driver's own topics and subscriptions

	dialing    chan struct{} // a semaphore: one dial at a time
	mayPublish sync.Map      // has the topics to which a session has found that it may publish

	topicChecked sync.Map // has the names TOPIC/SUBSCRIPTION that CheckQueueName has confirmed

	sessions lifecycle.Sessions[*transport] // the open ones; a transport is the part of a session that calls Pub/Sub
	conn     lifecycle.Conn[conn]           // holds the latest connection

	mu   sync.Mutex
	lost map[string][]lostDelivery // by the full name of the consumed subscription (the "source")

	formats sift.Formats
}

// UseFormats is for the holdfast command. It sets [broker.Message].Formats of the stored messages that b reads.
func (b *Broker) UseFormats(f *formats.Formats) { b.formats.Store(f) }

var errBrokerClosed = fmt.Errorf("gcppubsub: %w", broker.ErrClosed)

// lostDelivery is a delivery that could not be released, because its connection was lost. Pub/Sub hides a delivered
// message until its ack deadline. To release it is to end that early, so that it is delivered again.
type lostDelivery struct {
	subscription string // the source, or the driver's own subscription through which copies return for a retry
	ackID        string
	until        time.Time // shortly before its ack deadline
}

// Open checks conf but does not connect: if the service is down, the first session reports it. An error is of class
// [broker.ErrConfig] and has one line for each fault.
func Open(_ context.Context, conf Config) (*Broker, error) {
	conf = conf.withDefaults()
	if err := conf.check(); err != nil {
		return nil, err
	}
	return &Broker{
		conf: &conf, names: names{conf.Project, conf.Namespace}, dialing: make(chan struct{}, 1),
		lost: map[string][]lostDelivery{},
	}, nil
}

// Open opens a session on the subscription sub.Queue, the source, and implements [broker.Broker]. It first creates the
// missing topics and subscriptions to which failed messages are copied: see the package's comment.
func (b *Broker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	src, err := b.names.source(sub.Queue)
	if err != nil {
		return nil, err
	}
	if err := checkWaits(sub); err != nil {
		return nil, err
	}
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	info, err := c.describeSource(ctx, src)
	if err != nil {
		return nil, err
	}
	needed := info.ownQueueKinds(len(sub.Rungs)) // Rungs are the retry delays; without any, no queue for retries is needed
	queues, warnings, err := c.ensureTopology(ctx, b.names, info, needed, b.conf.Retention)
	if err != nil {
		return nil, err
	}
	if err := b.checkPublishGrants(ctx, c, queues); err != nil {
		return nil, err
	}
	// Pulls work differently on an emulator. Ask now to cache the answer, or else each of the first pulls would ask.
	c.isEmulator(ctx, src.path)
	b.releaseLost(ctx, c, src)
	t := newTransport(b, c, sub, info, queues)
	if !b.sessions.Add(t) {
		return nil, errBrokerClosed
	}
	t.start()
	for _, text := range append(info.warnings, warnings...) {
		t.warn(text)
	}
	return t.session, nil
}

// checkWaits refuses a retry delay (a rung) of less than a millisecond, the unit in which a copy records its wait.
func checkWaits(sub broker.Subscription) error {
	for _, wait := range sub.Rungs {
		if wait < time.Millisecond {
			return fmt.Errorf("%w: gcppubsub: Subscription.Rungs must be 1ms or more, not %v", broker.ErrConfig, wait)
		}
	}
	return nil
}

// connection returns the connection, and dials if there is no live one.
func (b *Broker) connection(ctx context.Context) (*conn, error) {
	select {
	case b.dialing <- struct{}{}:
		defer func() { <-b.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch c, closed := b.conn.Live((*conn).alive); {
	case closed:
		return nil, errBrokerClosed
	case c != nil:
		return c, nil
	}
	c, err := dial(*b.conf)
	if err != nil {
		return nil, err
	}
	if !b.conn.Set(c) {
		c.close()
		return nil, errBrokerClosed
	}
	return c, nil
}

// String returns [Config.String], so that printing a broker shows no secret.
func (b *Broker) String() string { return b.conf.String() }

// GoString is String, so that %#v does not show a secret either.
func (b *Broker) GoString() string { return b.String() }

// Close implements [broker.Broker]. It gives the sessions until the close timeout, [broker.Parting], to release their
// messages. Then it closes the connection, which ends every call in flight, and waits for them once more.
func (b *Broker) Close() error {
	// Both calls only refuse newcomers, and hand over what is still open.
	c := b.conn.Close()
	sessions, firstCall := b.sessions.Close()
	if !firstCall {
		return nil
	}
	for _, t := range sessions {
		t.session.End(broker.ErrClosed)
	}
	await := func() {
		ctx, cancel := context.WithTimeout(context.Background(), broker.Parting)
		defer cancel()
		for _, t := range sessions {
			t.session.Wait(ctx)
		}
	}
	await()
	if c != nil {
		go c.close() // it may wait for a service that does not answer
		await()
	}
	return nil
}

// rememberLost remembers deliveries that a lost connection left open.
func (b *Broker) rememberLost(src source, list []lostDelivery) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lost[src.path] = append(b.lost[src.path], list...)
}

// releaseLost releases what an earlier session of this process has lost, so that nobody waits for the ack deadline. It
// skips deliveries whose deadline may have passed: another consumer may hold those messages.
func (b *Broker) releaseLost(ctx context.Context, c *conn, src source) {
	b.mu.Lock()
	list := b.lost[src.path]
	delete(b.lost, src.path)
	b.mu.Unlock()
	ackIDs := map[string][]string{} // by subscription
	for _, d := range list {
		if time.Now().Before(d.until) {
			ackIDs[d.subscription] = append(ackIDs[d.subscription], d.ackID)
		}
	}
	for subscription, ids := range ackIDs {
		c.modifyAckDeadline(ctx, subscription, ids, 0) // a deadline of 0 releases them; on failure, they simply expire
	}
}

// ParkedPlace names the subscription in which failed messages of queue wait for a person. No other queue shares it.
func (b *Broker) ParkedPlace(queue string) (name string, shared bool) {
	return b.ownQueueName(queue, parkedSuffix), false
}

// HoldPlace names the subscription in which messages of queue are held until a consumer brings them back.
func (b *Broker) HoldPlace(queue string) string { return b.ownQueueName(queue, holdSuffix) }

func (b *Broker) ownQueueName(queue, suffix string) string {
	src, err := b.names.source(queue)
	if err != nil {
		return queue + suffix // the callers cannot return an error; whoever uses this name is told that it is missing
	}
	return b.names.ownQueue(src, suffix).id
}
