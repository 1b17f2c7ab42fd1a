package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/topology"
)

// This file opens and closes the driver and its sessions.
//
// Sessions share a pair of connections, one to consume and one to publish. A queue that has made the broker close a
// connection is moved to a spare pair for a while, so that it does not disturb the others.

// Broker is the driver for one virtual host of a RabbitMQ node or cluster. It connects when it first needs to. It may
// be used from many goroutines at once.
type Broker struct {
	conf        *Config         // a pointer, because fmt may print the fields of a Broker without asking String
	endpoint    *endpoint       // a pointer too: like conf, it contains the password
	api         *managementAPI  // nil without Config.Management
	pool        *connPool       // the shared pair of connections, and the spare ones
	connPair                    // the pool's shared pair
	quorumProbe *lazyConn       // for checking that a quorum queue has its majority, which can cost the connection
	ctx         context.Context // ends in Close
	cancel      context.CancelFunc

	mu                 sync.Mutex
	closed             bool
	sessions           map[*session]bool
	outlets            map[*outlet]bool             // the open publishers from [Broker.OpenOutlet]
	conversionFailures map[string]conversionFailure // by queue: it may have a message that breaks connections

	// These do not need mu.
	queueInfos     queueInfoCache // the types and arguments of queues
	declareSlots   semaphore      // limits how many layouts are declared at once
	serialDeclares atomic.Bool    // declarations must use one channel for now; see [Broker.withDeclareChannels]
	clock          *brokerClock   // the broker's time, by which holds end

	// What a caller can tell scans about dead letters, beyond what AMQP shows. Both are nil unless it has.
	routes  atomic.Pointer[DeadLetterRoutes]
	lookups atomic.Pointer[Lookups]

	keepsKeyByQueue sync.Map       // the bool that [Broker.keepsKey] has returned for each source with a declared layout
	amqp10Queues    sync.Map       // the queues that a scan has read over AMQP 1.0, so that later scans expect such messages
	connUsers       sync.WaitGroup // calls and goroutines that use the connections; Close waits for them

	formats sift.Formats
}

// UseFormats is for the holdfast command. It sets [broker.Message].Formats of the stored messages that b reads.
func (b *Broker) UseFormats(f *formats.Formats) { b.formats.Store(f) }

var _ broker.ReceiptSender = (*session)(nil)

// Open checks conf but does not connect. If the broker is down, opening the first session fails, and nothing else is held
// up. An error is of class [broker.ErrConfig] and has one line for each fault. Cancelling ctx does not close the Broker;
// [Broker.Close] does.
func Open(ctx context.Context, conf Config) (*Broker, error) {
	conf = conf.withDefaults()
	conf.TLS = conf.TLS.Clone()
	at, err := conf.check()
	if err != nil {
		return nil, err
	}
	api, err := newManagementAPI(conf, at.url.VHost)
	if err != nil {
		return nil, fmt.Errorf("rabbitmq: Config.Management: %w", err)
	}
	b := &Broker{
		conf: &conf, endpoint: &at, api: api, sessions: map[*session]bool{}, outlets: map[*outlet]bool{},
		conversionFailures: map[string]conversionFailure{}, declareSlots: make(semaphore, maxConcurrentDeclares),
		clock: newBrokerClock(conf.Clock),
	}
	b.ctx, b.cancel = context.WithCancel(context.WithoutCancel(ctx))
	b.pool = newConnPool(b.ctx, at, conf)
	b.connPair = b.pool.shared
	// When the broker grants no more connections, those of the pool close the spare ones to make room. This one is
	// optional, so it closes none. Its role is the end of the name that operators see.
	b.quorumProbe = &lazyConn{endpoint: at, conf: conf, role: "prove", ctx: b.ctx, onConnectionLimit: func() {}}
	return b, nil
}

// connect opens both connections of a pair, because a consumer that cannot publish must not start. If a connection
// limit grants only the first, connect closes it unless it is in use. Otherwise several processes could hold one each,
// and none could start.
func (b *Broker) connect(ctx context.Context, pair connPair) (consume, publish *conn, err error) {
	if consume, err = pair.consume.get(ctx); err != nil {
		return nil, nil, err
	}
	publish, err = pair.publish.get(ctx)
	if errors.Is(err, errConnectionLimit) && b.idle() {
		pair.consume.drop(err)
	}
	return consume, publish, err
}

// idle reports whether no session and no publisher from [Broker.OpenOutlet] is open.
func (b *Broker) idle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.sessions) == 0 && len(b.outlets) == 0
}

