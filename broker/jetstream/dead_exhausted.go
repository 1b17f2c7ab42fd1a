package jetstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// An exhausted message stays in its stream, and the server has no call that lists such messages. Holdfast learns of
// them in two ways:
//
//   - A stream may keep the server's advisories, which name them.
//   - They can be inferred if the stream removes acknowledged messages. One that the consumer has passed, and that is
//     still there, is then probably exhausted. These form the queue STREAM/CONSUMER.exhausted.
//
// The server's count of a consumer's redelivered messages (NumRedelivered) usually includes the exhausted ones, and
// serves as a check. NumAckPending counts the messages in flight, which the exhausted ones are not.

// The reasons for which the server gives up on a message.
const (
	reasonMaxDeliver = "max_deliver"
	reasonTerminated = "terminated"
)

// parseExhausted parses the queue name STREAM/CONSUMER.exhausted.
func parseExhausted(queue string) (source, bool) {
	name, ok := strings.CutSuffix(queue, exhaustedSuffix)
	s, err := parseSource(name)
	return s, ok && err == nil
}

// acknowledgesItself reports whether a client acknowledges the consumer's messages. It is false if there are no acks,
// and for the consumers by which a server copies one stream into another (AckFlowControlPolicy).
func acknowledgesItself(info *jetstream.ConsumerInfo) bool {
	return info.Config.AckPolicy != jetstream.AckNonePolicy && info.Config.AckPolicy != jetstream.AckFlowControlPolicy
}

// mayExhaust reports whether the consumer may have exhausted messages: it has a MaxDeliver, or once had one. The latter
// shows as more messages redelivered than in flight.
func mayExhaust(info *jetstream.ConsumerInfo) bool {
	return acknowledgesItself(info) && (info.Config.MaxDeliver > 0 || info.NumRedelivered > info.NumAckPending)
}

// exhaustedMessages is what can be known about the exhausted messages of one consumer.
type exhaustedMessages struct {
	stream jetstream.Stream
	peers  peerConsumers // the stream's other consumers

	advised          map[uint64]bool // named by a stored advisory
	advisoriesIn     string          // the stream that keeps them, if any
	advisedFromStart bool            // that stream is old enough to have seen every advisory that matters

	sequences []uint64 // inferred to be exhausted, and without an advisory
	uncounted bool     // the server has no count to check sequences against, so they are less certain

	// What is known of further exhausted messages. incomplete puts it into words.
	unnamed       int  // at least this many are exhausted, at unknown sequences
	amongInFlight int  // at least this many, which can be told from those in flight once the consumer is idle
	ambiguous     int  // this many that the consumer has passed are still stored, exhausted or acknowledged
	untracked     bool // there may be more, which the server does not even count
}

// findExhausted collects the evidence for one consumer: stored advisories, the server's counts, and the messages that
// the stream still has.
func (x *accountIndex) findExhausted(ctx context.Context, info *jetstream.ConsumerInfo) (e exhaustedMessages, err error) {
	e.stream, err = x.conn.stream(ctx, info.Stream)
	if err != nil || !mayExhaust(info) || info.Delivered.Consumer == 0 { // 0: it has never delivered a message
		return e, err
	}
	stream := e.stream.CachedInfo()
	var keeper *jetstream.StreamInfo
	e.advised, keeper, err = x.advisedSequences(ctx, info, maxDeliveriesPrefix)
	// Without the permission, go on as if no advisories were kept: this user could not list them as dead letters either.
	if err != nil && !errors.Is(err, broker.ErrPermission) {
		return e, err
	}
	if keeper != nil {
		e.advisoriesIn = keeper.Config.Name
		predatesConsumer := keeper.Created.Before(info.Created)
		predatesStoredMessages := stream.State.Msgs == 0 || keeper.Created.Before(stream.State.FirstTime)
		e.advisedFromStart = predatesConsumer || predatesStoredMessages
	}
	if !removesAcknowledged(stream, info) { // the stream's content then shows nothing
		e.countUnnamed(x.conn, info)
		return e, nil
	}
	e.peers, err = x.peersOf(ctx, stream, info) // a message may also be left because one of them needs it
	if err != nil {
		return e, err
	}
	err = e.inferExhausted(ctx, x.conn, info) // fills in e.sequences and the fields after it
	return e, err
}

