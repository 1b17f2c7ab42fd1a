package dlqformat

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// What the formats on Kafka share: the position of the record that failed, and the origin ([Claim]) that follows from
// it. Holdfast calls a topic as one consumer group reads it a queue, and names it TOPIC/GROUP.

// Headers of Holdfast's Kafka driver, which imports this package.
const (
	// kafkaPositionHeader says where a record was first read: TOPIC/PARTITION/OFFSET@TIMESTAMP. The driver adds it to
	// each record.
	kafkaPositionHeader = "x-holdfast-record-position"

	// KafkaTombstoneHeader flags a record whose value is null. The driver exports it as kafka.HeaderTombstone.
	KafkaTombstoneHeader = "x-holdfast-record-tombstone"

	// KafkaHomeHeader tells the driver the partition in which a record failed, as TOPIC/PARTITION. A copy needs it when
	// its other headers no longer show that partition.
	KafkaHomeHeader = "x-holdfast-record-home"
)

// KafkaSource is the position of the record that failed, according to its dead letter.
type KafkaSource struct {
	Topic, Group      string // Group is empty if the library does not record it
	Partition, Offset int64  // -1 if unreadable
}

// KafkaSourceOf returns the source that the headers name, in the first format that has one, or the zero KafkaSource.
func KafkaSourceOf(headers map[string]any, c Custom) KafkaSource {
	for _, read := range []func(table) KafkaSource{
		springKafkaSource, connectSource, streamsSource, cloudStreamSource, quarkusSource, karafkaSource, c.kafkaSource,
	} {
		if s := read(headers); s.Topic != "" {
			return s
		}
	}
	return KafkaSource{}
}

// KafkaSource is like [KafkaSourceOf], but also finds the source in the body of a user's own JSON wrapper.
func (l DeadLetter) KafkaSource() KafkaSource {
	s := KafkaSourceOf(l.Headers, l.Custom)
	if s.Topic == "" && IsKafkaRecord(l.Headers) && isWrapper(l) {
		return readWrapper(l).kafkaSource()
	}
	return s
}

// kafkaSource reads the source from the user's own headers: one that is named in the settings, or a usual one.
func (c Custom) kafkaSource(h table) KafkaSource {
	names := slices.Concat(c.Origin, usualTopics)
	if i := slices.IndexFunc(names, h.has); i >= 0 && IsKafkaRecord(h) {
		return sourceFromTopicHeader(h, names[i])
	}
	return KafkaSource{}
}

// sourceFromTopicHeader reads the topic from topicHeader, and the partition and the offset from headers that are named
// alike: x-original-partition and x-original-offset for x-original-topic.
func sourceFromTopicHeader(h table, topicHeader string) KafkaSource {
	s := KafkaSource{Topic: h.last(topicHeader), Partition: -1, Offset: -1}
	if prefix, ok := strings.CutSuffix(topicHeader, "topic"); ok {
		s.Partition = kafkaNumber(h.last(prefix + "partition"))
		s.Offset = kafkaNumber(h.last(prefix + "offset"))
	}
	return s
}

// kafkaNumber reads a partition or an offset in digits or in binary, or returns -1.
func kafkaNumber(text string) int64 {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	if strings.HasPrefix(text, "\x00") { // the high byte of a binary number
		return bigEndian(text)
	}
	return -1
}

// IsKafkaRecord reports whether these are the headers of a message that was read from Kafka.
func IsKafkaRecord(headers map[string]any) bool {
	return table(headers).has(kafkaPositionHeader)
}

// KafkaPosition returns where Holdfast first read a record. For a dead letter, that is in the dead-letter topic. The
// result has no topic if the header is missing or unreadable.
func KafkaPosition(headers map[string]any) (at KafkaSource) {
	text, _ := headers[kafkaPositionHeader].(string)
	topic, rest, _ := strings.Cut(text, "/")
	if _, err := fmt.Sscanf(rest, "%d/%d@", &at.Partition, &at.Offset); err == nil {
		at.Topic = topic
	}
	return at
}

// Home returns TOPIC/PARTITION, the value of [KafkaHomeHeader], or "" if the partition is not known.
func (s KafkaSource) Home() string {
	if s.Topic == "" || s.Partition < 0 {
		return ""
	}
	return s.Topic + "/" + strconv.FormatInt(s.Partition, 10)
}

// OnKafka fills in the route of c if l is a Kafka record: the topic takes the place of the exchange, and the record's
// key that of the routing key. That is the key of l, unless the format has saved the original key elsewhere.
func (c Claim) OnKafka(l DeadLetter) Claim {
	if c != (Claim{}) && IsKafkaRecord(l.Headers) {
		c.topic, _, _ = strings.Cut(c.Queue, "/")
		c.Exchange = cmp.Or(c.topic, c.Exchange)
		c.Key = cmp.Or(KafkaKeyText(c.recordKey), l.Key)
	}
	return c
}

// id names a record as Spring's logs do, such as orders-0@42. It returns "" if a part is unknown.
func (s KafkaSource) id() string {
	if s.Topic == "" || s.Partition < 0 || s.Offset < 0 {
		return ""
	}
	return s.Topic + "-" + strconv.FormatInt(s.Partition, 10) + "@" + strconv.FormatInt(s.Offset, 10)
}

// kafkaClaim returns a library's claimFromLetter function. source reads the failed record's position from that
// library's headers.
func kafkaClaim(source func(table) KafkaSource) func(DeadLetter) Claim {
	return func(l DeadLetter) Claim { return source(l.Headers).claim(l) }
}

// withoutGroupIfTopicIsConfigured drops the group if the topic is in a header that the user has named with
// --origin-header. Before Holdfast knew Karafka and Spring Cloud Stream, that flag was the way to replay their dead
// letters. Such scripts name the queue as TOPIC, and must keep working.
func (s KafkaSource) withoutGroupIfTopicIsConfigured(l DeadLetter) KafkaSource {
	if table(l.Headers).firstNonEmpty(l.Custom.Origin) == s.Topic {
		s.Group = ""
	}
	return s
}

// claim returns the claim that l failed in the queue TOPIC/GROUP, or in the whole topic if the group is not known.
func (s KafkaSource) claim(l DeadLetter) Claim {
	if s.Topic == "" || strings.Contains(s.Topic, "/") { // invalid in a topic, and it would pass for TOPIC/GROUP
		return Claim{}
	}
	c := Claim{Queue: s.Topic, Exchange: s.Topic, Key: l.Key, Moved: true, topic: s.Topic}
	// Package triage ignores a claim that names the dead-letter topic itself. An added group would hide that case.
	if s.Group != "" && s.Topic != l.Queue {
		c.Queue += "/" + s.Group
	}
	return c
}

// sourceFromPrefix reads the headers PREFIXtopic, PREFIXpartition and PREFIXoffset. Without the first, it returns the
// zero KafkaSource.
func sourceFromPrefix(h table, prefix string) KafkaSource {
	if !h.has(prefix + "topic") {
		return KafkaSource{}
	}
	return sourceFromTopicHeader(h, prefix+"topic")
}
