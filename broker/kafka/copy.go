package kafka

import (
	"cmp"
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// To retry, hold or park a record, a consumer writes a copy of it to the queue's retry, hold or parked topic, and only
// then commits past the original. A [broker.Settlement] says which of them to do (Fate), and has the failure headers
// for the copy (Capture).

// shortErrorLength is the length to which a copy's error texts are cut if its topic has no room for more.
const shortErrorLength = 200

// storeCopy publishes the copy that a settlement asks for, and calls done with the outcome. done must not block.
func (d *delivery) storeCopy(set broker.Settlement, done func(error)) {
	if set.Capture != nil {
		// A driver must not keep the caller's Capture, and storeLargeCopy may change it.
		set.Capture = new(*set.Capture)
		if errors.Is(d.mustPark, errParkedByHand) && set.Fate == broker.FatePark {
			set.Capture = d.failure.parkedByHand(set.Capture.Reason)
		}
	}
	d.session.copies.add(d.buildCopy(set), d.session.copyBatchSize(), func(err error) {
		if isTooLarge(err) {
			go func() { done(d.storeLargeCopy(set)) }()
			return
		}
		done(err)
	})
}

// buildCopy returns the record to publish. A copy that only goes back to its queue is for the retry partition that has
// no delay. The partitions after that one are for the delays of the backoff schedule (Rungs), in order.
func (d *delivery) buildCopy(set broker.Settlement) *kgo.Record {
	s := d.session
	kind, partition := retryTopic, replayPartition
	switch set.Fate {
	case broker.FatePark:
		kind = parkedTopic
	case broker.FateHold:
		kind = holdTopic
	case broker.FateDelay:
		partition = 1 + slices.Index(s.sub.Rungs, set.Delay) // after replayPartition
	}
	r := readRecord(d.raw, d.partition.kind).withStamp(d.failure).withCapture(set.Capture)
	r.isUnordered = kind == parkedTopic && s.broker.conf.Unordered
	// A queue of several topics must know to which of them a copy belongs. Add that as r.home, unless r.home or
	// r.position (where it was first read) names the topic already.
	if d.topic != parsePartition(cmp.Or(r.home, r.position)).topic && s.topology.isMultiTopic() {
		r.home = partitionID{d.topic, partitionByKey}.String()
	}
	return r.wrapped(s.topology.own[kind].name, int32(partition), s.copyDelay(set))
}

// copyDelay returns how long a record waits after a settlement.
func (s *session) copyDelay(set broker.Settlement) time.Duration {
	switch set.Fate {
	case broker.FateHold:
		return s.sub.Hold
	case broker.FateDelay:
		return set.Delay
	}
	return 0
}

// storeLargeCopy publishes a copy again that its topic has refused for its size. The source topic's limit may have been
// raised, or its producer may compress better. So storeLargeCopy raises the limit of the copy's topic if it may, and
// otherwise shortens the error texts.
func (d *delivery) storeLargeCopy(set broker.Settlement) error {
	b, out := d.session.broker, d.buildCopy(set)
	needed := recordSize(out) + copyHeadroom
	raised := b.cluster.raiseMaxBytes(b.ctx, out.Topic, needed) == nil
	if c := set.Capture; !raised && c != nil {
		c.Error = fingerprint.Shorten(c.Error, shortErrorLength)
		c.FirstError = fingerprint.Shorten(c.FirstError, shortErrorLength)
		c.Cause = ""
		out = d.buildCopy(set)
	}
	err := b.producer.sendAndWait(b.ctx, out)
	switch {
	case raised, !isTooLarge(err):
		return err // if a new limit does not apply yet, the caller tries again
	case set.Fate != broker.FatePark:
		return unsupported("a copy that is larger than max.message.bytes of topic %s", out.Topic)
	}
	return &setupError{err, []string{maxBytesCommand(out.Topic, needed)}}
}

// The copies wait in a [batcher], because one produce request costs the broker as much as the one offset commit that a
// whole prefetch of successful records needs.

// A record keeps its slot of the prefetch until its copy is stored. Records whose copies wait for a batch take up at
// most one in this many slots.
const slotsPerWaitingCopy = 16

// copyBatchSize returns how many copies to collect for one request. That is 1 unless the handlers have plenty of other
// records to go on with (backlogged). If the consumer orders records by a key of its own (CallerOrders), the session
// cannot tell, since those records may be waiting behind the failed one.
func (s *session) copyBatchSize() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.backlogged || s.sub.CallerOrders && s.namedKey == "" {
		return 1
	}
	return max(s.prefetch/slotsPerWaitingCopy, 1)
}

// This section turns a record into a copy and back, so that a handler always sees what the producer wrote.