// countUnnamed sets e.unnamed and e.untracked. It goes by the server's count of redelivered messages, which includes
// the exhausted ones, but also those that are in flight again.
func (e *exhaustedMessages) countUnnamed(c *conn, info *jetstream.ConsumerInfo) {
	unexplained := info.NumRedelivered - len(e.advised) - len(e.sequences)
	// While messages are in flight, an unexplained redelivery may be one of them, or an exhausted message. So the count
	// is exact only if none is in flight, or nothing is unexplained.
	// For a lower bound, take all those in flight for redelivered ones.
	exact := c.countsExhausted(info) && (info.NumAckPending == 0 || unexplained <= 0)
	e.unnamed = max(unexplained-info.NumAckPending, 0)
	e.untracked = !e.advisedFromStart && !exact
}

// countsExhausted reports whether the count of redelivered messages includes all exhausted ones. It does not before
// NATS 2.12, or with a MaxDeliver of 1, where a message is exhausted without ever being redelivered.
func (c *conn) countsExhausted(info *jetstream.ConsumerInfo) bool {
	return c.isModern() && info.Config.MaxDeliver != 1
}

// isModern reports whether the server is NATS 2.12 or later.
func (c *conn) isModern() bool { return checkVersion(c.nc.ConnectedServerVersion()) == nil }

// incomplete says which messages cannot be shown, and what to do about it. It returns "" if none seems to be missing.
func (e *exhaustedMessages) incomplete(info *jetstream.ConsumerInfo) string {
	src := sourceOf(info)
	atLeast := func(n int) string {
		return fmt.Sprintf("at least %s of %v reached MaxDeliver", textfmt.Amount(int64(n), "message"), src)
	}
	switch {
	case e.unnamed > 0:
		return atLeast(e.unnamed) + ", and JetStream does not say which. " + e.advice(src)
	case e.amongInFlight > 0:
		return atLeast(e.amongInFlight) + ", and cannot be told from those in flight. Look again when the consumer is idle"
	case e.ambiguous > 0:
		return fmt.Sprintf("stream %s still has %s that %v has passed, and JetStream does not say whether they were acknowledged or reached MaxDeliver. %s",
			src.stream, textfmt.Amount(int64(e.ambiguous), "message"), src, e.advice(src))
	case e.untracked && e.advisoriesIn != "":
		return fmt.Sprintf("JetStream does not say whether messages of %v reached MaxDeliver before stream %s was created. %s", src, e.advisoriesIn, e.advice(src))
	case e.untracked:
		return fmt.Sprintf("JetStream does not say whether messages of %v reached MaxDeliver. %s", src, e.advice(src))
	}
	return ""
}

func (e *exhaustedMessages) advice(s source) string {
	park := "If the service's log names one, run holdfast park " + textfmt.ShellOperands(s.String()) + " SEQUENCE"
	if e.advisoriesIn != "" {
		return park
	}
	return park + ". To see future ones, keep its advisories: nats stream add ADVISORIES --subjects " + textfmt.ShellWord(maxDeliveriesPrefix+">,"+terminatedPrefix+">")
}

