package jetstream

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// The queue of a drain is usually a source, or its parked queue. All parked queues are subjects of the parked stream,
// while the copies that wait for a retry are in the work stream.

// drainAckWait is how long the batch of a crashed drain stays hidden from other drains. It is never renewed: a slow drain
// costs only a redelivery.
const drainAckWait = 10 * time.Second

// drainMarker names the consumer on the parked stream whose existence says that queue is drained. (The type source is
// any pair of a stream and a consumer.) The name has 12 bytes of a hash, because the queue's own could be too long.
func (n names) drainMarker(queue string) source {
	return source{n.parkedStream(), fmt.Sprintf("drain-%.12x", sha256.Sum256([]byte(queue)))}
}

// drainConfig is the configuration of a marker consumer, or of the consumer of receipts. -1 means no limit: the server
// must not give up on messages while the store is down.
func drainConfig(at source, filter, description string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		Durable: at.consumer, Description: description, FilterSubject: filter,
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: drainAckWait, MaxDeliver: -1, MaxAckPending: -1,
	}
}

// Drain passes batches of messages to keep, and then removes them. It implements [broker.Drainer]. It reads a parked
// queue through the marker consumer (see drainMarker). It consumes a source as any client does, together with the
// retries that are due for it, which Holdfast's own back consumer delivers.
func (b *Broker) Drain(ctx context.Context, queue string, limits broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	if isDeadLetterQueue(queue) { // a third kind: the failures of a service that does not use Holdfast
		return b.drainDeadLetters(ctx, queue, limits, keep)
	}
	ref, ok := parseQueueRef(queue)
	if !ok {
		return missingQueueError(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	if err := b.prepareDrain(ctx, c, ref); err != nil {
		return err
	}
	// For a parked queue, the marker is also the consumer that reads it.
	marker, filter := b.names.drainMarker(queue), b.names.parkedSubject(ref.source)
	from := []source{marker}
	if ref.kind == kindSource {
		filter += ".mark" // nothing is published there, so this consumer is only a marker
		from = []source{{b.names.workStream(), ref.backConsumer()}, ref.source}
	}
	if err := c.makeConsumer(ctx, marker, drainConfig(marker, filter, "Holdfast: a failure store drains "+queue)); err != nil {
		return err
	}
	reader := &drainReader{formats: &b.formats, conn: c, names: b.names, queue: queue, ref: ref}
	if err := reader.open(ctx, from...); err != nil {
		return err
	}
	return sift.Drain(ctx, reader, limits, keep)
}

// prepareDrain refuses a queue that cannot be drained, and makes the streams that it needs.
func (b *Broker) prepareDrain(ctx context.Context, c *conn, ref queueRef) error {
	if ref.scheduled() || ref.kind == kindDue { // the copies in the work stream: still waiting, or due
		return unsupported("to store held or retrying messages: they come back by themselves")
	}
	// Parked messages may outlive their source. So if there are any (ranges is then not empty), nothing more is checked.
	if ref.kind == kindParked {
		if ranges, err := ref.ranges(ctx, b.names, c); err != nil || len(ranges) > 0 {
			return err
		}
	}
	settings, err := c.describeSource(ctx, ref.source)
	switch {
	case err != nil:
		return err
	case ref.kind == kindParked: // empty, but its source exists; the marker needs the parked stream
		return c.ensureStream(ctx, &settings, parkedStream(b.names, cmp.Or(b.conf.Replicas, settings.replicas)))
	case settings.maxDeliver > 0:
		return fmt.Errorf("jetstream: consumer %v has MaxDeliver %d, and would give up on messages while the store is down: %w; set it to -1",
			ref.source, settings.maxDeliver, broker.ErrMismatch)
	}
	return c.ensureTopology(ctx, b.names, &settings, b.conf.Replicas) // both streams, and the back consumer
}

// Drained reports whether the marker consumer of queue exists, and implements [broker.Drainer].
func (b *Broker) Drained(ctx context.Context, queue string) (bool, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return false, err
	}
	if _, err = c.consumerInfo(ctx, b.names.drainMarker(queue)); errors.Is(err, broker.ErrMissing) {
		return false, nil
	}
	return err == nil, err
}

// Undrain deletes the marker consumer of queue, and implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	at := b.names.drainMarker(queue)
	apiSubject := "CONSUMER.DELETE." + at.stream + "." + at.consumer // by which request notices a missing permission
	_, err = request(ctx, c, "delete consumer "+at.String(), apiSubject, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, c.js.DeleteConsumer(ctx, at.stream, at.consumer)
	})
	if errors.Is(err, broker.ErrMissing) {
		return nil
	}
	return err
}

