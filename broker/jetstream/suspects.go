package jetstream

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// FindSuspects is for holdfast park. It names the first message that another client's consumer has not acknowledged.
// The server does not say which later ones are still open.
func (b *Broker) FindSuspects(ctx context.Context, search queues.Search) (*queues.Suspects, error) {
	s := &suspectSearch{broker: b, Search: search, raw: map[string]*jetstream.RawStreamMsg{}}
	if err := s.describeConsumer(ctx); err != nil {
		return nil, err
	}
	s.found.Check = s.check
	s.found.Park = s.park
	if !search.IsEmpty() {
		return &s.found, s.findSelected(ctx)
	}
	return &s.found, s.findFirst(ctx)
}

type suspectSearch struct {
	queues.Search
	broker *Broker
	conn   *conn
	source source
	info   *jetstream.ConsumerInfo
	stream jetstream.Stream

	found  queues.Suspects
	raw    map[string]*jetstream.RawStreamMsg // by the ids of the suspects
	closed int                                // how many of the suspects are no longer open
}

func (s *suspectSearch) describeConsumer(ctx context.Context) (err error) {
	if s.source, err = parseSource(s.Queue); err != nil {
		return err
	}
	if s.conn, err = s.broker.connection(ctx); err != nil {
		return err
	}
	if s.info, err = s.conn.consumerInfo(ctx, s.source); err != nil {
		return err
	}
	if client, _, _ := s.broker.recordedClient(ctx, s.conn, s.info); client == clientHoldfast && s.IsEmpty() {
		return unsupported("a search for %v: Holdfast consumes it, and parks by itself", s.source)
	}
	s.stream, err = s.conn.stream(ctx, s.source.stream)
	return err
}

func (s *suspectSearch) doubt(format string, args ...any) {
	s.found.Doubts = append(s.found.Doubts, fmt.Sprintf(format, args...))
}

func (s *suspectSearch) add(raw *jetstream.RawStreamMsg, as queues.Suspect) {
	as.ID = cmp.Or(as.ID, strconv.FormatUint(raw.Sequence, 10))
	as.Stored = s.source.toStored(s.Queue, raw, false)
	s.raw[as.ID] = raw
	s.found.Messages = append(s.found.Messages, as)
}

func (s *suspectSearch) findFirst(ctx context.Context) error {
	if stands, err := s.observe(ctx); !stands {
		return err
	}
	info := s.info
	looping := int64(min(info.NumRedelivered, info.NumAckPending))
	if looping > 0 {
		s.found.Evidence = []string{textfmt.Amount(looping, "message") + " came back to its consumers without an acknowledgement"}
	}
	first, err := s.conn.firstUnacked(ctx, s.stream, info)
	switch {
	case first == nil:
		s.doubt("JetStream does not say which message is open: give its stream sequence, from the service's log")
		return err
	case looping == 0:
		s.doubt("nothing was delivered twice yet, so it may still be running. The server tries again after the ack wait of %v", info.Config.AckWait)
	case looping > 1:
		s.doubt("JetStream names only the first of them: look again once that is parked, or select them all with a filter")
	}
	why := "it is the first message that is not acknowledged, and is " + textfmt.Age(info.TimeStamp.Sub(first.Time)) + " old"
	if looping > 0 {
		why += fmt.Sprintf(". The ack wait is %v: if the handler takes longer, healthy messages come back too", info.Config.AckWait)
	}
	s.add(first, queues.Suspect{Why: why, Chosen: looping > 0, Likely: looping == 1 || looping > 1 && redeliveries(info) >= loopDeliveries*looping})
	return nil
}

// observe reports whether the first open message stays open.
func (s *suspectSearch) observe(ctx context.Context) (stands bool, err error) {
	floor := s.info.AckFloor.Stream
	for began := time.Now(); s.info.NumAckPending > 0 && s.info.AckFloor.Stream == floor; {
		if s.Unasked && s.info.NumRedelivered == 0 {
			return false, nil
		}
		if time.Since(began) >= s.Observe || s.info.NumRedelivered > 0 && redeliveries(s.info) >= loopDeliveries {
			return true, nil
		}
		wait.Sleep(ctx, 250*time.Millisecond)
		if s.info, err = s.conn.consumerInfo(ctx, s.source); err != nil {
			return false, err
		}
	}
	return false, nil
}

func (s *suspectSearch) check(ctx context.Context) error {
	if s.info.Config.AckPolicy != jetstream.AckExplicitPolicy && s.closed < len(s.found.Messages) {
		return unsupported("parking by hand for %v, where an acknowledgement covers other messages too", s.source)
	}
	have, err := s.conn.streamConfig(ctx, s.broker.names.parkedStream())
	switch {
	case isAny(err, broker.ErrMissing):
		return nil
	case err != nil:
		return err
	}
	return checkLossless(have, parkedStream(s.broker.names, have.Replicas))
}

// park needs no stop: the server takes an acknowledgement from any client.
func (s *suspectSearch) park(ctx context.Context, captureOf func(queues.Suspect) *broker.Capture) (parked int, err error) {
	if err := s.broker.ensureParkedStream(ctx, s.conn, s.source.stream); err != nil {
		return 0, err
	}
	n := s.broker.names
	for _, m := range s.found.Chosen() {
		raw := s.raw[m.ID]
		out := copyWithCapture(n.parked(s.source), raw.Header, raw.Data, captureOf(m))
		setDedupID(out, n.parkedStream(), "hand-"+messageRef(s.source.stream, raw)+"-"+s.source.consumer)
		parts := n.splitIntoParts(out, s.source, n.parkedStream(), s.conn.nc.MaxPayload())
		if err := s.conn.publish(ctx, parts, n.parkedStream()); err != nil {
			return parked, err
		}
		if err := s.letPass(raw.Sequence); err != nil {
			return parked, fmt.Errorf("the copy is parked, but the consumer may still get the message: %w", err)
		}
		parked++
	}
	return parked, nil
}

// letPass does nothing where that would cover other messages. check admits only closed ones there.
func (s *suspectSearch) letPass(sequence uint64) error {
	if s.info.Config.AckPolicy != jetstream.AckExplicitPolicy {
		return nil
	}
	return s.conn.acknowledge(s.source, sequence)
}
