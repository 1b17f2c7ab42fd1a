package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// A service that uses another NATS client can be stuck on a message that fails again and again. The command holdfast
// park finds that message (a "suspect"), copies it into the parked stream, and acknowledges it for the service. A
// message is "open" while it is delivered and not acknowledged, and "closed" afterwards. The server reports how many
// are open (NumAckPending), and the ack floor: the sequence up to which all are closed.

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
	return s.broker.formats.Attach(s.source.toStored(s.Queue, raw, inOwnStream))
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

// This section finds the messages that an operator has selected by sequence, id or filter. A closed message has either
// succeeded, or was given up.
//
// The command first shows a preview, and then parks the ids that this has returned. The service may finish an open
// message in between, and that must not be parked. So the preview gives a closed message an id with a prefix, as in
// ORDERS@17, and the second step takes a closed message only by such an id.

// sequenceOf parses id as a stream sequence. It allows 63 bits, so that the result also fits an int64.
func sequenceOf(id string) (sequence uint64, ok bool) {
	sequence, err := strconv.ParseUint(id, 10, 63)
	return sequence, err == nil
}

// findSelected adds the selected messages to s.found. It looks among the delivered messages, because only those can be
// acknowledged. The selection has two lists of ids. A number in s.IDs is a stream sequence, and may name a closed
// message. A number in s.MessageIDs is taken as a sequence only if no message has it as its id.
func (s *suspectSearch) findSelected(ctx context.Context) error {
	var sequences []string
	byContent := s.Selection // the selection without the sequences; to match it, messages must be read
	byContent.IDs = nil
	for _, id := range s.IDs {
		if _, isSequence := sequenceOf(strings.TrimPrefix(id, s.closedPrefix())); isSequence {
			sequences = append(sequences, id)
		} else {
			byContent.IDs = append(byContent.IDs, id)
		}
	}
	// picker.Wanted begins with both lists of ids, and loses each that is found.
	picker := byContent.NewPicker()
	if len(picker.Wanted) > 0 || len(sequences) == 0 { // there are ids to find, or there is only a filter
		if err := s.searchDelivered(ctx, picker); err != nil {
			return err
		}
	}
	var closed []string // sequences, without the prefix
	for _, id := range sequences {
		number, hasClosedPrefix := strings.CutPrefix(id, s.closedPrefix())
		sequence, _ := sequenceOf(number)
		// A preview (s.Parks is false) may show any closed message. To park one, its id needs the prefix; without it,
		// findBySequence reports the message as missing.
		if sequence <= closedUpTo(s.info) && (hasClosedPrefix || !s.Parks) {
			closed = append(closed, number)
		} else if err := s.findBySequence(ctx, number); err != nil {
			return err
		}
	}
	for _, id := range picker.Wanted { // no message has these as its id, so try them as sequences
		if err := s.findBySequence(ctx, id); err != nil {
			return err
		}
	}
	if err := s.checkOpen(ctx); err != nil { // it counts the messages found, so the closed ones are added after it
		return err
	}
	return s.findClosed(ctx, closed)
}

// closedPrefix begins the id of a closed suspect.
func (s *suspectSearch) closedPrefix() string { return s.source.stream + "@" }

// findClosed adds the closed messages at these sequences, each with a warning. Only a person knows whether they have
// failed.
func (s *suspectSearch) findClosed(ctx context.Context, sequences []string) error {
	if len(sequences) == 0 {
		return nil
	}
	listedIn, err := s.advisedIn(ctx)
	if err != nil {
		return err
	}
	for _, id := range sequences {
		sequence, _ := sequenceOf(id)
		// Read just this sequence, if its subject matches the consumer's filters. aboveAckFloor supplies those.
		single := s.conn.aboveAckFloor(s.stream, s.info)
		single.from = max(sequence, 1) // there is no sequence 0, so its range is empty
		single.to = sequence
		raw, err := single.next(ctx, 0)
		closedID := s.closedPrefix() + strconv.FormatUint(sequence, 10)
		switch {
		case err != nil:
			return err
		case raw == nil || !s.passesFilter(raw):
			s.found.Missing = append(s.found.Missing, id)
		case listedIn[sequence] != "": // it is a dead letter already, so with a parked copy it could be replayed twice
			s.found.Missing = append(s.found.Missing, id)
			s.addCaveat("message %d is listed already, through its advisory: holdfast replay --from %s --id %s %s",
				sequence, textfmt.ShellWord(listedIn[sequence]), textfmt.ShellWord(closedID), textfmt.ShellOperands(s.Queue))
		case s.raw[closedID] == nil: // not added yet
			s.add(raw, queues.Suspect{ID: closedID, Chosen: true})
			s.closed++
			s.found.Warnings = append(s.found.Warnings, fmt.Sprintf("message %d is no longer open, so it may have succeeded. If it has, its replay repeats it", sequence))
		}
	}
	return nil
}