// maxDrainBatch bounds one pull, and the removals in flight. A server drops requests to its API when
// 10,000 of them wait.
const maxDrainBatch = 500

// maxDrainBytes bounds the bytes that one pull asks for. Fetch adds room for one message of the largest size to it.
const maxDrainBytes = 32 << 20

// drainReader drains a queue: it pulls messages in batches for the failure store, and removes them once they are
// stored. It implements [sift.Queue]. The store also uses it to read receipts: the messages in which services report
// how a replayed message has fared.
//
// It removes the messages one by one, because a purge up to the ack floor would trust other people's acks.
type drainReader struct {
	conn  *conn
	names names    // of Holdfast's own streams
	queue string   // the name of the queue that is drained
	ref   queueRef // that name, parsed

	formats *sift.Formats

	// consumers has the settings of the JetStream consumers to pull from, in this order. An application's queue has two:
	// Holdfast's consumer of the retries that are due, and then the application's own. Other queues have one.
	consumers []sourceInfo

	// A pull's reply subject is inbox and the pull's number. sub passes the answers to all of them to incoming.
	inbox       string
	lastRequest uint64 // the number of the latest pull
	sub         *nats.Subscription
	incoming    chan *nats.Msg
}

// drainedMessage is a message that a drainReader has pulled.
type drainedMessage struct {
	jetstream.RawStreamMsg
	stream      string
	reply       string // the subject for its ack
	redelivered bool
}

func (t *drainReader) open(ctx context.Context, from ...source) (err error) {
	for _, s := range from {
		settings, err := t.conn.describeSource(ctx, s)
		if err != nil {
			return err
		}
		t.consumers = append(t.consumers, settings)
	}
	t.inbox = t.conn.nc.NewInbox() + "."
	// The client drops what does not fit. So leave room for one pull, and for the late answers to an earlier one.
	t.incoming = make(chan *nats.Msg, 2*maxDrainBatch)
	t.sub, err = t.conn.nc.ChanSubscribe(t.inbox+"*", t.incoming)
	return classify("subscribe", err)
}

// Fetch returns the messages of the first consumer that has any. Only the pull of the last consumer waits, for up to
// limits.Wait: for a full batch, or if idle is true, for a single message.
func (t *drainReader) Fetch(ctx context.Context, limits broker.Batch, idle bool) ([]*drainedMessage, error) {
	// The server sends no message that exceeds a pull's max_bytes, so ask for room for one more of the largest size.
	largestMessage := int(t.conn.nc.MaxPayload()) + sizeMargin // the server may add headers
	ask := drainPullRequest{Batch: min(limits.Messages, maxDrainBatch), Bytes: min(limits.Bytes, maxDrainBytes) + largestMessage}
	if idle { // a larger pull would wait until it is full
		ask = drainPullRequest{Batch: 1}
	}
	last := len(t.consumers) - 1
	for _, consumer := range t.consumers[:last] {
		if list, err := t.pull(ctx, consumer, ask); len(list) > 0 || err != nil {
			return list, err
		}
		limits.Wait = min(limits.Wait, time.Second) // so that this consumer is asked again soon
	}
	ask.Expires = max(limits.Wait, time.Millisecond) // 0 would mean no_wait
	return t.pull(ctx, t.consumers[last], ask)
}

// drainPullRequest is the body of JetStream's request for a consumer's next messages.
type drainPullRequest struct {
	Batch   int           `json:"batch"`
	Bytes   int           `json:"max_bytes,omitempty"`
	Expires time.Duration `json:"expires,omitempty"`
	NoWait  bool          `json:"no_wait,omitempty"`
}

