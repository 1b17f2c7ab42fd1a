package jetstream

// This section finds the messages on which a consumer is stuck: those that are stranded after MaxDeliver deliveries,
// those that fill MaxAckPending, and those that are redelivered for ever.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// findStranded names the messages that were delivered MaxDeliver times.
func (v *survey) findStranded(ctx context.Context, report *broker.SourceSurvey, info *jetstream.ConsumerInfo) {
	const what = "which messages will never be delivered again: "
	if !mayExhaust(info) {
		return
	}
	exhausted, err := v.account.findExhausted(ctx, info)
	if err != nil {
		report.Unknown = append(report.Unknown, what+err.Error())
		return
	}
	sequences := slices.AppendSeq(exhausted.sequences, maps.Keys(exhausted.advised))
	slices.Sort(sequences)
	if why := exhausted.incomplete(info); why != "" {
		report.Unknown = append(report.Unknown, what+why)
		// Even so, one stranded message can be named. With nothing in flight, the ack floor stops just before it, until
		// the next ack.
		if len(sequences) == 0 && info.NumAckPending == 0 {
			if first, _ := v.conn.firstUnacked(ctx, exhausted.stream, info); first != nil {
				sequences = append(sequences, first.Sequence)
				exhausted.unnamed = max(exhausted.unnamed-1, 0)
			}
		}
	}
	for _, sequence := range sequences {
		report.Stranded = append(report.Stranded, strconv.FormatUint(sequence, 10))
	}
	report.MoreStranded = max(exhausted.unnamed, exhausted.amongInFlight)
}

// firstUnacked returns the first delivered message above the ack floor, or nil.
func (c *conn) firstUnacked(ctx context.Context, stream jetstream.Stream, info *jetstream.ConsumerInfo) (*jetstream.RawStreamMsg, error) {
	if info.AckFloor.Stream == 0 && info.Config.DeliverPolicy != jetstream.DeliverAllPolicy { // the consumer may have started later, so the floor shows nothing
		return nil, nil
	}
	return c.aboveAckFloor(stream, info).next(ctx, 0)
}

// aboveAckFloor returns the range of the consumer's delivered messages above its ack floor.
func (c *conn) aboveAckFloor(stream jetstream.Stream, info *jetstream.ConsumerInfo) *sequenceRange {
	return &sequenceRange{
		conn: c, stream: stream, filter: info.Config.FilterSubject, extraFilters: info.Config.FilterSubjects,
		from: info.AckFloor.Stream + 1, to: info.Delivered.Stream,
	}
}

// blockedByUnacked reports whether unacknowledged messages fill MaxAckPending and keep the others waiting. Deliveries
// prove no progress, because the server repeats them after each ack wait. waited is the age of the next message.
func blockedByUnacked(info *jetstream.ConsumerInfo, waited time.Duration) bool {
	cfg := info.Config
	if cfg.MaxAckPending <= 0 || info.NumAckPending < cfg.MaxAckPending || info.NumPending == 0 {
		return false
	}
	if isIdle(info.Delivered.Last, info.TimeStamp) && isIdle(info.AckFloor.Last, info.TimeStamp) {
		return true
	}
	lastAck := info.Created
	if info.AckFloor.Last != nil {
		lastAck = *info.AckFloor.Last
	}
	blockedFor := min(waited, info.TimeStamp.Sub(lastAck))
	tolerated := min(idleThreshold, 2*cfg.AckWait) // the time for a delivery and one redelivery, up to a minute
	return info.NumRedelivered > 0 && blockedFor >= tolerated
}

// loopDeliveries is how many redeliveries for each message show a loop rather than a few retries.
const loopDeliveries = 10

// redeliveries returns a lower bound on the redeliveries above the ack floor: the deliveries there, less the stream
// sequences there.
func redeliveries(info *jetstream.ConsumerInfo) int64 {
	return int64(info.Delivered.Consumer-info.AckFloor.Consumer) - int64(info.Delivered.Stream-info.AckFloor.Stream)
}

// findRedeliveryLoop finds messages that fail for ever while others pass, as the server's defaults allow.
func (v *survey) findRedeliveryLoop(ctx context.Context, report *broker.SourceSurvey, stream jetstream.Stream, info *jetstream.ConsumerInfo) {
	repeats := redeliveries(info)
	looping := int64(min(info.NumRedelivered, info.NumAckPending)) // at most this many are both redelivered and unacknowledged
	isLoop := looping != 0 && repeats >= loopDeliveries*looping
	if report.Stopped != "" || report.NativeLimit > 0 || !isLoop { // NativeLimit is MaxDeliver, which ends a loop
		return
	}
	first, err := v.conn.firstUnacked(ctx, stream, info)
	switch {
	case err != nil:
		report.Unknown = append(report.Unknown, "which message is delivered again and again: "+err.Error())
	// A message that is younger than two ack waits is not reported yet.
	case first != nil && info.TimeStamp.Sub(first.Time) >= 2*info.Config.AckWait:
		report.Looping = fmt.Sprintf("%s unacknowledged after at least %d redeliveries in all; the first has sequence %d, and is %s old. The ack wait is %v",
			textfmt.Amount(looping, "message"), repeats, first.Sequence, textfmt.Age(info.TimeStamp.Sub(first.Time)), info.Config.AckWait)
	}
}
