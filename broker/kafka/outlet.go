package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
)

// Login implements [broker.LoginChecker]: it checks that the cluster answers and accepts the login.
func (b *Broker) Login(ctx context.Context) error {
	// Any name will do, and the topic need not exist. Without a name, Kafka would list all topics.
	_, err := b.cluster.describeTopics(ctx, b.names.marksTopic().name)
	return err
}

// OpenOutlet implements [broker.Outlets]. It returns an asynchronous publisher for one topic, which must be named and
// exist.
//
// If the topic's keys need another partitioner, the first record with a key ends the outlet, unsent. From then on the
// topic has no outlet, which is [broker.ErrUnsupported]. So a relay waits without counting that against its rows, and a
// producer turns to [Broker.Publish], which refuses only the records that have a key.
func (b *Broker) OpenOutlet(ctx context.Context, topic string, _ func(broker.Notice)) (broker.Outlet, error) {
	to, err := b.cluster.findDestination(ctx, topic)
	if err = cmp.Or(ctx.Err(), err); err != nil { // an ended ctx wins, even over a success
		return nil, err
	}
	keyRefusal := b.checkPartitioner(ctx, to)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if _, hasHadKeys := b.producer.refusedKeys.Load(topic); hasHadKeys && keyRefusal != nil {
		return nil, noOutletError{keyRefusal}
	}
	o := &outlet{producer: b.producer, to: to, keyRefusal: keyRefusal, pending: map[uint64]func(error){}, done: make(chan struct{})}
	o.refusing, o.refuse = context.WithCancelCause(context.Background())
	go func() { // ends the outlet, once it refuses records or the Broker is closed
		select {
		case <-o.refusing.Done():
		case <-b.ctx.Done():
		}
		o.end(errClosed) // if it has a reason already, that one stays
		o.inFlight.Wait()
		close(o.done)
	}()
	return o, nil
}

// noOutletError adds the class [broker.ErrUnsupported] to an error, and keeps its text.
type noOutletError struct{ error }

func (e noOutletError) Unwrap() []error { return []error{e.error, broker.ErrUnsupported} }

// outlet implements [broker.Outlet]. It ends in two steps: first it refuses new records, and once each earlier one has
// its outcome, it closes done.
type outlet struct {
	producer   *producer
	to         destination
	keyRefusal error          // why records with a key cannot be sent, or nil
	inFlight   sync.WaitGroup // the records whose callback has not returned yet
	done       chan struct{}

	mu       sync.Mutex
	refusing context.Context // ends when the outlet takes no more records; its cause says why
	refuse   context.CancelCauseFunc
	lastID   uint64
	pending  map[uint64]func(error) // the callbacks of the records in flight, by id
}

// Publish implements [broker.Outlet].
func (o *outlet) Publish(key string, m *broker.Message, done func(error)) {
	// withHome changes nothing here. It needs a destination with sources, which findDestination does not set.
	r, err := o.to.withHome(publishedRecord(m, key), m)
	if err != nil {
		done(err)
		return
	}
	out := o.to.address(r) // as a record of the client, for this topic
	if o.keyRefusal != nil && out.Key != nil {
		o.producer.refusedKeys.Store(o.to.name, true)
		o.end(o.keyRefusal)
	}
	o.mu.Lock()
	if o.refusing.Err() != nil {
		o.mu.Unlock()
		done(errClosed)
		return
	}
	o.lastID++
	id := o.lastID
	o.pending[id] = done
	o.inFlight.Add(1)
	o.mu.Unlock()
	o.producer.send(out, func(err error) { o.finish(id, o.endAfter(err)) })
}

// endAfter ends the outlet if err shows that the topic is gone or forbidden, or leaves open whether a record has
// arrived (other than by a cancellation or a closed client). It returns the outcome to report for the record.
func (o *outlet) endAfter(err error) error {
	switch {
	case errors.Is(err, broker.ErrUnrouted): // there is no such topic, but there was when the outlet was opened
		err = fmt.Errorf("kafka: topic %s was deleted: %w", o.to.name, broker.ErrMissing)
	case errors.Is(err, broker.ErrPermission):
		err = fmt.Errorf("kafka: grant Write on topic %s: %w", o.to.name, broker.ErrPermission)
	case isAny(err, context.Canceled, kgo.ErrClientClosed): // a shutdown
		return err
	case !errors.Is(err, broker.ErrUnknown): // a success, or the refusal of this one record
		return err
	}
	o.end(err)
	return err
}

// end makes the outlet refuse further records. It takes the lock so that no Publish is between its check of refusing
// and its inFlight.Add, which the wait for inFlight could miss.
func (o *outlet) end(reason error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.refuse(reason)
}

// finish reports the outcome of a record, unless Close has reported it as unknown already, or the other way round.
func (o *outlet) finish(id uint64, err error) {
	o.mu.Lock()
	done := o.pending[id]
	delete(o.pending, id)
	o.mu.Unlock()
	if done != nil {
		done(err)
		o.inFlight.Done()
	}
}

func (o *outlet) Done() <-chan struct{} { return o.done }

func (o *outlet) Err() error {
	select {
	case <-o.done:
		return context.Cause(o.refusing)
	default:
		return nil
	}
}

// Close waits for the records in flight. When ctx ends, it reports the outcome of the rest as unknown.
func (o *outlet) Close(ctx context.Context) (err error) {
	o.end(errClosed)
	select {
	case <-o.done:
	case <-ctx.Done():
	}
	o.mu.Lock()
	unconfirmed := slices.Sorted(maps.Keys(o.pending))
	o.mu.Unlock()
	for _, id := range unconfirmed { // in the order of publishing; there are none unless ctx has ended
		err = publishResult(o.to.name, ctx.Err()) // of class broker.ErrUnknown
		o.finish(id, err)
	}
	<-o.done
	return err
}