// pull makes one request and waits for its end. It lowers the number of messages and the wait to the consumer's limits,
// of which 0 means none.
func (t *drainReader) pull(ctx context.Context, consumer sourceInfo, ask drainPullRequest) (list []*drainedMessage, err error) {
	ask.Batch = min(ask.Batch, cmp.Or(consumer.maxBatch, ask.Batch))
	ask.Expires = min(ask.Expires, cmp.Or(consumer.maxExpires, ask.Expires))
	ask.NoWait = ask.Expires == 0
	body, err := json.Marshal(ask)
	if err != nil {
		return nil, err
	}
	// The server reports a missing permission for the pull's subject on the connection, and not as a reply.
	denied := t.conn.watchDenials(nextSubject(consumer.source))
	defer t.conn.unwatchDenials(denied)
	t.lastRequest++
	reply := t.inbox + strconv.FormatUint(t.lastRequest, 10)
	err = t.conn.nc.PublishRequest(inDomain(t.conn.params.domain, nextSubject(consumer.source)), reply, body)
	silent := time.After(ask.Expires + t.conn.callTimeout)
	for err == nil && len(list) < ask.Batch { // a failed publish skips the loop
		select {
		case m := <-t.incoming:
			if d := t.parseDelivery(m); d != nil {
				list = append(list, d)
			} else if m.Subject == reply { // a status ends this pull; that of an earlier pull is ignored
				return list, t.statusError(ctx, m)
			}
		case <-silent: // the server has not ended the request, as when its leader is gone
			return list, t.checkSameConsumers(ctx)
		case text := <-denied.text:
			err = fmt.Errorf("%w: %s; %s", broker.ErrPermission, text, permissionsPage)
		case <-t.conn.dead:
			err = t.conn.closeReason()
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return list, classify("store the messages of "+t.queue, err)
}

// parseDelivery reads a delivery. It returns nil for a status, which has no ack subject. It takes the stream from that
// subject, since the message may be a late answer to a pull from the other consumer.
func (t *drainReader) parseDelivery(m *nats.Msg) *drainedMessage {
	about, err := m.Metadata()
	if err != nil {
		return nil
	}
	raw := jetstream.RawStreamMsg{Subject: m.Subject, Sequence: about.Sequence.Stream, Header: m.Header, Data: m.Data, Time: about.Timestamp}
	return &drainedMessage{RawStreamMsg: raw, stream: about.Stream, reply: m.Reply, redelivered: about.NumDelivered > 1}
}

// statusError returns the error, if any, for the status that ended a pull.
func (t *drainReader) statusError(ctx context.Context, m *nats.Msg) error {
	status, words := firstValue(m.Header, "Status"), firstValue(m.Header, "Description")
	switch {
	case status == statusNoMessages, status == statusTimeout:
		return nil
	case status == statusBadRequest, isPermanentConflict(strings.ToLower(words)): // the same pull would be refused again
		return fmt.Errorf("jetstream: store the messages of %s: the consumer refuses a pull (%s): %w; remove that limit", t.queue, words, broker.ErrMismatch)
	}
	return t.checkSameConsumers(ctx) // anything else is temporary, unless the consumer has gone
}

// checkSameConsumers checks that the consumers have not been deleted or created again: in a stream that was created
// again, the sequences of a batch would name other messages. It also fails if a consumer now has settings that would
// lose or mangle messages, which describeSource refuses.
func (t *drainReader) checkSameConsumers(ctx context.Context) error {
	for _, was := range t.consumers {
		current, err := t.conn.describeSource(ctx, was.source)
		switch {
		case errors.Is(err, broker.ErrMissing), err == nil && current.created != was.created:
			return fmt.Errorf("jetstream: store the messages of %s: consumer %v was deleted: %w", t.queue, was.source, broker.ErrDetached)
		case err != nil:
			return err
		}
	}
	return nil
}

// inOwnStream reports whether m is in Holdfast's parked stream or work stream. There the headers that record its
// failures are trusted, and a large message may be split into parts (copy_parts.go).
func (t *drainReader) inOwnStream(m *drainedMessage) bool {
	return m.stream == t.names.parkedStream() || m.stream == t.names.workStream()
}

// Read decodes m for the failure store.
func (t *drainReader) Read(ctx context.Context, m *drainedMessage) (s *broker.Stored, err error) {
	own := t.inOwnStream(m)
	// A consumer that somebody has changed to HeadersOnly delivers the body's size instead of the body. The check then
	// fails, so that the message is not stored without its body, and removed.
	if len(m.Data) == 0 && m.Header[headerMsgSize] != nil {
		err = t.checkSameConsumers(ctx)
	}
	if own && err == nil {
		err = t.conn.joinParts(ctx, t.names, t.ref.source, m.stream, &m.RawStreamMsg) // changes m in place
	}
	if err != nil {
		return nil, err
	}
	s = t.formats.Attach(t.ref.toStored(t.queue, &m.RawStreamMsg, own))
	s.Ref = messageRef(m.stream, &m.RawStreamMsg)
	s.Redelivered = m.redelivered
	s.Native = nativeFields(m.Header, s.Message) // what decoding has lost, so that the message can be rebuilt
	return s, nil
}

// Remove sends the requests of a chunk all at once, and then waits for their results.
func (t *drainReader) Remove(ctx context.Context, list []*drainedMessage) error {
	if err := t.checkSameConsumers(ctx); err != nil {
		return err
	}
	for chunk := range slices.Chunk(list, maxDrainBatch) {
		outcomes := make([]func(context.Context) error, len(chunk))
		for i, m := range chunk {
			outcomes[i] = t.remove(m)
		}
		for i, m := range chunk {
			if err := outcomes[i](ctx); err != nil {
				return classify("remove a message from "+t.queue, err)
			}
			if t.inOwnStream(m) {
				t.conn.dropParts(m.stream, m.Header)
			}
		}
	}
	return nil
}

// remove begins to remove m, and returns a function that waits for the result. Usually an ack does that. But a parked
// queue, which has the failed messages, is read from a stream that keeps what is acknowledged. There m is deleted,
// which also ends its delivery.
func (t *drainReader) remove(m *drainedMessage) (outcome func(context.Context) error) {
	ask := &nats.Msg{Subject: m.reply, Data: ackDone}
	if t.ref.kind == kindParked {
		ask = deleteRequest(m.stream, strconv.FormatUint(m.Sequence, 10))
	}
	result := make(chan error, 1)
	t.conn.requests.send(ask, t.conn.callTimeout, func(answer *nats.Msg, err error) {
		// The answer to an ack is empty, and so no JSON. That to a delete is JSON, with an error if it has failed.
		var response getResponse // only for its field Error
		if err == nil && json.Unmarshal(answer.Data, &response) == nil && response.Error != nil {
			err = response.Error
		}
		result <- err
	})
	return func(ctx context.Context) error {
		err := <-result
		if _, refused := errors.AsType[*jetstream.APIError](err); refused && t.conn.isDeleted(ctx, m.stream, m.Sequence) {
			return nil // another drain or an operator was faster
		}
		return err
	}
}

// Close gives back (naks) the messages in left, and those that are still arriving. If that fails, the server delivers
// them again after the consumer's ack wait.
func (t *drainReader) Close(left []*drainedMessage) {
	ctx, cancel := context.WithTimeout(context.Background(), broker.Parting) // the close timeout
	defer cancel()
	_ = t.sub.Drain()     // unlike Unsubscribe, it keeps what is on its way
	_ = t.conn.flush(ctx) // a round trip, after which all that the server had sent has arrived
	for len(t.incoming) > 0 {
		if m := t.parseDelivery(<-t.incoming); m != nil {
			left = append(left, m)
		}
	}
	answered := make(chan struct{}, len(left))
	for _, m := range left {
		t.conn.requests.send(&nats.Msg{Subject: m.reply, Data: ackNak}, broker.Parting, func(*nats.Msg, error) { answered <- struct{}{} })
	}
	for range left {
		<-answered
	}
}