// String is the broker's URL without the password.
func (b *Broker) String() string { return b.endpoint.String() }

// GoString is String, so that %#v does not show the password either.
func (b *Broker) GoString() string { return b.String() }

// Open implements [broker.Broker].
func (b *Broker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	if err := checkSubscription(sub); err != nil {
		return nil, err
	}
	if err := b.acquire(); err != nil {
		return nil, err
	}
	defer b.connUsers.Done()
	s, err := b.openSession(ctx, sub)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// openSession connects, declares the layout, and starts a session. If a consumer that reconnects has lost the
// permission to declare, its session opens read-only: it consumes, but publishes no copies until the permission is
// back. A consumer that must publish replies gets the error instead.
func (b *Broker) openSession(ctx context.Context, sub broker.Subscription) (*session, error) {
	setupConns := b.pool.acquire(sub.Queue)
	defer b.pool.release(setupConns)
	c, l, err := b.connectAndInspect(ctx, setupConns, sub)
	if err != nil {
		return nil, err
	}
	declared, declareErr := b.declareLayout(ctx, c, l)
	if declareErr != nil && !mayOpenReadOnly(sub, declareErr) {
		return nil, declareErr
	}
	if !topology.ServerNamed(sub.Queue) {
		b.keepsKeyByQueue.Store(sub.Queue, l.keepKey)
	}
	// RabbitMQ 4 closes the connection at an AMQP 1.0 message that it cannot convert. If that may have happened with
	// this queue, first replace such messages by readable copies.
	if err := b.repairIfNeeded(ctx, l, sub.Notify); err != nil {
		return nil, err
	}
	// Ask again, as the repair may have moved the queue to a spare pair. removeSession releases this one.
	sessionConns := b.pool.acquire(sub.Queue)
	s, err := newSession(ctx, b, sessionConns, sub, l, declared.holdLimited)
	if err != nil {
		b.pool.release(sessionConns)
		return nil, err
	}
	if !b.addSession(s) {
		s.end(broker.ErrClosed)
		return nil, broker.ErrClosed
	}
	if declareErr != nil {
		s.returnRoute.beginReadOnly(l, declareErr)
	} else if s.hold != nil { // the source has a hold queue, whose waits are timed by the broker's clock
		b.clock.startSync(s)
	}
	if sub.Replies {
		// Find out whether this user may publish replies. After an error, the session has ended.
		if err := s.checkReplies(ctx); err != nil {
			return nil, err
		}
	}
	for _, text := range declared.warnings {
		s.notify(broker.Notice{Kind: broker.NoticeWarning, Text: text})
	}
	return s, nil
}

// connectAndInspect opens both connections, and returns the consuming one with the subscription's layout. It finds out
// the source's type, arguments and return path while the second connection is being made.
func (b *Broker) connectAndInspect(ctx context.Context, conns connPair, sub broker.Subscription) (*conn, layout, error) {
	c, err := conns.consume.get(ctx)
	if err != nil {
		return nil, layout{}, err
	}
	connected := make(chan error, 1)
	go func() {
		_, _, err := b.connect(ctx, conns)
		connected <- err
	}()
	l := b.layout(c, sub)
	var keepKey bool
	chosen := make(chan error, 1)
	go func(l layout) {
		var err error
		keepKey, err = b.keepsKey(ctx, c, l)
		chosen <- err
	}(l)
	l.source, err = inspectSource(ctx, c, sub.Queue, &b.queueInfos)
	err = cmp.Or(err, <-chosen)
	l.keepKey = keepKey
	return c, l, cmp.Or(<-connected, err) // a failed connect goes first: it may have dropped c, and so caused err
}

// declareLayout declares the queues, exchanges and bindings of l.
func (b *Broker) declareLayout(ctx context.Context, c *conn, l layout) (found declareResult, err error) {
	err = b.withDeclareChannels(ctx, c, func(channels int) (err error) {
		found, err = declare(ctx, c, l, channels)
		return err
	})
	return found, err
}

// withDeclareChannels calls do with the number of channels that it may use. Several channels save round trips, if the
// connection has enough to spare. Only one call at a time uses several: it sets b.serialDeclares while it runs, and
// concurrent calls use one each. If that call fails, the flag stays set for good, because the cause may be a limit on
// the user's channels.
func (b *Broker) withDeclareChannels(ctx context.Context, c *conn, do func(channels int) error) error {
	return b.declareSlots.run(ctx, func() (err error) {
		channels := 1
		if c.Config.ChannelMax >= minChannelMax && !b.serialDeclares.Swap(true) {
			channels = declareChannels
			defer func() { b.serialDeclares.Store(err != nil) }()
		}
		return do(channels)
	})
}

// layout describes what a subscription needs on the broker. Rungs means two things here: the subscription's are its
// retry delays, and the configuration's is the type of their queues.
func (b *Broker) layout(c *conn, sub broker.Subscription) layout {
	n := namesOf(b.conf.Namespace)
	keepKey, keyIsSet := b.keySetting()
	return layout{
		names: n, queue: sub.Queue, delays: sub.Rungs, delayQueueType: b.conf.Rungs, keepKey: keepKey, keyIsSet: keyIsSet,
		sharedParked: b.conf.SharedParked, parked: n.Parked(sub.Queue, b.conf.SharedParked), server: c.server, ownQueue: sub.OwnQueue,
	}
}

// ParkedPlace returns the queue where messages from queue are parked, and whether other sources park there, too. It only
// computes the name: it does not ask the broker, and neither queue has to exist.
func (b *Broker) ParkedPlace(queue string) (name string, shared bool) {
	// A name that the server has chosen begins with "amq.", and clients may not declare such a queue to park in.
	shared = b.conf.SharedParked || topology.ServerNamed(queue)
	return namesOf(b.conf.Namespace).Parked(queue, shared), shared
}

// HoldPlace returns the queue where held messages from queue wait. Like [Broker.ParkedPlace], it does not ask the broker.
// The queue does not exist for a source without a hold ([broker.Capabilities]).
func (b *Broker) HoldPlace(queue string) string { return topology.Hold(queue) }

// Close implements [broker.Broker]. If the broker does not answer within the close timeout, [broker.Parting], Close
// drops the connections. Publishes that are not confirmed by then are reported as unknown.
func (b *Broker) Close() error {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return nil
	}
	b.closed = true
	sessions, outlets := b.sessions, b.outlets
	b.sessions = nil
	b.outlets = nil
	conns := append(b.pool.all(), b.quorumProbe)
	b.mu.Unlock()
	forceClose := time.AfterFunc(broker.Parting, func() {
		b.cancel()
		for _, l := range conns {
			l.drop(broker.ErrClosed)
		}
	})
	defer forceClose.Stop()
	// Tell all to end before waiting for any, so that they use the close timeout side by side.
	for s := range sessions {
		s.end(broker.ErrClosed)
	}
	for o := range outlets {
		o.publisher.cancel(nil) // nil: the end was asked for
	}
	for s := range sessions {
		<-s.stopped
	}
	for o := range outlets {
		o.publisher.stop()
		<-o.stopped
	}
	b.cancel()
	b.connUsers.Wait()
	for _, l := range conns {
		l.close()
	}
	return nil
}

