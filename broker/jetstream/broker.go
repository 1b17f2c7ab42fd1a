package jetstream

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/lifecycle"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Broker is one JetStream account. Each of its sessions consumes one source, which is a pull consumer named
// STREAM/CONSUMER. They share one connection, which is made when it is first needed. A Broker may be used from many
// goroutines at once.
type Broker struct {
	conf  *Config // it has secrets: where fmt bypasses String and prints fields, a pointer shows just an address
	names names

	dialing chan struct{} // a semaphore: one dial at a time

	sessions lifecycle.Sessions[*session]
	conn     lifecycle.Conn[conn]
	expected sync.Map // the set of sources that this process will consume; see [Broker.ExpectConsumer]

	mu      sync.Mutex
	lost    map[source][]lostDelivery // for the next session to nak
	clients map[source]observedClient // whether Holdfast or another client was last seen to read each source

	formats sift.Formats
}

// UseFormats is for the holdfast command. It sets [broker.Message].Formats of the stored messages that b reads.
func (b *Broker) UseFormats(f *formats.Formats) { b.formats.Store(f) }

var errBrokerClosed = fmt.Errorf("jetstream: %w", broker.ErrClosed)

// lostDelivery is a delivery that a session could neither settle nor give back.
type lostDelivery struct {
	reply     string       // its ack subject
	created   string       // the creation time of its consumer, which tells that from a later one of the same name
	renewedAt clockReading // when its ack wait, after which the server redelivers it, last began
}

// Open checks conf but does not connect: if the server is down, the first session reports it. An error is of class
// [broker.ErrConfig] and has one line for each fault.
func Open(_ context.Context, conf Config) (*Broker, error) {
	conf = conf.withDefaults()
	if err := conf.check(); err != nil {
		return nil, err
	}
	conf.params, _ = readParams(conf.URL) // checked above
	return &Broker{
		conf: &conf, names: names{conf.Namespace}, dialing: make(chan struct{}, 1),
		lost: map[source][]lostDelivery{}, clients: map[source]observedClient{},
	}, nil
}

// Open implements [broker.Broker].
func (b *Broker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	src, err := checkSubscription(sub)
	if err != nil {
		return nil, err
	}
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkVersion(c.nc.ConnectedServerVersion()); err != nil {
		return nil, classify("consume", err)
	}
	settings, err := c.describeSource(ctx, src)
	if err != nil {
		return nil, err
	}
	settings.keepsOrder = sub.CallerOrders || sub.StrictOrder
	// This creates the streams that keep copies of failed messages, and adds its warnings to settings.
	if err := c.ensureTopology(ctx, b.names, &settings, b.conf.Replicas); err != nil {
		return nil, err
	}
	if err := c.checkPermissions(ctx, b.names, settings); err != nil {
		return nil, err
	}
	s, err := newSession(ctx, b, c, sub, settings)
	if err != nil {
		return nil, err
	}
	// Not before the session exists: a nak may use up a message's last delivery (MaxDeliver). The server then stops
	// delivering it, and it takes a session to rescue it.
	b.releaseLost(c, &settings)
	if !b.addSession(s) {
		s.end(broker.ErrClosed)
		return nil, errBrokerClosed
	}
	for _, text := range settings.warnings {
		s.notify(broker.NoticeWarning, text)
	}
	return s, nil
}

func checkSubscription(sub broker.Subscription) (source, error) {
	src, err := parseSource(sub.Queue)
	if err != nil {
		return source{}, err
	}
	for _, delay := range sub.Rungs { // the delays of the backoff
		if delay < time.Millisecond {
			return source{}, fmt.Errorf("%w: jetstream: Subscription.Rungs must be 1ms or more, not %v", broker.ErrConfig, delay)
		}
	}
	return src, nil
}

// Login connects and authenticates, and implements [broker.LoginChecker].
func (b *Broker) Login(ctx context.Context) error {
	_, err := b.connection(ctx)
	return err
}

