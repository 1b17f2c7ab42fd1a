package jetstream

// A service that uses another NATS client can be stuck on a message that fails again and again. The command holdfast
// park finds that message (a "suspect"), copies it into the parked stream, and acknowledges it for the service. A
// message is "open" while it is delivered and not acknowledged, and "closed" afterwards. The server reports how many
// are open (NumAckPending), and the ack floor: the sequence up to which all are closed.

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
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// FindSuspects returns the messages that search selects by id or filter. Without a selection (search.IsEmpty), it
// returns the first open message: the server does not say which later ones are still open.
func (b *Broker) FindSuspects(ctx context.Context, search queues.Search) (*queues.Suspects, error) {
	s := &suspectSearch{broker: b, Search: search, raw: map[string]*jetstream.RawStreamMsg{}}
	if err := s.describeConsumer(ctx); err != nil {
		return nil, err
	}
	// The command calls these if the operator goes on to park.
	s.found.Check = s.check
	s.found.Park = s.park
	if !search.IsEmpty() {
		return &s.found, s.findSelected(ctx)
	}
	return &s.found, s.findFirst(ctx)
}

// suspectSearch holds the state of one FindSuspects, and of the parking that may follow.
type suspectSearch struct {
	queues.Search
	broker *Broker
	conn   *conn
	source source
	info   *jetstream.ConsumerInfo
	stream jetstream.Stream

	found  queues.Suspects
	raw    map[string]*jetstream.RawStreamMsg // the suspects as they are stored, by their ids
	closed int                                // how many suspects are known to be closed; an operator can select those
}

// describeConsumer looks up the consumer and its stream. It refuses to search a queue that Holdfast consumes, unless
// messages were selected.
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
	// If the lookup fails, the client counts as unknown, and the search goes on.
	if client, _, _ := s.broker.recordedClient(ctx, s.conn, s.info); client == clientHoldfast && s.IsEmpty() {
		return unsupported("a search for %v: Holdfast consumes it, and parks by itself", s.source)
	}
	s.stream, err = s.conn.stream(ctx, s.source.stream)
	return err
}

// addCaveat adds a reason why the result may be wrong or incomplete.
func (s *suspectSearch) addCaveat(format string, args ...any) {
	s.found.Doubts = append(s.found.Doubts, fmt.Sprintf(format, args...))
}

// toStored decodes a message of the service's stream.
func (s *suspectSearch) toStored(raw *jetstream.RawStreamMsg) *broker.Stored {
	const inOwnStream = false // so failure headers on it are not trusted: any producer could have written them
	return s.source.toStored(s.Queue, raw, inOwnStream)
}

// add records raw as a suspect. Its id is its stream sequence, unless suspect has one.
func (s *suspectSearch) add(raw *jetstream.RawStreamMsg, suspect queues.Suspect) {
	suspect.ID = cmp.Or(suspect.ID, strconv.FormatUint(raw.Sequence, 10))
	suspect.Stored = s.toStored(raw)
	s.raw[suspect.ID] = raw
	s.found.Messages = append(s.found.Messages, suspect)
}

// findFirst adds the first open message, if it stays open. It is chosen for parking only if some message was
// redelivered.
func (s *suspectSearch) findFirst(ctx context.Context) error {
	if staysOpen, err := s.observe(ctx); !staysOpen { // also after an error
		return err
	}
	info := s.info
	looping := int64(min(info.NumRedelivered, info.NumAckPending)) // at most this many are both redelivered and open
	if looping > 0 {
		s.found.Evidence = []string{textfmt.Amount(looping, "message") + " came back to its consumers without an acknowledgement"}
	}
	first, err := s.conn.firstUnacked(ctx, s.stream, info)
	switch {
	case first == nil: // the ack floor does not show it, or the lookup has failed
		s.addCaveat("JetStream does not say which message is open: give its stream sequence, from the service's log")
		return err
	case looping == 0:
		s.addCaveat("nothing was delivered twice yet, so it may still be running. The server tries again after the ack wait of %v", info.Config.AckWait)
	case looping > 1:
		s.addCaveat("JetStream names only the first of them: look again once that is parked, or select them all with a filter")
	}
	why := "it is the first message that is not acknowledged, and is " + textfmt.Age(info.TimeStamp.Sub(first.Time)) + " old"
	if looping > 0 {
		why += fmt.Sprintf(". The ack wait is %v: if the handler takes longer, healthy messages come back too", info.Config.AckWait)
	}
	// It is likely to be the culprit if it is the only message that came back, or if several have each come back
	// loopDeliveries times on average, which is too often for ordinary retries.
	severalLoop := looping > 1 && redeliveries(info) >= loopDeliveries*looping
	s.add(first, queues.Suspect{Why: why, Chosen: looping > 0, Likely: looping == 1 || severalLoop})
	return nil
}