// openExhausted opens the queue STREAM/CONSUMER.exhausted. It leaves out the messages that have an advisory: those are
// listed in the advisories' stream, and none should be in two queues.
func (x *accountIndex) openExhausted(ctx context.Context, src source) (*deadLetterQueue, error) {
	info, err := x.conn.consumerInfo(ctx, src)
	if err != nil {
		return nil, err
	}
	exhausted, err := x.findExhausted(ctx, info)
	if err != nil {
		return nil, err
	}
	queue := &deadLetterQueue{
		count: len(exhausted.sequences), incomplete: exhausted.incomplete(info),
		keeps: exhausted.stream.CachedInfo().Config.MaxAge,
	}
	if isBucket(exhausted.stream.CachedInfo().Config) { // a key-value or object store
		queue.incomplete = bucketsAreNotRead
	}
	// readAhead asks for the n messages that follow a position. Position 1 is the first entry of exhausted.sequences.
	queue.letters = readAhead(func(after uint64, n int) ([]readItem[deadLetter], error) {
		rest := exhausted.sequences[after:]
		letters, err := readEach(x.conn, rest[:min(n, len(rest))], func(sequence uint64) (item readItem[deadLetter], err error) {
			raw, err := x.conn.getMessage(ctx, src.stream, getRequest{Sequence: sequence})
			if errors.Is(err, jetstream.ErrMsgNotFound) { // it has left the stream meanwhile, as after a late acknowledgement
				return item, nil // an item without a value is skipped
			}
			if err != nil {
				return item, err
			}
			letter := newDeadLetter(src.stream, raw)
			letter.setServerRecord(src, reasonMaxDeliver, sequence, info.Config.MaxDeliver)
			if exhausted.uncounted {
				letter.setHeader(dlqformat.JetStreamInferred, "true")
			}
			letter.remove = func(ctx context.Context) error { return x.settleExhausted(ctx, exhausted.stream, info, raw) }
			return readItem[deadLetter]{value: letter, bytes: len(raw.Data)}, nil
		})
		for i := range letters {
			letters[i].position = after + uint64(i+1)
		}
		return letters, err
	})
	return queue, nil
}

// settleExhausted acknowledges an exhausted message, and deletes it if the stream should have removed it for that and
// has not. The message stays while another consumer may need it. Calls may be concurrent.
func (x *accountIndex) settleExhausted(ctx context.Context, stream jetstream.Stream, info *jetstream.ConsumerInfo, raw *jetstream.RawStreamMsg) error {
	if info.Config.AckPolicy == jetstream.AckExplicitPolicy { // under AckAll, an ack would cover earlier messages too
		if err := x.conn.acknowledge(sourceOf(info), raw.Sequence); err != nil {
			return err
		}
	}
	if !removesAcknowledged(stream.CachedInfo(), info) || x.conn.isDeleted(ctx, info.Stream, raw.Sequence) {
		return nil
	}
	peers, err := x.peersOf(ctx, stream.CachedInfo(), info)
	// Leave it if another consumer needs it, or if not all of them are known. The server removes it after their last ack.
	if err != nil || peers.partial || peers.need(raw) {
		return err
	}
	return (&sequenceRange{conn: x.conn, stream: stream, removable: true}).delete(ctx, raw.Sequence)
}

// acknowledge settles a message that was delivered to another client.
func (c *conn) acknowledge(s source, sequence uint64) error {
	result := make(chan error, 1)
	ack := &nats.Msg{Subject: ackSubject(s, int64(sequence)), Data: ackDone}
	c.requests.send(ack, c.callTimeout, func(_ *nats.Msg, err error) { result <- err })
	if err := <-result; err != nil {
		return classify("acknowledge a message of "+s.String(), err)
	}
	return nil
}

// A work queue and an interest stream remove what is acknowledged, so a message that stays behind a consumer, a
// "leftover", is usually exhausted. However, an acknowledged message stays, too:
//
//   - until every other consumer has it. That includes mirrors and sources, whose consumers even a work queue admits;
//   - after such a consumer is deleted, because a work queue then removes nothing;
//   - for a moment after the acknowledgement, and in a cluster until the removal is replicated or repeated;
//   - after a server was killed between the acknowledgement and the removal.
//
// A message that the consumer has skipped, after a reset or a change of its filter, stays as well. This section tells
// the exhausted messages from all of these.
//
// The evidence comes from the server's info on a consumer. Up to its ack floor, no message is in flight any more.
// NumAckPending counts the messages in flight. NumRedelivered counts the unacknowledged messages that were delivered
// more than once: those in flight again, and usually the exhausted ones ([conn.countsExhausted]). If a stream has
// stored the advisory about an exhausted message, the message is listed there, and not inferred here.

