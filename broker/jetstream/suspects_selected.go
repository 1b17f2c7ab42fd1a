package jetstream

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

func sequenceOf(id string) (sequence uint64, ok bool) {
	sequence, err := strconv.ParseUint(id, 10, 63)
	return sequence, err == nil
}

// findSelected looks among the delivered messages, because only those can be acknowledged. A number in IDs is a stream
// sequence. One in MessageIDs is that only if no message has it as its id.
func (s *suspectSearch) findSelected(ctx context.Context) error {
	var sequences []string
	others := s.Selection
	others.IDs = nil
	for _, id := range s.IDs {
		if _, is := sequenceOf(id); is {
			sequences = append(sequences, id)
		} else {
			others.IDs = append(others.IDs, id)
		}
	}
	picker := others.NewPicker()
	if len(picker.Wanted) > 0 || len(sequences) == 0 {
		if err := s.searchDelivered(ctx, picker); err != nil {
			return err
		}
	}
	for _, id := range append(sequences, picker.Wanted...) {
		if err := s.findBySequence(ctx, id); err != nil {
			return err
		}
	}
	return s.checkOpen(ctx)
}

func (s *suspectSearch) searchDelivered(ctx context.Context, picker *queues.Picker) error {
	delivered := s.conn.aboveAckFloor(s.stream, s.info)
	var after uint64
	for read := 0; s.info.NumAckPending > 0 && !picker.Done(); read++ {
		if read == queues.MaxSelected {
			s.doubt("only the first %d messages after the last acknowledged one were read", read)
			break
		}
		raw, err := delivered.next(ctx, after)
		if err != nil {
			return err
		}
		if raw == nil {
			break
		}
		m := s.source.toStored(s.Queue, raw, false)
		m.Position = queues.NoPosition // peek numbers those that are not delivered yet
		if picker.Pick(m) {
			s.add(raw, queues.Suspect{Chosen: true})
		}
		after = raw.Sequence
	}
	if s.info.NumPending > 0 && !picker.Done() {
		s.doubt("only delivered messages can be parked, so this has left out %s", textfmt.Amount(int64(s.info.NumPending), "waiting message"))
	}
	return nil
}

func (s *suspectSearch) findBySequence(ctx context.Context, id string) (err error) {
	var raw *jetstream.RawStreamMsg
	sequence, is := sequenceOf(id)
	if is && sequence > 0 && s.info.NumAckPending > 0 {
		if raw, err = s.conn.aboveAckFloor(s.stream, s.info).next(ctx, sequence-1); err != nil {
			return err
		}
	}
	switch {
	case raw == nil || raw.Sequence != sequence || s.Filter != nil && !s.Filter(s.source.toStored(s.Queue, raw, false)):
		s.found.Missing = append(s.found.Missing, id)
	case s.raw[strconv.FormatUint(sequence, 10)] == nil:
		s.add(raw, queues.Suspect{Chosen: true})
	}
	return nil
}

// checkOpen refuses a filter that has certainly selected processed messages. The server counts the open ones, and names
// only the first.
func (s *suspectSearch) checkOpen(ctx context.Context) error {
	if n := len(s.found.Messages); s.Filter != nil && n > s.info.NumAckPending {
		return fmt.Errorf("%w: jetstream: the filter selects %d messages, and the consumer has only %d open, so it has finished some of them. "+
			"Narrow the filter, or give stream sequences", broker.ErrConfig, n, s.info.NumAckPending)
	}
	first, _ := s.conn.firstUnacked(ctx, s.stream, s.info) // without it, all are in doubt
	if slices.ContainsFunc(s.found.Messages, func(m queues.Suspect) bool { return first == nil || s.raw[m.ID].Sequence != first.Sequence }) {
		s.doubt("JetStream names only the first message that is still open. If the service has processed a later one of these, its replay repeats it")
	}
	return nil
}
