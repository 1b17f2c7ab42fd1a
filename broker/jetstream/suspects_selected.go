package jetstream

// This section finds the messages that an operator has selected by sequence, id or filter. A closed message has either
// succeeded, or was given up.
//
// The command first shows a preview, and then parks the ids that this has returned. The service may finish an open
// message in between, and that must not be parked. So the preview gives a closed message an id with a prefix, as in
// ORDERS@17, and the second step takes a closed message only by such an id.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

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
