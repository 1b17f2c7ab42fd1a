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

// When a message reaches a consumer's MaxDeliver, the server leaves it in the stream for ever and sends an advisory. That
// does not make it poison: prefetches and releases count too. The driver takes it over as a returned copy, to which only our
// own limit applies. It then acknowledges the original, so that a work queue does not keep it.

// maxDeliverWatcher takes over such messages for a session.
type maxDeliverWatcher struct {
	*session
	sequences    chan uint64        // their sequences
	subscription *nats.Subscription // nil where the source has no MaxDeliver; the session's lock guards it
}

const advisoryPrefix = "$JS.EVENT.ADVISORY."

// subscribe listens for as long as the session lasts.
func (a *maxDeliverWatcher) subscribe(ctx context.Context) error {
	subject := a.source.advisorySubject(maxDeliveriesPrefix)
	advice, err := a.conn.nc.Subscribe(subject, a.onAdvisory)
	if err != nil {
		return classify("subscribe to advisories", err)
	}
	if err := a.conn.checkSubscribePermission(ctx, subject); err != nil {
		_ = advice.Unsubscribe()
		return err
	}
	a.mu.Lock()
	a.subscription = advice
	over := a.err != nil
	a.mu.Unlock()
	if over {
		a.stop()
	}
	return nil
}

func (a *maxDeliverWatcher) stop() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.subscription != nil {
		_ = a.subscription.Unsubscribe()
	}
}

// onAdvisory handles the advisory for a message that reached MaxDeliver. Every session of the queue gets it, so nothing is
// lost if one of them ends just then. Their copies are deduplicated within a namespace. Another namespace would make a
// second copy, so each waits a different time for each message. The later one finds it settled, unless the stream keeps
// settled messages.
func (a *maxDeliverWatcher) onAdvisory(m *nats.Msg) {
	var advisory struct {
		Sequence uint64 `json:"stream_seq"`
	}
	if err := json.Unmarshal(m.Data, &advisory); err != nil || advisory.Sequence == 0 {
		return
	}
	time.AfterFunc(takeoverDelay(a.names().ns, advisory.Sequence), func() {
		select {
		case a.sequences <- advisory.Sequence:
		case <-a.done:
		}
	})
}

// takeoverDelay is the namespace's wait before it takes over a message: less than a second.
func takeoverDelay(namespace string, sequence uint64) time.Duration {
	sum := fnv.New32a()
	fmt.Fprint(sum, namespace, sequence)
	return time.Duration(sum.Sum32()) * time.Second / math.MaxUint32
}

// run takes over one message at a time.
func (a *maxDeliverWatcher) run() {
	for {
		select {
		case seq := <-a.sequences:
			a.takeOver(seq)
		case <-a.done:
			return
		}
	}
}

func (a *maxDeliverWatcher) takeOver(seq uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), a.conn.callTimeout)
	defer cancel()
	err := a.copyThenAck(ctx, seq)
	where := fmt.Sprintf("stream %s, sequence %d: the consumer's MaxDeliver was reached, and the message ", a.source.stream, seq)
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound): // settled meanwhile
	case err != nil:
		a.notify(broker.NoticeWarning, where+"will not be delivered again: "+err.Error())
	default:
		a.notify(broker.NoticeWarning, where+"goes on as one that came back")
	}
}

func (a *maxDeliverWatcher) copyThenAck(ctx context.Context, seq uint64) error {
	raw, err := a.conn.getMessage(ctx, a.source.stream, getRequest{Sequence: seq})
	if err != nil {
		return err
	}
	n := a.names()
	m := &nats.Msg{Subject: n.back(a.source.source), Header: copyHeaders(raw.Header, exceptCapture), Data: raw.Data}
	// Our own stream is trusted, so a producer's failure headers must not go there unchecked.
	c, _ := trustedCapture(raw.Header, a.sub.Queue, feedSource, broker.Origin{Exchange: a.source.stream, Key: raw.Subject, Queue: a.sub.Queue})
	writeCapture(m.Header, c)
	m.Header[headerRedelivered] = []string{"1"}
	setOriginHeaders(m.Header, a.source.stream, raw.Subject)
	setDedupID(m, n.workStream(), fmt.Sprintf("exceeded-%s-%d-%d", a.source.created, seq, raw.Time.UnixNano()))
	if err := a.conn.publish(ctx, n.splitIntoParts(m, a.source.source, n.workStream(), a.conn.nc.MaxPayload()), n.workStream()); err != nil {
		return err
	}
	// Should this be lost, the message lies in its stream and is not delivered.
	return a.conn.nc.Publish(ackSubject(a.source.source, int64(seq)), ackDone)
}
