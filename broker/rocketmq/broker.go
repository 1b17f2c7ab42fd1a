package rocketmq

// RocketMQ has topics and consumer groups. Holdfast's name for a queue is the pair TOPIC/GROUP, here called a "source".
// A session is one consumer's attachment to a source, and its transport is the part that talks to RocketMQ.
//
// A session takes messages with a request called pop. The broker then hides each from other consumers for a time, its
// lease. To release a message is to end that lease early, so that it can be delivered again at once.

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/lifecycle"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Broker is the client of one RocketMQ cluster. It connects when it needs to, and all sessions share its connections.
// It is safe for concurrent use.
type Broker struct {
	conf     *Config // a pointer, so that fmt shows an address and no secret if it prints the fields of a Broker
	names    names   // builds the names of Holdfast's own topics
	cluster  *cluster
	clientID string // identifies this client in heartbeats: its name, and the time of Open to make it unique

	sessions lifecycle.Sessions[*transport] // the open ones, for Close

	mu      sync.Mutex
	lost    map[source][]lostDelivery // for the source's next session to release
	filters map[source]tagFilter      // the tags of the messages that each source's consumer wants: see SetFilter

	formats sift.Formats
}

// UseFormats is for the holdfast command. It sets [broker.Message].Formats of the stored messages that b reads.
func (b *Broker) UseFormats(f *formats.Formats) { b.formats.Store(f) }

// lostDelivery is an unsettled delivery that could not be given back, because its connection had ended. The broker
// keeps hiding the message until its lease ends, or until the next session releases it.
type lostDelivery struct {
	handle    receiptHandle // identifies it to the broker
	renewedAt time.Time     // when its present lease began
}

// Open checks conf but does not connect: if the cluster is down, the first session reports it. An error is of class
// [broker.ErrConfig] and has one line for each fault.
func Open(_ context.Context, conf Config) (*Broker, error) {
	conf = conf.withDefaults()
	if err := conf.check(); err != nil {
		return nil, err
	}
	return &Broker{
		conf: &conf, names: newNames(conf.Namespace), cluster: newCluster(conf),
		clientID: conf.Name + "@" + strconv.FormatInt(time.Now().UnixNano(), 36),
		lost:     map[source][]lostDelivery{},
		filters:  map[source]tagFilter{},
	}, nil
}

// Open starts a session on sub.Queue, and implements [broker.Broker]. It creates the topics that failed messages need,
// and releases the deliveries that an earlier session has lost.
func (b *Broker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	src, err := parseSource(sub.Queue)
	if err != nil {
		return nil, err
	}
	for _, delay := range sub.Rungs { // the retry delays
		if delay < time.Millisecond {
			return nil, fmt.Errorf("%w: rocketmq: Subscription.Rungs must be 1ms or more, not %v", broker.ErrConfig, delay)
		}
	}
	info, err := b.describeSource(ctx, src) // connects to its brokers, and checks that the topic and the group exist
	if err != nil {
		return nil, err
	}
	info.tags = b.filterOf(src) // the tags that this consumer wants
	// Warn if the group's other clients want other tags. This comes first, because creating topics hides their filter.
	info.warnings = append(info.warnings, b.filterWarnings(ctx, info)...)
	if err := info.ensureTopology(ctx, b.names); err != nil {
		return nil, err
	}
	t := newTransport(b, sub, info)
	if !b.sessions.Add(t) { // Close has been called
		return nil, fmt.Errorf("rocketmq: %w", broker.ErrClosed)
	}
	t.releaseLost(b.takeLost(src))
	t.start()
	return t.session, nil
}

// String returns [Config.String], so that printing a broker shows no secret.
func (b *Broker) String() string { return b.conf.String() }

// GoString is String, so that %#v does not show a secret either.
func (b *Broker) GoString() string { return b.String() }

// Close closes all sessions, and then the connections. It waits for the sessions until the close timeout,
// [broker.Parting], has passed.
func (b *Broker) Close() error {
	sessions, first := b.sessions.Close()
	if !first { // an earlier call of Close has taken the sessions
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), broker.Parting)
	defer cancel()
	var stops sync.WaitGroup
	for _, s := range sessions {
		stops.Go(func() { _ = s.session.Close(ctx) }) // also releases what a pop in flight still brings
	}
	stops.Wait()
	b.cluster.close() // ends every request that is still in flight
	return nil
}

func (b *Broker) rememberLost(src source, d lostDelivery) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lost[src] = append(b.lost[src], d)
}

func (b *Broker) takeLost(src source) []lostDelivery {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := b.lost[src]
	delete(b.lost, src)
	return list
}

// ParkedPlace returns the topic in which the failed messages of queue are "parked": kept for a person. No two queues
// share one. For an invalid queue name, which has no such topic, it returns that name.
func (b *Broker) ParkedPlace(queue string) (name string, shared bool) {
	s, err := parseSource(queue)
	if err != nil {
		return queue, false
	}
	return b.names.parked(s), false
}

// HoldPlace returns the name that represents the held messages of queue. It is not a topic: they wait in the broker's
// timer, and cannot be browsed.
func (b *Broker) HoldPlace(queue string) string { return queue + holdSuffix }
