package jetstream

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

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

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