// acquire registers a user of the connections, who must call b.connUsers.Done afterwards.
func (b *Broker) acquire() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return broker.ErrClosed
	}
	b.connUsers.Add(1)
	return nil
}

// addSession registers s, and reports false if the Broker is closed.
func (b *Broker) addSession(s *session) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	b.sessions[s] = true
	return true
}

func (b *Broker) removeSession(s *session) {
	b.mu.Lock()
	delete(b.sessions, s)
	b.mu.Unlock()
	b.pool.release(s.conns)
}

const (
	// maxQueueName leaves room in AMQP's 255 bytes for the suffix of the parked queue's name, which is the longest.
	maxQueueName = wire.MaxShortString - len(topology.ParkedSuffix)

	// maxDelay is the longest TTL (time to live, after which a delay queue returns a message) that RabbitMQ accepts.
	maxDelay = (1<<32 - 1) * time.Millisecond
)

func checkSubscription(sub broker.Subscription) error {
	var errs []error
	if sub.Queue == "" || len(sub.Queue) > maxQueueName {
		errs = append(errs, fmt.Errorf("rabbitmq: Subscription.Queue must have 1 to %d bytes, not %d", maxQueueName, len(sub.Queue)))
	}
	for _, delay := range sub.Rungs { // the delays of the backoff schedule, each the TTL of a delay queue
		if delay < time.Millisecond || delay > maxDelay || delay%time.Millisecond != 0 {
			errs = append(errs, fmt.Errorf("rabbitmq: Subscription.Rungs must be whole milliseconds from 1ms to %v, not %v", maxDelay, delay))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w\n%w", broker.ErrConfig, err)
	}
	return nil
}

// The consumers of a process share one pair of connections. But some queues make RabbitMQ close the whole connection,
// for example a quorum queue without a majority. The pool moves the consumers of such a queue to a spare pair.

// connPair holds a connection for consuming and one for publishing, so that a blocked publisher stops no
// acknowledgement.
type connPair struct{ consume, publish *lazyConn }

const (
	// spareConnPairs is the number of connection pairs for queues that break a shared connection. Such queues share
	// them. A pair for each would be too many, because a broker that stalls gets all queues isolated at once.
	spareConnPairs = 4

	// isolationPeriod is how long a queue's new consumers use spare connections after its last incident.
	isolationPeriod = 10 * time.Minute
)

// isolatedQueue records a queue that has broken a connection.
type isolatedQueue struct {
	connPair
	lastIncident time.Time
}

// connPool decides which connections a queue's consumers use.
type connPool struct {
	shared connPair
	spare  [spareConnPairs]connPair

	mu       sync.Mutex               // also guards the field users of each connection
	isolated map[string]isolatedQueue // by queue: see [connPool.isolate]
}

func newConnPool(ctx context.Context, at endpoint, conf Config) *connPool {
	p := &connPool{isolated: map[string]isolatedQueue{}}
	pair := func() connPair {
		return connPair{
			consume: &lazyConn{endpoint: at, conf: conf, role: "consume", ctx: ctx, onConnectionLimit: p.dropSpares},
			publish: &lazyConn{endpoint: at, conf: conf, role: "publish", ctx: ctx, onConnectionLimit: p.dropSpares},
		}
	}
	p.shared = pair()
	for i := range p.spare {
		p.spare[i] = pair()
	}
	return p
}

func (p *connPool) all() []*lazyConn {
	all := []*lazyConn{p.shared.consume, p.shared.publish}
	for _, pair := range p.spare {
		all = append(all, pair.consume, pair.publish)
	}
	return all
}

// pairFor returns the connections for the consumers of queue.
func (p *connPool) pairFor(queue string) connPair {
	p.mu.Lock()
	defer p.mu.Unlock()
	if entry, found := p.isolated[queue]; found && time.Since(entry.lastIncident) < isolationPeriod {
		return entry.connPair
	}
	return p.shared
}

// acquire is [connPool.pairFor], but counts the caller as a user until it calls release.
func (p *connPool) acquire(queue string) connPair {
	pair := p.pairFor(queue)
	p.mu.Lock()
	defer p.mu.Unlock()
	pair.consume.users++ // the consuming connection keeps the count for the pair
	return pair
}

// release undoes acquire. It closes a spare pair that nobody uses any more, because under a connection limit that would
// keep other processes out.
func (p *connPool) release(pair connPair) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pair.consume.users--
	if pair.consume.users == 0 && pair.consume != p.shared.consume {
		pair.consume.closeIdle()
		pair.publish.closeIdle()
	}
}