// Headers that the driver adds to a [broker.Message].
const (
	// HeaderPosition says where a record was first read: TOPIC/PARTITION/OFFSET@TIMESTAMP. It is also the ID of a message
	// without the header message-id. The timestamp keeps it unique when a topic is made again.
	HeaderPosition = envelopePrefix + "position"

	// HeaderTombstone is "true" if a record's value is null. Set it on a message without a body to publish such a record.
	HeaderTombstone = envelopePrefix + "tombstone"
)

// A copy has a key and a timestamp of its own, or compaction and retention would delete it. These headers, its envelope,
// keep those of the original.
const (
	envelopePrefix  = broker.HeaderPrefix + "record-"
	headerKey       = envelopePrefix + "key"
	headerTimestamp = envelopePrefix + "timestamp"
	headerDelay     = envelopePrefix + "delay-ms" // counted from the copy's own timestamp
	headerUnordered = envelopePrefix + "unordered"
)

// record is a Kafka record as its producer wrote it, whichever topic holds it now. Its methods never write to the slices
// that it shares with others.
type record struct {
	key, value []byte             // nil is null
	headers    []kgo.RecordHeader // in order, with the failure headers and without the envelope
	timestamp  time.Time          // zero if there is none
	position   string             // see HeaderPosition; empty if it was never in a topic

	// A copy is handled by the group member that has its source partition, like the other records of its key. That is
	// usually the partition in position. Otherwise home names it, as TOPIC/PARTITION: for example, if the record was
	// first read from a dead-letter topic, or is published for one topic of a group that reads several.
	home string

	// isUnordered says that a consumer with ordered=false has parked it, so that a replay need not mind its key's order.
	isUnordered bool
}

// readRecord reads a record from a topic of this kind. Only the driver's own topics have envelopes that can be trusted.
func readRecord(raw *kgo.Record, kind topicKind) record {
	r := record{key: originalKey(raw, kind), value: raw.Value, headers: raw.Headers}
	position, hasEnvelope := lastHeader(raw.Headers, HeaderPosition)
	if isCopy := hasEnvelope && kind != appTopic; isCopy {
		r.position = string(position)
		home, _ := lastHeader(raw.Headers, headerHome)
		r.home = string(home)
		_, r.isUnordered = lastHeader(raw.Headers, headerUnordered)
		if _, null := lastHeader(raw.Headers, HeaderTombstone); null && len(r.value) == 0 { // a copy has an empty value in place of null
			r.value = nil
		}
	} else if isUsableRecordTime(raw.Timestamp) {
		r.timestamp = raw.Timestamp.UTC() // it is no copy, so this is the original timestamp
	}
	if r.position == "" {
		r.position = positionOf(raw)
	}
	// This header is believed in any topic, because a producer may choose its timestamp anyway.
	if text, ok := lastHeader(raw.Headers, headerTimestamp); ok {
		// The driver writes it in UTC, and this layout accepts nothing else. A time zone's offset could take the time
		// outside the years that RFC 3339 can hold, so that it could not be written again.
		const rfc3339InUTC = "2006-01-02T15:04:05.999999999Z"
		if at, err := time.Parse(rfc3339InUTC, string(text)); err == nil {
			r.timestamp = at
		}
	}
	return r.without(isEnvelopeHeader)
}

// isUsableRecordTime reports whether a record has a timestamp that headerTimestamp can hold. Kafka writes -1 for none,
// and 0 is taken for none too. RFC 3339 has no years after 9999.
func isUsableRecordTime(t time.Time) bool { return t.UnixMilli() > 0 && t.UTC().Year() <= 9999 }

// originalKey returns the key that the producer gave a record. A copy has it in its envelope, unless it was null.
func originalKey(raw *kgo.Record, kind topicKind) []byte {
	if kind != appTopic {
		if _, wrapped := lastHeader(raw.Headers, HeaderPosition); wrapped {
			key, _ := lastHeader(raw.Headers, headerKey)
			return key
		}
	}
	return raw.Key
}

// positionOf returns the value of [HeaderPosition] for raw, such as "orders/3/1207@1700000000000". A missing timestamp
// is 0.
func positionOf(raw *kgo.Record) string {
	text := append(make([]byte, 0, 128), raw.Topic...)
	text = strconv.AppendInt(append(text, '/'), int64(raw.Partition), 10)
	text = strconv.AppendInt(append(text, '/'), raw.Offset, 10)
	return string(strconv.AppendInt(append(text, '@'), max(raw.Timestamp.UnixMilli(), 0), 10))
}

// parsePosition reads a value of [HeaderPosition].
func parsePosition(position string) (recordPosition, bool) {
	withoutTime, _, _ := strings.Cut(position, "@")
	offset, err := strconv.ParseInt(withoutTime[strings.LastIndex(withoutTime, "/")+1:], 10, 64)
	at := recordPosition{parsePartition(position), offset}
	return at, err == nil && at.index >= 0
}

