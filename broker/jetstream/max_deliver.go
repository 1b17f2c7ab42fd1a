package jetstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
)

// When a message reaches a consumer's MaxDeliver, the server never delivers it again, and sends an advisory. The
// message need not be at fault: deliveries that were only prefetched, or given back, count too. So the driver takes it
// over. It copies the message into the work stream, under the back subject. Only Holdfast's own limit applies there. It
// then acknowledges the original, so that a work queue does not keep it.

// maxDeliverWatcher takes over such messages for a session.
type maxDeliverWatcher struct {
	*session
	sequences    chan uint64        // the stream sequences of the messages to take over
	subscription *nats.Subscription // nil where the source has no MaxDeliver; the session's lock guards it
}

const advisoryPrefix = "$JS.EVENT.ADVISORY."

// subscribe listens for as long as the session lasts.
func (w *maxDeliverWatcher) subscribe(ctx context.Context) error {
	subject := w.source.advisorySubject(maxDeliveriesPrefix)
	subscription, err := w.conn.nc.Subscribe(subject, w.onAdvisory)
	if err != nil {
		return classify("subscribe to advisories", err)
	}
	if err := w.conn.checkSubscribePermission(ctx, subject); err != nil {
		_ = subscription.Unsubscribe()
		return err
	}
	w.mu.Lock()
	w.subscription = subscription
	sessionEnded := w.err != nil
	w.mu.Unlock()
	if sessionEnded { // the session may have called stop too early to see the subscription
		w.stop()
	}
	return nil
}

func (w *maxDeliverWatcher) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.subscription != nil {
		_ = w.subscription.Unsubscribe()
	}
}

// onAdvisory queues the message that an advisory names, after a short delay. Every session of the queue gets the
// advisory and acts on it, so nothing is lost if one of them ends just then.
//
// Sessions with the same [Config].Namespace share a work stream, which deduplicates their copies. A session with
// another namespace would make a second copy, so each namespace waits a different time. The later one finds the message
// gone, unless the source's stream keeps acknowledged messages.
func (w *maxDeliverWatcher) onAdvisory(m *nats.Msg) {
	var advisory struct {
		Sequence uint64 `json:"stream_seq"`
	}
	if err := json.Unmarshal(m.Data, &advisory); err != nil || advisory.Sequence == 0 {
		return
	}
	time.AfterFunc(takeoverDelay(w.names().ns, advisory.Sequence), func() {
		select {
		case w.sequences <- advisory.Sequence:
		case <-w.done:
		}
	})
}

// takeoverDelay is the namespace's wait before it takes over a message: a hash, scaled to between 0 and 1 second.
func takeoverDelay(namespace string, sequence uint64) time.Duration {
	sum := fnv.New32a()
	fmt.Fprint(sum, namespace, sequence)
	return time.Duration(sum.Sum32()) * time.Second / math.MaxUint32
}

// run takes over one message at a time.
func (w *maxDeliverWatcher) run() {
	for {
		select {
		case seq := <-w.sequences:
			w.takeOver(seq)
		case <-w.done:
			return
		}
	}
}

func (w *maxDeliverWatcher) takeOver(seq uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), w.conn.callTimeout)
	defer cancel()
	err := w.copyThenAck(ctx, seq)
	where := fmt.Sprintf("stream %s, sequence %d: the consumer's MaxDeliver was reached, and the message ", w.source.stream, seq)
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound): // settled meanwhile
	case err != nil:
		w.notify(broker.NoticeWarning, where+"will not be delivered again: "+err.Error())
	default: // "one that came back" is a retry that is due
		w.notify(broker.NoticeWarning, where+"goes on as one that came back")
	}
}

func (w *maxDeliverWatcher) copyThenAck(ctx context.Context, seq uint64) error {
	raw, err := w.conn.getMessage(ctx, w.source.stream, getRequest{Sequence: seq})
	if err != nil {
		return err
	}
	n := w.names()
	// exceptCapture leaves out the failure headers (attempts, errors, origin), which the code calls a capture.
	m := &nats.Msg{Subject: n.backSubject(w.source.source), Header: copyHeaders(raw.Header, exceptCapture), Data: raw.Data}
	// Sessions trust the failure headers in the work stream, but a producer could have forged those of the original. For
	// feedSource, trustedCapture returns only the part that people read, without the counts, and with this origin.
	history, _ := trustedCapture(raw.Header, w.sub.Queue, feedSource, broker.Origin{Exchange: w.source.stream, Key: raw.Subject, Queue: w.sub.Queue})
	writeCapture(m.Header, history)
	m.Header[headerRedelivered] = []string{"1"}
	setOriginHeaders(m.Header, w.source.stream, raw.Subject)
	// Each session computes the same id. A consumer or a stream that is made again repeats sequences, hence the two
	// times.
	setDedupID(m, n.workStream(), fmt.Sprintf("exceeded-%s-%d-%d", w.source.created, seq, raw.Time.UnixNano()))
	// The added headers may take the copy over the server's limit. Usually it is a single part.
	parts := n.splitIntoParts(m, w.source.source, n.workStream(), w.conn.nc.MaxPayload())
	if err := w.conn.publish(ctx, parts, n.workStream()); err != nil {
		return err
	}
	// The ack needs no confirmation: if it is lost, the original stays in its stream, but is not delivered again.
	return w.conn.nc.Publish(ackSubject(w.source.source, int64(seq)), ackDone)
}
