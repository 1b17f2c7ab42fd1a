package moves

import (
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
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
	if s := o.sent[id]; s != nil && (s.topic != "" || s.from != queue) {
		return s.from
	}
	return ""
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

// takeBack undoes one call of record.
func (o *Originals) takeBack(id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.sent[id]; s != nil && s.count > 1 {
		s.count--
	} else {
		delete(o.sent, id)
	}
}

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
