//go:build servers

package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

var errFail = errors.New("the handler has failed")

// scene is one queue, and a record of what its consumers did.
type scene struct {
	*testing.T
	cluster             *cluster
	operator            *driver
	queue, topic, group string
	consumer            atomic.Pointer[holdfast.Consumer] // the last that was started

	mu     sync.Mutex
	calls  []holdfast.Message
	events []holdfast.Event
}

// onEachKafka runs test with a new queue on each server. Being parallel, it starts after TestSuite, which restarts them.
func onEachKafka(t *testing.T, partitions int, test func(s *scene), settings ...string) {
	t.Parallel()
	testenv.EachKafka(t, func(t *testing.T, k testenv.Kafka) {
		c := newCluster(t, k)
		test(c.scene(t, c.newQueue(t, partitions, settings...)))
	})
}

func (c *cluster) scene(t *testing.T, queue string) *scene {
	s := &scene{T: t, cluster: c, operator: c.open(t), queue: queue}
	s.topic, s.group = split(queue)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%d calls; complaints:\n%.3000s", len(s.handled()), s.complaints())
		}
	})
	return s
}

func (s *scene) produce(records ...*kgo.Record) {
	s.Helper()
	for _, r := range records {
		r.Topic = s.topic
	}
	for batch := range slices.Chunk(records, 500) {
		must(s, s.cluster.client.ProduceSync(s.Context(), batch...).FirstErr())
	}
}

// publish produces to partition 0. A body such as "a-1" has the key "a".
func (s *scene) publish(bodies ...string) {
	s.Helper()
	s.publishTo(0, bodies...)
}

func (s *scene) publishTo(partition int, bodies ...string) {
	s.Helper()
	var records []*kgo.Record
	for _, body := range bodies {
		r := &kgo.Record{Value: []byte(body), Partition: int32(partition)}
		if key, _, keyed := strings.Cut(body, "-"); keyed {
			r.Key = []byte(key)
		}
		records = append(records, r)
	}
	s.produce(records...)
}

func numbered(prefix string, n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, prefix+strconv.Itoa(i))
	}
	return bodies
}

func ladder(delays ...time.Duration) holdfast.Policy { return holdfast.Policy{Ladder: delays} }

// failing returns err for the bodies with that prefix.
func failing(prefix string, err error) holdfast.Handler {
	return func(_ context.Context, m *holdfast.Message) error {
		if strings.HasPrefix(string(m.Body), prefix) {
			return err
		}
		return nil
	}
}

// consume starts a consumer, and returns when it has joined the group. Without a handler, everything succeeds.
func (s *scene) consume(b broker.Broker, conf holdfast.ConsumerConfig) (stop func()) {
	s.Helper()
	handle := conf.Handler
	conf.Queue, conf.Observer = s.queue, s
	conf.Handler = func(ctx context.Context, m *holdfast.Message) error {
		s.mu.Lock()
		s.calls = append(s.calls, *m)
		s.mu.Unlock()
		if handle == nil {
			return nil
		}
		return handle(ctx, m)
	}
	c, err := holdfast.NewConsumer(b, conf)
	must(s, err)
	s.consumer.Store(c)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Run(ctx); err != nil {
			s.Errorf("run: %v", err)
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	s.Cleanup(stop)
	s.eventually("the consumer has joined", func() bool { return c.Health().State == holdfast.StateAttached || s.Failed() })
	return stop
}

func (s *scene) start(conf holdfast.ConsumerConfig) (stop func()) {
	s.Helper()
	return s.consume(s.cluster.open(s), conf)
}

// session consumes without the core.
func (s *scene) session(b broker.Broker, prefetch int) broker.Session {
	s.Helper()
	session, err := b.Open(s.Context(), broker.Subscription{Queue: s.queue})
	must(s, err)
	must(s, session.Consume(s.Context(), prefetch))
	return session
}

func (s *scene) receive(session broker.Session) broker.Delivery {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	d, err := session.Receive(ctx)
	must(s, err)
	return d
}

func acknowledge(d broker.Delivery) error {
	outcome := make(chan error, 1)
	d.Settle(broker.Settlement{Fate: broker.FateDone}, func(err error) { outcome <- err })
	return <-outcome
}

func (s *scene) Observe(e holdfast.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, e)
}