// observe polls the consumer for up to s.Observe, and reports whether the first open message stays open. It returns
// early if many redeliveries show a loop. It updates s.info.
func (s *suspectSearch) observe(ctx context.Context) (staysOpen bool, err error) {
	floor := s.info.AckFloor.Stream // it rises when the first open message is acknowledged
	for began := time.Now(); s.info.NumAckPending > 0 && s.info.AckFloor.Stream == floor; {
		// Unasked means that another command searches in passing. It should not wait without a sign of failure.
		if s.Unasked && s.info.NumRedelivered == 0 {
			return false, nil
		}
		isLoop := s.info.NumRedelivered > 0 && redeliveries(s.info) >= loopDeliveries
		if time.Since(began) >= s.Observe || isLoop {
			return true, nil
		}
		wait.Sleep(ctx, 250*time.Millisecond)
		if s.info, err = s.conn.consumerInfo(ctx, s.source); err != nil {
			return false, err
		}
	}
	return false, nil
}

// check refuses to park if an ack would cover other messages too, or if the parked stream could lose the copy.
func (s *suspectSearch) check(ctx context.Context) error {
	needsAck := s.closed < len(s.found.Messages) // some suspect may be open
	if s.info.Config.AckPolicy != jetstream.AckExplicitPolicy && needsAck {
		return unsupported("parking by hand for %v, where an acknowledgement covers other messages too", s.source)
	}
	have, err := s.conn.streamConfig(ctx, s.broker.names.parkedStream())
	switch {
	case isAny(err, broker.ErrMissing): // park will create it
		return nil
	case err != nil:
		return err
	}
	return checkLossless(have, parkedStream(s.broker.names, have.Replicas))
}

// park copies each chosen message to the parked stream, with headers from captureOf that describe the failure, and
// then acknowledges it. The service need not stop: the server takes an acknowledgement from any client.
func (s *suspectSearch) park(ctx context.Context, captureOf func(queues.Suspect) *broker.Capture) (parked int, err error) {
	if err := s.broker.ensureParkedStream(ctx, s.conn, s.source.stream); err != nil {
		return 0, err
	}
	n := s.broker.names
	for _, m := range s.found.Chosen() {
		raw := s.raw[m.ID]
		out := copyWithCapture(n.parkedSubject(s.source), raw.Header, raw.Data, captureOf(m))
		// With this id ("parked by hand"), the server stores the copy once if the command is soon repeated. It names
		// the consumer, because another one may need its own copy of the same message.
		setDedupID(out, n.parkedStream(), "hand-"+messageRef(s.source.stream, raw)+"-"+s.source.consumer)
		parts := n.splitIntoParts(out, s.source, n.parkedStream(), s.conn.nc.MaxPayload()) // just out, unless too large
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

// letPass acknowledges a message for the service. Under any ack policy but explicit it does nothing, because an ack
// could cover other messages. For those policies, [suspectSearch.check] admits only closed messages, which need no ack.
func (s *suspectSearch) letPass(sequence uint64) error {
	if s.info.Config.AckPolicy != jetstream.AckExplicitPolicy {
		return nil
	}
	return s.conn.acknowledge(s.source, sequence)
}
