package jetstream

// A delivery is a message that a session has pulled. To settle a delivery is to finish with it, which usually ends in
// an acknowledgement (ack).

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// deliveryState tracks the settlement of a delivery. The session's lock guards it.
type deliveryState uint8

const (
	stateOpen     deliveryState = iota // waiting or being handled
	stateSettling                      // its settlement is in flight
	stateAckSent                       // the ack was sent; the response is pending
	stateSettled                       // settled, or given back to the server
)

// feed says which of a session's two consumers a delivery came from.
type feed uint8

const (
	feedSource feed = iota // the application's own consumer
	feedBack               // Holdfast's consumer, for copies that return: retries and replays
	feedCount
)

// delivery implements [broker.Delivery].
type delivery struct {
	session  *session
	raw      *nats.Msg
	message  broker.Message
	facts    broker.Facts // what the driver knows besides the message, such as its failure headers
	feed     feed
	seq      uint64 // the message's sequence in its stream
	storedAt int64  // when the stream got it, in Unix ns

	// The session's lock guards these.
	state      deliveryState
	generation int          // numbers the session's calls of Consume, each of which counts its own open deliveries
	renewedAt  clockReading // when the server last began to wait for its ack; the session keeps restarting that wait

	newer, older *delivery // links in the session's list of unsettled deliveries ([unsettledList])
	listed       bool      // it is in that list
}

// Message implements [broker.Delivery].
func (d *delivery) Message() *broker.Message { return &d.message }

// Facts implements [broker.Delivery].
func (d *delivery) Facts() broker.Facts { return d.facts }

// newDelivery reads a message that a pull brought. It fails if the reply subject is no ack subject, since no consumer
// has then sent the message, or if the parts of a split copy cannot be fetched.
func newDelivery(s *session, raw *nats.Msg, from feed) (*delivery, error) {
	d, delivered, err := decodeDelivery(s, raw, from)
	if err != nil {
		return nil, err
	}
	d.message.Attempt, d.facts.Crashes = countAttempts(delivered, d.facts.Capture)
	// A message that has reached its consumer's MaxDeliver is rescued as a copy, whose delivery count begins at 1 again.
	deliveredBeforeCopy := from == feedBack && d.raw.Header[headerRedelivered] != nil
	d.message.Redelivered = delivered > 1 || deliveredBeforeCopy
	d.facts.Redelivered = d.message.Redelivered
	return d, nil
}

// decodeDelivery builds a delivery without the fields that depend on the delivery count.
func decodeDelivery(s *session, raw *nats.Msg, from feed) (d *delivery, delivered uint64, err error) {
	delivered, seq, stored, ok := parseAckSubject(raw.Reply)
	if !ok {
		return nil, 0, fmt.Errorf("jetstream: %.200q is not an ack subject", raw.Reply)
	}
	d = &delivery{session: s, raw: raw, feed: from, seq: seq, storedAt: stored, renewedAt: now()}
	if from == feedBack && raw.Header[headerParts] != nil { // a large copy that was split; see copy_parts.go
		if err := d.joinParts(); err != nil {
			return nil, 0, err
		}
		raw = d.raw // joinParts has replaced it with the whole message
	}
	// The client drops headers that it cannot parse, but still counts their bytes.
	if raw.Header == nil && raw.Size() > len(raw.Subject)+len(raw.Reply)+len(raw.Data) {
		d.facts.Unreadable = nats.ErrBadHeaderMsg
	}
	d.message = decodeMessage(raw.Header, raw.Data)
	// The origin is where the message was first published: Exchange is the stream, and Key the subject. A returned copy
	// has that in its failure headers, or without those in headerStream and headerKey.
	d.message.Origin = broker.Origin{Exchange: s.source.stream, Key: raw.Subject, Queue: s.sub.Queue}
	if from == feedBack {
		d.message.Origin.Exchange = firstValue(raw.Header, headerStream)
		d.message.Origin.Key = firstValue(raw.Header, headerKey)
	}
	failureHeaders, err := trustedCapture(raw.Header, s.sub.Queue, from, d.message.Origin)
	if failureHeaders != nil {
		d.message.Origin = failureHeaders.Origin
		d.message.Lap = failureHeaders.Lap // how often it was held: put off for a long wait, and brought back
	}
	d.facts.Capture = failureHeaders
	d.facts.CaptureErr = err
	return d, delivered, nil
}

// parseAckSubject parses a delivery's metadata from its ack subject:
//
//	$JS.ACK.stream.consumer.deliveries.sequence.consumerSequence.time.pending
//
// or, from some servers, the same with a domain and an account before the stream
// and a token at the end.
func parseAckSubject(subject string) (delivered, seq uint64, stored int64, ok bool) {
	rest, ok := strings.CutPrefix(subject, "$JS.ACK.")
	const dotsInShortForm = 6
	nameTokens := 2 // stream and consumer
	if strings.Count(rest, ".") > dotsInShortForm {
		nameTokens = 4 // domain and account, too
	}
	for range nameTokens {
		_, rest, _ = strings.Cut(rest, ".")
	}
	var numbers [4]uint64 // deliveries, sequence, consumerSequence, time
	for i := range numbers {
		var token string
		token, rest, _ = strings.Cut(rest, ".")
		n, err := strconv.ParseUint(token, 10, 63) // 63 bits, so that the time fits an int64
		if err != nil {
			return 0, 0, 0, false
		}
		numbers[i] = n
	}
	return numbers[0], numbers[1], int64(numbers[3]), ok
}

// trustedCapture reads a message's failure headers, or returns nil if it has none. Any producer can forge them, so they
// are fully trusted only if the message came through Holdfast's own stream (feedBack). Otherwise only the history for
// people remains, such as the errors, without the counts that decide about retries, and with origin as the origin.
func trustedCapture(h nats.Header, queue string, from feed, origin broker.Origin) (*broker.Capture, error) {
	failureHeaders, err := readCapture(h, queue)
	if from != feedBack {
		failureHeaders = failureHeaders.History(origin)
	}
	return failureHeaders, err
}

// countAttempts returns the attempt, which the failure headers record, and the number of crashes. A handler that fails
// gets its message copied, so a redelivery suggests that a process has died with it, and adds one to the crashes.
//
// JetStream's delivery count cannot serve as the attempt: it includes deliveries that were prefetched and never
// handled, may fall after the server was killed, and begins at 1 again for each copy.
func countAttempts(delivered uint64, failureHeaders *broker.Capture) (attempt, crashes int) {
	const redeliveryIsAttempt = false
	return broker.Count(failureHeaders, broker.Deliveries(int64(min(delivered, math.MaxInt64))), redeliveryIsAttempt)
}

// id is a stable name for the delivered message. Its copies carry it, so the server stores a repeated copy once. The
// sequence alone is not enough. It restarts in a recreated stream, hence the time at which the message was stored. And
// a recreated consumer redelivers settled messages, hence the time at which the source was created.
func (d *delivery) id() string {
	var room [96]byte                    // on the stack, so that only the result is allocated
	id := append(room[:0], "sb"[d.feed]) // s for feedSource, b for feedBack
	id = append(strconv.AppendUint(id, d.seq, 10), '-')
	id = append(strconv.AppendInt(id, d.storedAt, 36), '-') // base 36 is short
	return string(append(id, d.session.source.created...))
}