func (s *scene) count(kind holdfast.EventKind) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.events {
		if s.events[i].Kind == kind {
			n++
		}
	}
	return n
}

func (s *scene) complaints() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all strings.Builder
	for _, e := range s.events {
		if e.Kind == holdfast.EventWarning || e.Kind == holdfast.EventUnsettled || e.Kind == holdfast.EventDetached {
			fmt.Fprintln(&all, e.Kind, e.Text, e.Err)
		}
	}
	return all.String()
}

func (s *scene) handled() []holdfast.Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clip(s.calls)
}

func (s *scene) bodies() (bodies []string) {
	for _, m := range s.handled() {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func (s *scene) wantBodies(want ...string) {
	s.Helper()
	s.eventually("enough were handled", func() bool { return len(s.handled()) >= len(want) })
	if got := s.bodies(); !slices.Equal(got, want) {
		s.Errorf("handled %.20q, want %.20q", got, want)
	}
}

func (s *scene) eventually(what string, ok func() bool) {
	s.Helper()
	testenv.Eventually(s, patience, what, ok)
}

func (s *scene) await(kind holdfast.EventKind, n int) {
	s.Helper()
	s.eventually(fmt.Sprint(n, " times ", kind), func() bool { return s.count(kind) >= n })
}

func (s *scene) awaitComplaint(text string) {
	s.Helper()
	s.eventually("a complaint about "+text, func() bool { return strings.Contains(s.complaints(), text) })
}

func (s *scene) wantError(err, class error, texts ...string) {
	s.Helper()
	if !errors.Is(err, class) {
		s.Fatalf("got %v, want %v", err, class)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			s.Errorf("%q is missing in: %v", text, err)
		}
	}
}

// committed returns the commit of the source's partition 0.
func (s *scene) committed() kadm.Offset {
	s.Helper()
	offsets, err := s.cluster.admin.FetchOffsets(s.Context(), s.group)
	must(s, err)
	return offsets[s.topic][0].Offset
}

func (s *scene) awaitCommit(offset int64) {
	s.Helper()
	s.eventually(fmt.Sprint("the commit is at ", offset), func() bool { return s.committed().At == offset })
}

// sift applies an action to all records of one of the driver's topics.
func (s *scene) sift(kind string, a broker.Action) (list []*broker.Stored) {
	s.Helper()
	_, err := s.operator.Sift(s.Context(), ownTopic(s.queue, kind), broker.SiftOptions{}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		list = append(list, m)
		return a, nil
	})
	must(s, err)
	return list
}

func (s *scene) parked() []*broker.Stored { return s.sift("parked", broker.Action{}) }

func (s *scene) replay() {
	s.sift("parked", broker.Action{Verb: broker.VerbCopy, Fresh: true, Target: broker.Target{Queue: s.queue}})
}

// compact makes the cleaner pass over all that partition 0 of a compacted topic has now. It adds tombstones with the key
// "filler".
func (s *scene) compact(topic string) {
	s.Helper()
	_, err := s.cluster.admin.AlterTopicConfigs(s.Context(), []kadm.AlterConfig{
		{Name: "segment.ms", Value: new("100")}, {Name: "min.cleanable.dirty.ratio", Value: new("0")},
	}, topic)
	must(s, err)
	fill := func() int64 {
		r, err := s.cluster.client.ProduceSync(s.Context(), &kgo.Record{Topic: topic, Key: []byte("filler")}).First()
		must(s, err)
		return r.Offset
	}
	first := fill()
	s.eventually("the topic is compacted", func() bool {
		fill()
		reader := s.cluster.plainClient(s, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(first)}}))
		defer reader.Close()
		records := reader.PollRecords(s.Context(), 1).Records()
		return len(records) > 0 && records[0].Offset > first
	})
}