func isEnvelopeHeader(name string) bool { return strings.HasPrefix(name, envelopePrefix) }

func lastHeader(headers []kgo.RecordHeader, name string) (value []byte, ok bool) {
	for _, h := range slices.Backward(headers) {
		if h.Key == name {
			return h.Value, true
		}
	}
	return nil, false
}

// without returns r without the headers that drop selects.
func (r record) without(drop func(name string) bool) record {
	dropped := func(h kgo.RecordHeader) bool { return drop(h.Key) }
	if slices.ContainsFunc(r.headers, dropped) {
		r.headers = slices.DeleteFunc(slices.Clone(r.headers), dropped)
	}
	return r
}

// with returns r with a header, in place of any with that name.
func (r record) with(name string, value any) record {
	r = r.without(func(other string) bool { return other == name })
	r.headers = appendHeader(slices.Clip(r.headers), name, value) // Clip makes the append copy the shared slice
	return r
}

// withCapture returns r with the failure headers c, in place of any that it has. c may be nil.
func (r record) withCapture(c *broker.Capture) record {
	r = r.without(broker.CaptureField)
	if c != nil {
		r.headers = slices.Grow(slices.Clip(r.headers), 16) // room for the usual failure headers
		c.EachText(func(name, value string) {
			r.headers = append(r.headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		})
	}
	return r
}

// wrapped returns a copy for one of the driver's own topics, with the envelope. Compaction keeps only the last record
// of a key, and none if its value is null. So the copy's key is unique, and its value is never null. Its delay, the
// wait before it is handled, is rounded up to a millisecond.
func (r record) wrapped(topic string, partition int32, delay time.Duration) *kgo.Record {
	out := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(rand.Text()), Value: r.value}
	out.Headers = appendHeader(r.headersWithTimestamp(), HeaderPosition, r.position)
	if r.home != "" {
		out.Headers = appendHeader(out.Headers, headerHome, r.home)
	}
	if r.isUnordered {
		out.Headers = appendHeader(out.Headers, headerUnordered, "true")
	}
	if r.key != nil {
		out.Headers = appendHeader(out.Headers, headerKey, r.key)
	}
	if r.value == nil {
		out.Value = []byte{}
		out.Headers = appendHeader(out.Headers, HeaderTombstone, "true")
	}
	if delay > 0 {
		out.Headers = appendHeader(out.Headers, headerDelay, (delay + time.Millisecond - 1).Milliseconds())
	}
	return out
}

// plain returns r for an application's topic, in the partition of its key. A record without an id gets the position
// where it was first read as its id, which is the id that handlers have seen.
func (r record) plain(topic string) *kgo.Record {
	if _, ok := lastHeader(r.headers, headerID); !ok && r.position != "" {
		r = r.with(headerID, r.position)
	}
	return &kgo.Record{Topic: topic, Partition: partitionByKey, Key: r.key, Value: r.value, Headers: r.headersWithTimestamp()}
}

// headersWithTimestamp returns r's headers with the original timestamp, if there is one. The caller may append to them.
func (r record) headersWithTimestamp() []kgo.RecordHeader {
	if r.timestamp.IsZero() {
		return slices.Clip(r.headers)
	}
	return appendHeader(slices.Clip(r.headers), headerTimestamp, r.timestamp.UTC())
}

// tombstoneFor returns the tombstone that removes a copy from a hold topic or a parked topic.
func tombstoneFor(raw *kgo.Record) *kgo.Record {
	return &kgo.Record{Topic: raw.Topic, Partition: raw.Partition, Key: raw.Key}
}

// cloneRecord is for a record that is kept for long. A fetched one shares its memory with its whole batch.
func cloneRecord(r *kgo.Record) *kgo.Record {
	own := *r
	own.Key, own.Value, own.Headers = slices.Clone(r.Key), slices.Clone(r.Value), cloneHeaders(r.Headers)
	return &own
}

func cloneHeaders(headers []kgo.RecordHeader) []kgo.RecordHeader {
	own := slices.Clone(headers)
	for i, h := range own {
		own[i] = kgo.RecordHeader{Key: strings.Clone(h.Key), Value: slices.Clone(h.Value)}
	}
	return own
}

// recordSize is about how many bytes a record takes in a batch, before compression. It allows 32 bytes for the framing
// of the record, and 8 for that of each header.
func recordSize(raw *kgo.Record) int {
	size := 32 + len(raw.Key) + len(raw.Value)
	for _, h := range raw.Headers {
		size += 8 + len(h.Key) + len(h.Value)
	}
	return size
}