// A healthy server removes an acknowledged message within removalLag, and a healthy cluster within replicatedRemovalLag.
const (
	removalLag           = 250 * time.Millisecond
	replicatedRemovalLag = time.Second
)

// removesAcknowledged reports whether the stream removes a message once this consumer, and any mirror, has acknowledged
// it. In an interest stream, a message could also stay for another consumer, or from before this one's start.
func removesAcknowledged(stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) bool {
	if stream.Config.Retention == jetstream.WorkQueuePolicy {
		return true
	}
	readsAllAlone := stream.State.Consumers == 1 && info.Config.DeliverPolicy == jetstream.DeliverAllPolicy
	return stream.Config.Retention == jetstream.InterestPolicy && readsAllAlone
}

// peerConsumers are the other consumers of a stream.
type peerConsumers struct {
	listed  []*jetstream.ConsumerInfo
	partial bool // unknown ones may keep messages in the stream: this login may not list them, or the list lacks one
}

// peersOf lists the stream's consumers other than info. It may be called concurrently.
func (x *accountIndex) peersOf(ctx context.Context, stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) (peerConsumers, error) {
	if stream.State.Consumers < 2 {
		return peerConsumers{}, nil
	}
	x.resolving.Lock() // guards the index's cached lists
	defer x.resolving.Unlock()
	all, err := x.consumersOf(ctx, info.Stream)
	if err != nil && !errors.Is(err, broker.ErrPermission) {
		return peerConsumers{}, err
	}
	others := slices.DeleteFunc(slices.Clone(all), func(other *jetstream.ConsumerInfo) bool { return other.Name == info.Name })
	// isModern means NATS 2.12 or later. Before that, an incomplete list does no harm: a work queue removes a message at
	// its first acknowledgement, so no peer keeps it there.
	return peerConsumers{listed: others, partial: len(all) < stream.State.Consumers && x.conn.isModern()}, nil
}

// need reports whether a listed consumer may not have acknowledged the message yet.
func (p peerConsumers) need(raw *jetstream.RawStreamMsg) bool {
	return slices.ContainsFunc(p.listed, func(other *jetstream.ConsumerInfo) bool {
		return raw.Sequence > other.AckFloor.Stream && consumerMatches(other.Config, raw.Subject)
	})
}

// leftovers are the messages that a consumer has passed, and that are still in a stream which removes acknowledged ones.
type leftovers struct {
	unexplained   []uint64 // the sequences of those that are neither in flight, nor needed by another consumer
	amongInFlight int      // above the ack floor and without an advisory: usually in flight or exhausted
	neededByPeers int      // these would stay even if this consumer had acknowledged them
}

// closedUpTo is the sequence up to which no message is in flight.
func closedUpTo(info *jetstream.ConsumerInfo) uint64 {
	if info.NumAckPending == 0 {
		return info.Delivered.Stream
	}
	return info.AckFloor.Stream
}

// readLeftovers reads the messages that the consumer has passed and the stream still has, and sorts them into kinds. It
// does not change e.
func (e *exhaustedMessages) readLeftovers(ctx context.Context, c *conn, info *jetstream.ConsumerInfo) (found leftovers, err error) {
	for _, filter := range filtersOf(info.Config) {
		passed := &sequenceRange{conn: c, stream: e.stream, filter: filter, to: info.Delivered.Stream}
		for raw, err := range passed.all(ctx) {
			switch {
			case err != nil:
				return found, err
			case e.peers.need(raw):
				found.neededByPeers++
			case raw.Sequence <= closedUpTo(info):
				found.unexplained = append(found.unexplained, raw.Sequence)
			case !e.advised[raw.Sequence]: // no stored advisory names it
				found.amongInFlight++
			}
		}
	}
	return found, nil
}

