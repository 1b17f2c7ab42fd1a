package kafka

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Broker is one Kafka cluster. Its connections are made when they are needed. It may be used from many goroutines at once.
type Broker struct {
	conf  *Config // a pointer, because fmt may print the fields of a Broker without asking String
	names names

	// ctx ends at Close, and with it the requests of every client.
	ctx    context.Context
	cancel context.CancelFunc

	cluster  *cluster
	logs     logReader // reads partitions without joining a group
	producer *producer
	sessions sessionSet

	// Kafka cannot delete a single record, so removals hides those that an operator has replayed, discarded or stored.
	// It uses tombstones in the driver's parked and hold topics. For other topics, marks keeps lists of the removed
	// offsets.
	removals *removalStore
	marks    *markStore

	closeOnce sync.Once

	formats sift.Formats
}

// UseFormats is for the holdfast command. It sets [broker.Message].Formats of the stored messages that b reads.
func (b *Broker) UseFormats(f *formats.Formats) { b.formats.Store(f) }

// Open checks conf but does not connect: if the cluster is down, the first session reports it. An error is of class
// [broker.ErrConfig] and has one line for each fault.
func Open(_ context.Context, conf Config) (*Broker, error) {
	err := conf.resolve()
	if err != nil {
		return nil, err
	}
	b := &Broker{conf: &conf, names: names{conf.Namespace}}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	if b.cluster, err = newCluster(b.ctx, b.conf); err == nil {
		b.producer, err = newProducer(b.cluster)
	}
	if err != nil {
		b.cancel()
		return nil, err
	}
	b.logs = logReader{b.cluster}
	b.marks = &markStore{cluster: b.cluster, logs: b.logs, producer: b.producer}
	b.removals = &removalStore{cluster: b.cluster, logs: b.logs, producer: b.producer, marks: b.marks}
	return b, nil
}

// Open implements [broker.Broker]. It creates the queue's retry, hold and parked topics if they are missing, unless
// Config.NoCreate is set. The session joins its group only at the first Consume.
func (b *Broker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	src, err := parseSource(sub.Queue)
	if err != nil {
		return nil, err
	}
	// Rungs are the delays of the consumer's backoff schedule. Failed records wait in the retry topic, whose partitions
	// are divided among the different delays.
	sub.Rungs = slices.Compact(slices.Sorted(slices.Values(sub.Rungs)))
	topology, err := b.prepareQueue(ctx, src, len(sub.Rungs), forReal) // as opposed to a dry run
	if err != nil {
		return nil, err
	}
	// A denied right to write is only a warning, because records that succeed need no copy. Any other error says
	// nothing about that right.
	if err := b.cluster.checkIdempotentWrites(ctx); isDenied(err) {
		topology.warnings = append(topology.warnings, err.Error())
	}
	s := newSession(b, sub, topology)
	if !b.sessions.add(s) { // the Broker has been closed
		return nil, errClosed
	}
	for _, text := range topology.warnings {
		s.notices.notify(broker.NoticeWarning, text)
	}
	return s, nil
}

// Close implements [broker.Broker].
func (b *Broker) Close() error {
	b.closeOnce.Do(func() {
		b.sessions.close()
		b.cancel()
		b.producer.close()
		b.cluster.client.Close()
	})
	return nil
}

// String returns [Config.String], so that printing a broker shows no secret.
func (b *Broker) String() string { return b.conf.String() }

// GoString is String, so that %#v does not show a secret either.
func (b *Broker) GoString() string { return b.String() }

// ParkedPlace returns the topic in which the records of queue are parked, that is, kept for a person. No other queue
// shares it.
func (b *Broker) ParkedPlace(queue string) (name string, shared bool) {
	return b.names.topicOfQueue(queue, parkedTopic), false
}

// HoldPlace returns the topic in which the held records of queue wait, as when something that they need is down.
func (b *Broker) HoldPlace(queue string) string { return b.names.topicOfQueue(queue, holdTopic) }

// RetryPlace returns where the retries of queue wait, whatever their delay.
func (b *Broker) RetryPlace(queue string, _ time.Duration) string {
	return b.names.topicOfQueue(queue, retryTopic)
}

// sessionSet has the sessions of a Broker. The zero value is empty.
type sessionSet struct {
	mu     sync.Mutex
	closed bool
	all    map[*session]string // the value is the instance id of a static member, or else empty
}

// add adds s, and reports false if the set is closed.
func (set *sessionSet) add(s *session) bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.all == nil {
		set.all = map[*session]string{}
	}
	if !set.closed {
		set.all[s] = ""
	}
	return !set.closed
}

func (set *sessionSet) remove(s *session) {
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.all, s)
}

// instanceID gives s a static member's id, made from process (Config.InstanceID), its topic and a number. The id is the
// same after a restart, and no other session of the queue has it in this process: members with one id would expel each
// other.
func (set *sessionSet) instanceID(s *session, process string) string {
	set.mu.Lock()
	defer set.mu.Unlock()
	taken := map[string]bool{}
	for other, id := range set.all {
		if other.sub.Queue == s.sub.Queue && other.ctx.Err() == nil { // the id of an ended session is free again
			taken[id] = true
		}
	}
	for n := 1; ; n++ {
		if id := (names{process}).build(strconv.Itoa(n), s.topology.canonical().topic); !taken[id] {
			set.all[s] = id
			return id
		}
	}
}

// close ends all sessions, and waits for their last commits, up to the close timeout [broker.Parting].
func (set *sessionSet) close() {
	set.mu.Lock()
	set.closed = true
	sessions := slices.Collect(maps.Keys(set.all))
	set.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), broker.Parting)
	defer cancel()
	for _, s := range sessions {
		s.end(errClosed)
	}
	for _, s := range sessions {
		s.awaitFinished(ctx)
	}
}
