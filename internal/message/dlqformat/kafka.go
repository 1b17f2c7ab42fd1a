package dlqformat

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Headers of the Kafka driver.
const (
	kafkaPositionHeader = "x-holdfast-record-position"

	// KafkaTombstoneHeader is kafka.HeaderTombstone.
	KafkaTombstoneHeader = "x-holdfast-record-tombstone"

	// KafkaHomeHeader is TOPIC/PARTITION. It tells the driver the partition of a copy that no longer shows it.
	KafkaHomeHeader = "x-holdfast-record-home"
)

// KafkaSource is where a dead letter of Kafka says that it failed.
type KafkaSource struct {
	Topic, Group      string // Group is empty if the library does not record it
	Partition, Offset int64  // -1 if unreadable
}

// KafkaSourceOf returns the zero KafkaSource unless headers are those of a dead letter of Kafka.
func KafkaSourceOf(headers map[string]any) KafkaSource {
	for _, read := range []func(table) KafkaSource{
		springKafkaSource, connectSource, streamsSource, cloudStreamSource, quarkusSource, karafkaSource, customSource,
	} {
		if s := read(headers); s.Topic != "" {
			return s
		}
	}
	return KafkaSource{}
}

// KafkaSource is [KafkaSourceOf], and also reads a wrapper.
func (l DeadLetter) KafkaSource() KafkaSource {
	s := KafkaSourceOf(l.Headers)
	if s.Topic == "" && IsKafkaRecord(l.Headers) && isWrapper(l) {
		return readWrapper(l).kafkaSource()
	}
	return s
}

// customSource reads a site's own headers.
func customSource(h table) KafkaSource {
	names := slices.Concat(InUse().Origin, usualTopics)
	if i := slices.IndexFunc(names, h.has); i >= 0 && IsKafkaRecord(h) {
		return ownSource(h, names[i])
	}
	return KafkaSource{}
}

// ownSource expects the partition and the offset under names like that of the topic.
func ownSource(h table, topic string) KafkaSource {
	s := KafkaSource{Topic: h.last(topic), Partition: -1, Offset: -1}
	if prefix, ok := strings.CutSuffix(topic, "topic"); ok {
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
	if strings.HasPrefix(text, "\x00") {
		return bigEndian(text)
	}
	return -1
}

// IsKafkaRecord reports whether headers have kafka.HeaderPosition, which the driver adds to each record.
func IsKafkaRecord(headers map[string]any) bool {
	return table(headers).has(kafkaPositionHeader)
}

// KafkaPosition reads kafka.HeaderPosition. Its result has no topic if that fails.
func KafkaPosition(headers map[string]any) (at KafkaSource) {
	text, _ := headers[kafkaPositionHeader].(string)
	topic, rest, _ := strings.Cut(text, "/")
	if _, err := fmt.Sscanf(rest, "%d/%d@", &at.Partition, &at.Offset); err == nil {
		at.Topic = topic
	}
	return at
}

// Home returns the value of [KafkaHomeHeader], or "" if the partition is not known.
func (s KafkaSource) Home() string {
	if s.Topic == "" || s.Partition < 0 {
		return ""
	}
	return s.Topic + "/" + strconv.FormatInt(s.Partition, 10)
}

// OnKafka gives c the route of a record, if l is one. A record's key is its own, unless its format keeps the key elsewhere.
func (c Claim) OnKafka(l DeadLetter) Claim {
	if c != (Claim{}) && IsKafkaRecord(l.Headers) {
		c.topic, _, _ = strings.Cut(c.Queue, "/")
		c.Exchange = cmp.Or(c.topic, c.Exchange)
		c.Key = cmp.Or(KafkaKeyText(c.recordKey), l.Key)
	}
	return c
}

// id names a record as Spring's logs do.
func (s KafkaSource) id() string {
	if s.Topic == "" || s.Partition < 0 || s.Offset < 0 {
		return ""
	}
	return s.Topic + "-" + strconv.FormatInt(s.Partition, 10) + "@" + strconv.FormatInt(s.Offset, 10)
}

func kafkaClaim(source func(table) KafkaSource) func(DeadLetter) Claim {
	return func(l DeadLetter) Claim { return source(l.Headers).claim(l) }
}

// unlessNamed drops the group if a setting names the topic as the origin. Scripts that have it name that topic, too.
func (s KafkaSource) unlessNamed(h table) KafkaSource {
	if h.firstText(InUse().Origin) == s.Topic {
		s.Group = ""
	}
	return s
}

// claim claims the queue TOPIC/GROUP, or the whole topic if the group is not known.
func (s KafkaSource) claim(l DeadLetter) Claim {
	if s.Topic == "" || strings.Contains(s.Topic, "/") {
		return Claim{}
	}
	c := Claim{Queue: s.Topic, Exchange: s.Topic, Key: l.Key, Moved: true, topic: s.Topic}
	if s.Group != "" && s.Topic != l.Queue {
		c.Queue += "/" + s.Group
	}
	return c
}

func decimalSource(h table, prefix string) KafkaSource {
	if !h.has(prefix + "topic") {
		return KafkaSource{}
	}
	return ownSource(h, prefix+"topic")
}
