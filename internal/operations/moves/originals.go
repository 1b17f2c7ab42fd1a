package moves

import (
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/triage"
)

// Originals records from which queue of one broker each original is replayed. A plan's preview and a [Checker] both ask it
// whether a dead letter would repeat one. The zero value is empty.
type Originals struct {
	mu   sync.Mutex // drivers report failed copies from any goroutine
	sent map[string]*sentOriginal
}

type sentOriginal struct {
	from    string
	count   int            // a producer may have sent equal messages
	removed map[string]int // by queue
	topic   string         // or stream; only in a log
}

// Plan records that m will be sent, unless its copy in another queue is. Then it returns that queue. Whether the letters
// of several groups repeat each other depends on the target, so that is left to the checker.
func (o *Originals) Plan(m *broker.Stored) (sentFrom string) {
	id := triage.CopyID(m)
	sentFrom = o.sentFrom(id, m.Queue)
	if id != "" && sentFrom == "" {
		o.record(id, m.Queue, "")
	}
	return sentFrom
}

// sentFrom returns "" for equal messages in one queue, unless they name the same position of a log.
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
