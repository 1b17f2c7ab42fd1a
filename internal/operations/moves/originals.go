package moves

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/triage"
)

// Originals records which messages of one broker a replay sends, and from which failure queue. One published message
// (an "original") can have dead letters in several queues, and only one of them should be sent. A [Checker] uses it
// during a replay, and the failure store for the preview of one. The zero value is empty.
type Originals struct {
	mu   sync.Mutex               // drivers report failed copies from any goroutine
	sent map[string]*sentOriginal // by the id of the original
}

type sentOriginal struct {
	from    string         // the failure queue from which it was sent
	count   int            // how often; a producer may have published equal messages, which share an id
	removed map[string]int // how many duplicates were removed afterwards, by queue
	topic   string         // its Kafka topic or JetStream stream; empty on other brokers
}

// Plan records that m will be sent. If a duplicate in another queue will be sent already, it returns that queue
// instead. It does not compare the dead letters of several Kafka groups: whether those repeat each other depends on
// where the copy goes, so the [Checker] decides that.
func (o *Originals) Plan(m *broker.Stored) (sentFrom string) {
	id := triage.CopyID(m)
	sentFrom = o.sentFrom(id, m.Queue)
	if id != "" && sentFrom == "" {
		o.record(id, m.Queue, "")
	}
	return sentFrom
}

// sentFrom returns the queue from which a duplicate of a dead letter in queue was sent, or "". Equal dead letters in
// one queue are separate messages, unless they name the same position in a topic.
func (o *Originals) sentFrom(id, queue string) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	sent := o.sent[id]
	if sent == nil {
		return ""
	}
	if sent.topic == "" && sent.from == queue {
		return ""
	}
	return sent.from
}

func (o *Originals) record(id, queue, topic string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.sent == nil {
		o.sent = map[string]*sentOriginal{}
	}
	if o.sent[id] == nil {
		o.sent[id] = &sentOriginal{from: queue, topic: topic}
	}
	o.sent[id].count++
}

// undoRecord undoes one call of record, for a copy that has not arrived.
func (o *Originals) undoRecord(id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.sent[id]; s != nil && s.count > 1 {
		s.count--
	} else {
		delete(o.sent, id)
	}
}

// snapshot returns a copy of the records, for restore. It takes no lock, so call it while no replay is sending.
func (o *Originals) snapshot() map[string]*sentOriginal {
	sent := make(map[string]*sentOriginal, len(o.sent))
	for id, s := range o.sent {
		sent[id] = new(*s)
	}
	return sent
}

func (o *Originals) restore(sent map[string]*sentOriginal) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sent = sent
}

// originalOf returns an id that the dead letters of one original share. It is "" if Holdfast has parked m, or if
// nothing identifies m. topic is set if the original is a record in a Kafka topic or a JetStream stream.
func originalOf(m *broker.Stored) (id, topic string) {
	if parkedByHoldfast(m) {
		return "", ""
	}
	at := positionOf(m)
	if at.Topic == "" || at.Partition < 0 || at.Offset < 0 {
		return triage.CopyID(m), ""
	}
	// The position is not enough. A topic that is created again reuses its offsets, so the key and the body count too.
	// A replayed copy that fails again may still name the first position, so its replay id counts too.
	h := sha256.New()
	fmt.Fprintf(h, "%q %d %d %q", at.Topic, at.Partition, at.Offset, m.Message.Origin.Key)
	fmt.Fprintf(h, "%q", triage.ReplayID(m))
	h.Write(m.FreshBody())
	return string(h.Sum(nil)), at.Topic
}

// contentID replaces the id of a dead letter for which originalOf has none. It is "" if m has Holdfast's failure
// headers. Equal content does not prove a common original, so this id is valid for one target, and no dead letter is
// removed because of it.
func contentID(m *broker.Stored, t *target) string {
	if m.Capture != nil {
		return ""
	}
	h := sha256.New()
	fmt.Fprintf(h, "%q %q %q %v ", t.Name, m.Message.Type, m.Message.CorrelationID, m.Message.Headers)
	h.Write(m.Message.Body)
	return string(h.Sum(nil))
}

// positionOf returns where the original of m is in its topic or stream. Its result has no topic if m does not say.
func positionOf(m *broker.Stored) dlqformat.KafkaSource {
	sequence, has := m.Message.Headers[dlqformat.JetStreamSequence].(string)
	if !has || m.DeadLettered == "" {
		return asDeadLetter(m).KafkaSource()
	}
	offset, _ := strconv.ParseInt(sequence, 10, 64) // the driver has written this header, so it is a number
	return dlqformat.KafkaSource{Topic: m.Message.Origin.Exchange, Offset: offset}
}

// SharedByGroups reports whether other groups of Kafka, or consumers of JetStream, may have a dead letter of the same
// record as m.
func SharedByGroups(m *broker.Stored) bool { return positionOf(m).Topic != "" }