// inferExhausted records in e which leftovers are exhausted. An unexplained one counts as exhausted if it is still
// there after the time that a removal takes. If more remain than the server counts, or unknown consumers may need them,
// some may be acknowledged. It then names none, and records only numbers, for a warning that the list is incomplete.
func (e *exhaustedMessages) inferExhausted(ctx context.Context, c *conn, info *jetstream.ConsumerInfo) error {
	found, err := e.readLeftovers(ctx, c, info)
	if err != nil {
		return err
	}
	counted := c.countsExhausted(info) // whether info.NumRedelivered includes every exhausted message
	// If it is exact, it counts nothing else: no message in flight, and none that a peer keeps in the stream.
	exact := counted && info.NumAckPending == 0 && found.neededByPeers == 0
	// An exact count that equals the number of unexplained leftovers proves that all of them are exhausted. This is a
	// function because outlastRemoval may shorten the list.
	proven := func() bool { return exact && len(found.unexplained) == info.NumRedelivered }
	if !proven() {
		found.unexplained, err = c.outlastRemoval(ctx, e.stream, info, found.unexplained)
		if err != nil {
			return err
		}
	}
	tooMany := counted && len(found.unexplained) > info.NumRedelivered
	unknownPeerMayNeed := e.peers.partial && len(found.unexplained) > 0 && !proven()
	if tooMany || unknownPeerMayNeed {
		e.countUnnamed(c, info) // notes in e how many the server's count suggests
		// If advisories have been stored from the start, they are trusted to name every exhausted message.
		if !e.advisedFromStart {
			e.ambiguous = len(found.unexplained)
		}
		return nil
	}
	// These are the exhausted messages, without those that are listed with their advisories.
	e.sequences = slices.DeleteFunc(found.unexplained, func(sequence uint64) bool { return e.advised[sequence] })
	e.uncounted = !counted
	if found.neededByPeers > 0 { // some of those may be exhausted too
		e.countUnnamed(c, info)
	}
	// Of the leftovers above the ack floor, NumAckPending are in flight. The rest count as exhausted, but not more than
	// the server's count leaves after those that were named.
	e.amongInFlight = max(found.amongInFlight-info.NumAckPending, 0)
	if counted {
		e.amongInFlight = min(e.amongInFlight, info.NumRedelivered-len(e.sequences))
	}
	return nil
}

// outlastedRemoval records that the messages of a consumer up to a sequence have had time to be removed.
type outlastedRemoval struct {
	consumerCreated time.Time
	sequence        uint64
}

// outlastRemoval returns those of the sequences that are still stored once a removal would have happened. It waits only
// once for the same messages, because one process may list them many times.
func (c *conn) outlastRemoval(ctx context.Context, stream jetstream.Stream, info *jetstream.ConsumerInfo, sequences []uint64) ([]uint64, error) {
	if len(sequences) == 0 {
		return nil, nil
	}
	last := slices.Max(sequences)
	// An earlier call has waited for these messages if it got as far, and the consumer was not created again since.
	known, _ := c.outlasted.Load(sourceOf(info))
	if before, ok := known.(outlastedRemoval); ok && before.consumerCreated.Equal(info.Created) && last <= before.sequence {
		return sequences, nil
	}
	lag := removalLag
	if stream.CachedInfo().Config.Replicas > 1 {
		lag = replicatedRemovalLag
	}
	if !wait.Sleep(ctx, lag) {
		return nil, ctx.Err()
	}
	again := &exhaustedMessages{stream: stream} // without peers, so that every leftover up to closedUpTo is listed
	remaining, err := again.readLeftovers(ctx, c, info)
	if err != nil {
		return nil, err
	}
	c.outlasted.Store(sourceOf(info), outlastedRemoval{info.Created, last})
	slices.Sort(remaining.unexplained)
	return slices.DeleteFunc(sequences, func(sequence uint64) bool {
		_, stored := slices.BinarySearch(remaining.unexplained, sequence)
		return !stored
	}), nil
}