// connection returns the connection, and dials if there is no live one.
func (b *Broker) connection(ctx context.Context) (*conn, error) {
	select {
	case b.dialing <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var err error
	c, closed := b.conn.Live((*conn).alive)
	if closed {
		err = errBrokerClosed
	}
	if c != nil || err != nil {
		<-b.dialing
		return c, err
	}
	done := make(chan struct{})
	// The client's dial cannot be interrupted, and a caller whose ctx ends must not wait for it. So it runs in a
	// goroutine, which takes over the semaphore.
	go func() {
		defer close(done)
		c, err = b.connect()
		<-b.dialing
	}()
	select {
	case <-done:
		return c, err
	case <-ctx.Done():
		// If Config.InProcess leads to a server process, explain adds what is known to be wrong with that process.
		return nil, fmt.Errorf("jetstream: connect: %w: %w", broker.ErrUnreachable, serverProcessOf(b.conf).explain(ctx.Err()))
	}
}

// dialAny tries the servers of the URL. If none is reachable, it tries the servers that the last connection discovered.
func (b *Broker) dialAny(timeout time.Duration) (*conn, error) {
	conf := *b.conf
	conf.DialTimeout = timeout
	c, err := dial(conf)
	conf.URL = b.discoveredServers()
	if conf.URL != "" && errors.Is(err, broker.ErrUnreachable) {
		return dial(conf)
	}
	return c, err
}

// firstDialTimeout returns the timeout for a first round of dials. It is short after a connection to a cluster was
// lost: a machine that is gone does not refuse the connection, and would use up the whole timeout while the other
// servers are ready.
func (b *Broker) firstDialTimeout() time.Duration {
	if last := b.conn.Last(); last != nil && len(last.nc.Servers()) > 1 {
		return min(time.Second, b.conf.DialTimeout)
	}
	return b.conf.DialTimeout
}

// connect makes the connection, and keeps it even if nobody waits for it any more.
func (b *Broker) connect() (*conn, error) {
	firstTimeout := b.firstDialTimeout()
	c, err := b.dialAny(firstTimeout)
	if firstTimeout < b.conf.DialTimeout && errors.Is(err, broker.ErrUnreachable) {
		c, err = b.dialAny(b.conf.DialTimeout)
	}
	if err != nil {
		return nil, err
	}
	if !b.conn.Set(c) {
		c.close()
		return nil, errBrokerClosed
	}
	return c, nil
}

// discoveredServers are the servers of the cluster that the last connection discovered: the URL may name only the one
// that is gone. It joins them with commas, and gives each the scheme and the credentials of the first configured
// server.
func (b *Broker) discoveredServers() string {
	last := b.conn.Last()
	first, _, _ := strings.Cut(b.conf.URL, ",")
	configured, err := url.Parse(strings.TrimSpace(first))
	if last == nil || b.conf.InProcess != nil || err != nil {
		return ""
	}
	var list []string
	for _, address := range last.nc.Servers() {
		// The client's list includes the configured servers, which the caller has tried already.
		if u, err := url.Parse(address); err == nil && !strings.Contains(b.conf.URL, u.Host) {
			u.Scheme = configured.Scheme
			u.User = configured.User
			list = append(list, u.String())
		}
	}
	return strings.Join(list, ",")
}

// String returns [Config.String], so that printing a broker shows no secret.
func (b *Broker) String() string { return b.conf.String() }

// GoString is String, so that %#v does not show a secret either.
func (b *Broker) GoString() string { return b.String() }

// Close implements [broker.Broker].
func (b *Broker) Close() error {
	c := b.conn.Close() // only refuses new connections: c stays open, for giving messages back
	sessions, isFirstClose := b.sessions.Close()
	if !isFirstClose {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), broker.Parting) // the close timeout
	defer cancel()
	for _, s := range sessions {
		s.releaseAndEnd(ctx)
	}
	for _, s := range sessions {
		s.wait(ctx)
	}
	if c != nil {
		awaitPullsDrained(ctx, c, sessions)
		c.close()
	}
	return nil
}

// awaitPullsDrained waits until the messages still in flight from the server have arrived and been given back.
func awaitPullsDrained(ctx context.Context, c *conn, sessions []*session) {
	if c.flush(ctx) != nil {
		return // no response; the ack wait releases them
	}
	for _, s := range sessions {
		s.puller.open.Wait() // for the subscriptions on which the session's pull requests are answered
	}
}

// addSession registers s, and returns false if the broker is closed.
func (b *Broker) addSession(s *session) bool {
	added := b.sessions.Add(s)
	if s.Err() != nil { // a session removes itself when it ends, but this one may have ended before it was added
		b.sessions.Remove(s)
	}
	return added
}

// rememberLost records deliveries whose ack or nak may not have reached the server.
func (b *Broker) rememberLost(list ...*delivery) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range list {
		settings := d.session.source
		b.lost[settings.source] = append(b.lost[settings.source], lostDelivery{d.raw.Reply, settings.created, d.renewedAt})
	}
}

// releaseLost naks the deliveries that another session of this process lost, so that they need not sit out the ack
// wait. It skips those in the last tenth of that wait or beyond, which may have gone to another client, and those of a
// consumer that was since recreated. The server ignores the nak for a message that was acknowledged after all.
func (b *Broker) releaseLost(c *conn, settings *sourceInfo) {
	b.mu.Lock()
	list := b.lost[settings.source]
	delete(b.lost, settings.source)
	b.mu.Unlock()
	for _, d := range list {
		if d.created == settings.created && now().since(d.renewedAt) < settings.ackWait*9/10 {
			_ = c.nc.Publish(d.reply, ackNak) // on failure, the ack wait releases it
		}
	}
}

// ParkedPlace returns the name of the queue in which the messages of queue are parked, that is, kept for a person.
// Parked queues share a stream, but each source has its own subject, so shared is false.
func (b *Broker) ParkedPlace(queue string) (name string, shared bool) {
	return queue + parkedSuffix, false
}

// HoldPlace returns the name of queue's hold queue.
func (b *Broker) HoldPlace(queue string) string { return queue + holdSuffix }

// RetryPlace returns where the retries of queue wait, whatever their delay.
func (b *Broker) RetryPlace(queue string, _ time.Duration) string { return queue + retrySuffix }
