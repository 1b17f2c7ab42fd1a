package dlqformat

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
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
	for _, read := range []func(table) KafkaSource{springKafkaSource, connectSource, streamsSource, cloudStreamSource, quarkusSource, karafkaSource, customSource} {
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

// springKafka is Spring's DeadLetterPublishingRecoverer. With @RetryableTopic, most names lack the "dlt-".
var springKafka = library{
	name: "Spring Kafka",
	prefixes: []string{
		"kafka_dlt-", "kafka_original-", "kafka_exception-", "kafka_key-exception-", "retry_topic-", "springDeserializerException",
	},
	fields: []string{"kafka_deliveryAttempt"},
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		for _, p := range []string{"kafka_dlt-", "kafka_", "kafka_dlt-key-", "kafka_key-"} {
			if h.has(p + "exception-fqcn") {
				class := cmp.Or(h.last(p+"exception-cause-fqcn"), h.last(p+"exception-fqcn"))
				r := javaFailure(class, h.last(p+"exception-message"), withoutSpringWrappers(h.last(p+"exception-stacktrace")))
				r.ID = springKafkaSource(h).id()
				r.Task = springTask(h)
				r.Attempts = int(min(max(bigEndian(h.last("retry_topic-attempts"))-1, 0), math.MaxInt32/4)) // it counts the next one
				return r, true
			}
		}
		return Record{}, false
	},
	claimOfLetter: kafkaClaim(springKafkaSource),
	payload:       springPayload,
	added:         serializersFields,
}

// withoutSpringWrappers begins a trace at the listener's own exception. Those around it are the same for every failure.
func withoutSpringWrappers(trace string) string {
	for {
		_, inner, wraps := strings.Cut(trace, "\nCaused by: ")
		if !wraps || !strings.HasPrefix(trace, "org.springframework.kafka.listener.") {
			return trace
		}
		trace = inner
	}
}

// springKafkaSource takes the last failure. Along a chain of retry topics, only the first one names the source.
func springKafkaSource(h table) KafkaSource {
	p, get := "kafka_dlt-original-", h.last
	if h.has("kafka_original-topic") {
		p = "kafka_original-"
		get = h.first
	}
	return KafkaSource{get(p + "topic"), get("kafka_dlt-original-consumer-group"), bigEndian(get(p + "partition")), bigEndian(get(p + "offset"))}
}

const connectErrors, streamsErrors, shareErrors = "__connect.errors.", "__streams.errors.", "__dlq.errors."

// kafkaConnect is a sink connector with errors.deadletterqueue.context.headers.enable.
var kafkaConnect = library{
	name:     "Kafka Connect",
	prefixes: []string{connectErrors},
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		r := javaFailure(h.last(connectErrors+"exception.class.name"), h.last(connectErrors+"exception.message"), h.last(connectErrors+"exception.stacktrace"))
		r.ID, r.Task = connectSource(h).id(), h.last(connectErrors+"connector.name")
		return r, h.has(connectErrors + "topic")
	},
	claimOfLetter: kafkaClaim(connectSource),
}

func connectSource(h table) KafkaSource {
	s := decimalSource(h, connectErrors)
	if name := h.last(connectErrors + "connector.name"); name != "" {
		s.Group = "connect-" + name // unless the connector overrides it
	}
	return s
}

// kafkaStreams is an application with errors.dead.letter.queue.topic.name. It does not record its group.
var kafkaStreams = library{
	name:     "Kafka Streams",
	prefixes: []string{streamsErrors},
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		r := javaFailure(h.last(streamsErrors+"exception"), h.last(streamsErrors+"message"), h.last(streamsErrors+"stacktrace"))
		r.ID = streamsSource(h).id()
		return r, h.has(streamsErrors + "exception")
	},
	claimOfLetter: kafkaClaim(streamsSource),
}

func streamsSource(h table) KafkaSource { return decimalSource(h, streamsErrors) }

// shareGroup is the broker's own dead letter for a share group.
var shareGroup = library{
	name:     "Kafka share group",
	prefixes: []string{shareErrors},
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		return Record{
			ID: decimalSource(h, shareErrors).id(), Task: h.last(shareErrors + "group"),
			Error: h.last(shareErrors + "message"), Attempts: h.count(shareErrors + "delivery.count"),
		}, h.has(shareErrors + "topic")
	},
	claimOfLetter: func(l DeadLetter) Claim {
		c := decimalSource(l.Headers, shareErrors).claim(l)
		c.named = c.Moved && l.Queue == "dlq."+c.topic // the prefix that Kafka demands by default
		return c
	},
}

func shareGroupRefusal(l DeadLetter) string {
	if table(l.Headers).has(shareErrors+"topic") && len(l.Body) == 0 && l.Key == "" {
		return "it only points to the record that failed: the broker has copied neither its key nor its value; for later failures, " + shareGroupSetting
	}
	return ""
}

func decimalSource(h table, prefix string) KafkaSource {
	if !h.has(prefix + "topic") {
		return KafkaSource{}
	}
	return ownSource(h, prefix+"topic")
}

func javaFailure(class, message, trace string) Record {
	if trace != "" {
		return Record{Error: trace, ErrorType: cmp.Or(exceptionClass(trace), class)}
	}
	return Record{Error: strings.Trim(class+": "+message, ": "), ErrorType: class}
}

// bigEndian reads a binary number of up to 8 bytes, or returns -1.
func bigEndian(text string) int64 {
	var padded [8]byte
	if text == "" || len(text) > len(padded) {
		return -1
	}
	copy(padded[len(padded)-len(text):], text)
	return max(int64(binary.BigEndian.Uint64(padded[:])), -1)
}

// first and last read a header that may be repeated.
func (t table) first(name string) string { return t.occurrence(name, 0) }
func (t table) last(name string) string  { return t.occurrence(name, math.MaxInt) }

func (t table) occurrence(name string, i int) string {
	if list, _ := t[name].([]any); len(list) > 0 {
		return table{name: list[min(i, len(list)-1)]}.text(name)
	}
	return t.text(name)
}