// isShortOfChannels reports whether pair is the shared one, and its users take more than three quarters of its
// channels, at one channel each. Declarations and reads of a queue need the rest. A single user is not too many,
// however low channelMax is. A channelMax of 0 is no limit.
func (p *connPool) isShortOfChannels(pair connPair, channelMax int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return pair == p.shared && channelMax > 0 && pair.consume.users > max(channelMax*3/4, 1)
}

// isolate moves the next consumers of queue to spare connections. Starting or cancelling a consumer on a quorum queue
// without a majority breaks the whole connection, so each try would disturb all other queues. The same goes for a queue
// with messages that the broker cannot deliver, or whose copies it does not confirm.
func (p *connPool) isolate(queue string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry, found := p.isolated[queue]
	if !found {
		entry.connPair = p.spare[len(p.isolated)%spareConnPairs] // round robin
	}
	entry.lastIncident = time.Now()
	p.isolated[queue] = entry
}

// breaksConnection reports whether a request to consume failed in a way that calls for [connPool.isolate]: it got no
// answer, or an internal error. The latter is how RabbitMQ 3 answers for a queue that is down, without giving a reason.
func breaksConnection(err error) bool { return isNoAnswer(err) || errors.Is(err, errBrokerInternal) }

// dropSpares drops the spare connections, and those that single publishers have opened for themselves (private ones).
// It is called when the broker grants no more connections, to make room for the shared pair. All queues then use that
// again.
func (p *connPool) dropSpares() {
	p.mu.Lock()
	clear(p.isolated)
	p.mu.Unlock()
	why := classified(errConnectionLimit, "closed a spare connection to %s, because the broker allows no more", p.shared.publish.endpoint)
	p.shared.publish.dropPrivate(why)
	for _, pair := range p.spare {
		pair.consume.drop(why)
		pair.publish.drop(why)
		pair.publish.dropPrivate(why)
	}
}