func (s *suspectSearch) passesFilter(raw *jetstream.RawStreamMsg) bool {
	return s.Filter == nil || s.Filter(s.toStored(raw))
}

// advisedIn finds the messages that the consumer has given up, by the server's announcements of that (MAX_DELIVERIES
// and MSG_TERMINATED advisories), if a stream stores them. Holdfast lists and replays those messages as dead letters.
// The result maps each one's sequence to the name of the stream with its advisory.
func (s *suspectSearch) advisedIn(ctx context.Context) (map[uint64]string, error) {
	account := s.broker.newAccountIndex(s.conn)
	streams := map[uint64]string{}
	for _, prefix := range []string{maxDeliveriesPrefix, terminatedPrefix} {
		advised, keeper, err := account.advisedSequences(ctx, s.info, prefix)
		// Advisories that this user may not read are left out: the user could not replay their messages either.
		if err != nil && !errors.Is(err, broker.ErrPermission) {
			return nil, err
		}
		for sequence := range advised {
			streams[sequence] = keeper.Config.Name
		}
	}
	return streams, nil
}

// searchDelivered offers each delivered message above the ack floor to picker, and adds those that it picks.
func (s *suspectSearch) searchDelivered(ctx context.Context, picker *queues.Picker) error {
	delivered := s.conn.aboveAckFloor(s.stream, s.info)
	var after uint64 // the sequence read last
	// If no message is open, there is none to find.
	for read := 0; s.info.NumAckPending > 0 && !picker.Done(); read++ {
		if read == queues.MaxSelected {
			s.addCaveat("only the first %d messages after the last acknowledged one were read", read)
			break
		}
		raw, err := delivered.next(ctx, after)
		if err != nil {
			return err
		}
		if raw == nil {
			break
		}
		m := s.toStored(raw)
		// An id can be a position in the list of holdfast peek. That has only undelivered messages, so none matches m.
		m.Position = queues.NoPosition
		if picker.Pick(m) {
			s.add(raw, queues.Suspect{Chosen: true})
		}
		after = raw.Sequence
	}
	if s.info.NumPending > 0 && !picker.Done() {
		s.addCaveat("only delivered messages can be parked, so this has left out %s", textfmt.Amount(int64(s.info.NumPending), "waiting message"))
	}
	return nil
}

// findBySequence adds the message above the ack floor whose sequence is id, or notes id as missing.
func (s *suspectSearch) findBySequence(ctx context.Context, id string) (err error) {
	var raw *jetstream.RawStreamMsg
	sequence, isSequence := sequenceOf(id)
	if isSequence && sequence > 0 && s.info.NumAckPending > 0 {
		if raw, err = s.conn.aboveAckFloor(s.stream, s.info).next(ctx, sequence-1); err != nil {
			return err
		}
	}
	switch {
	case raw == nil || raw.Sequence != sequence || !s.passesFilter(raw): // next skips to a later one if it is absent
		s.found.Missing = append(s.found.Missing, id)
	case s.raw[strconv.FormatUint(sequence, 10)] == nil: // not added yet
		s.add(raw, queues.Suspect{Chosen: true})
	}
	return nil
}

// checkOpen checks the messages found so far, which lie above the ack floor but may have been acknowledged singly. The
// server counts the open ones, and names only the first. So if a filter has selected more than are open, some are
// certainly processed, and it is refused. Otherwise any but the first gets a caveat.
func (s *suspectSearch) checkOpen(ctx context.Context) error {
	if n := len(s.found.Messages); s.Filter != nil && n > s.info.NumAckPending {
		return fmt.Errorf("%w: jetstream: the filter selects %d messages, and the consumer has only %d open, so it has finished some of them. "+
			"Narrow the filter, or give stream sequences", broker.ErrConfig, n, s.info.NumAckPending)
	}
	first, _ := s.conn.firstUnacked(ctx, s.stream, s.info) // after an error, no message is known to be open
	mayBeClosed := func(m queues.Suspect) bool { return first == nil || s.raw[m.ID].Sequence != first.Sequence }
	if slices.ContainsFunc(s.found.Messages, mayBeClosed) {
		s.addCaveat("JetStream names only the first message that is still open. If the service has processed a later one of these, its replay repeats it")
	}
	return nil
}
