package rabbitmq

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

// The body of a message that is to be parked can be larger than the broker takes now: somebody lowered
// max_message_size, or upgraded from RabbitMQ 3, whose default is higher. Such a message cannot just stay
// unacknowledged: the broker would deliver it again after each consumer timeout, and drop it at the queue's delivery
// limit. So it is parked in parts. Each part is a message with all the headers, a piece of the body, and
// [broker.HeaderPart]. A scan joins the parts again.

const (
	// maxParts keeps an absurdly low limit from filling the parked queue.
	maxParts = 4096

	// maxPartialBytes is how many bytes of unfinished messages a scan keeps. It is twice the largest body
	// that RabbitMQ allows.
	maxPartialBytes = 1 << 30

	// partFormat is that of [broker.HeaderPart]: the part's number, the number of parts, and the id that they share.
	partFormat = "%d of %d %s"
)

// partHeader is the parsed value of [broker.HeaderPart].
type partHeader struct {
	number int // from 1
	of     splitID
}

// splitID identifies a message that was split. Its id is random, so that another client cannot add a part to it.
type splitID struct {
	parts int
	id    string
}

// partOf parses [broker.HeaderPart], and reports whether the message is a valid part.
func partOf(headers map[string]any) (partHeader, bool) {
	value, is := headers[broker.HeaderPart].(string)
	if !is || len(value) > wire.MaxShortString { // a genuine value is far shorter than these 255 bytes
		return partHeader{}, false
	}
	var p partHeader // declared after the check, because Sscanf makes it escape to the heap
	_, err := fmt.Sscanf(value, partFormat, &p.number, &p.of.parts, &p.of.id)
	inRange := 1 <= p.number && p.number <= p.of.parts
	return p, err == nil && inRange && p.of.parts <= maxParts
}

// String is a text for people, about a part that is shown without the others.
func (p partHeader) String() string {
	return fmt.Sprintf("this is only part %d of %d of a large message", p.number, p.of.parts)
}

// sizeLimit returns the broker's max_message_size if err says that a body exceeds it, and otherwise 0.
func sizeLimit(err error) int {
	var fault *faultError
	if errors.As(err, &fault) {
		return fault.sizeLimit
	}
	return 0
}

// publishWhole publishes a copy that must stay in one piece, such as a retry. If the broker refuses its size, the
// outcome is [broker.ErrUnsupported], so that the consumer parks the message instead.
func (p *publisher) publishWhole(req *publishRequest) {
	done := req.done
	req.done = func(err error) {
		if sizeLimit(err) > 0 {
			err = &classError{class: broker.ErrUnsupported, text: err.Error()}
		}
		done(err)
	}
	p.publish(req)
}

// publishOrSplit publishes req whole, or in parts if the broker refuses its size.
func (p *publisher) publishOrSplit(req *publishRequest) {
	done := req.done
	req.done = func(err error) {
		parts := req.split(sizeLimit(err))
		if parts == nil {
			done(err)
			return
		}
		each := afterAll(len(parts), done)
		for _, part := range parts {
			part.done = each
			p.publish(part)
		}
	}
	p.publish(req)
}

// split returns the parts of req, each with at most limit bytes of the body, or nil if it cannot be split. limit is 0
// if the broker has not refused req's size, and the result is then nil too. A part is not split again, since it would
// lose its own part header.
func (req *publishRequest) split(limit int) (parts []*publishRequest) {
	if _, isPart := partOf(req.msg.Headers); isPart || limit == 0 || len(req.msg.Body) > limit*maxParts {
		return nil
	}
	bodies, id := slices.Collect(slices.Chunk(req.msg.Body, limit)), rand.Text()
	for i, body := range bodies {
		m := req.msg
		m.Body = body
		m.Headers = maps.Clone(m.Headers)
		m.Headers[broker.HeaderPart] = fmt.Sprintf(partFormat, i+1, len(bodies), id)
		// stripped says that the publisher has already moved aside the headers to which the broker might object.
		parts = append(parts, &publishRequest{exchange: req.exchange, key: req.key, msg: m, stripped: req.stripped})
	}
	return parts
}

// afterAll returns a function that takes n outcomes, and then calls done with the first error.
func afterAll(n int, done func(error)) func(error) {
	var mu sync.Mutex
	var first error
	return func(err error) {
		mu.Lock()
		if first == nil {
			first = err
		}
		n--
		last, outcome := n == 0, first
		mu.Unlock()
		if last {
			done(outcome)
		}
	}
}

// messageParts are the unacknowledged deliveries of one message in a scan: a single one, or one for each part.
type messageParts []*amqp.Delivery

// position returns the index of its first part in the queue. A scan has a channel of its own, on which the delivery
// tags count the messages from 1.
func (parts messageParts) position() int { return int(parts[0].DeliveryTag) - 1 }

// message returns the message, with all parts joined. It takes the bodies out of the parts, so that they do not stay in
// memory twice, and so must be called only once.
func (parts messageParts) message() *amqp.Delivery {
	if len(parts) == 1 {
		return parts[0]
	}
	var bodies [][]byte
	for _, m := range parts {
		p, _ := partOf(m.Headers)
		if bodies == nil {
			bodies = make([][]byte, p.of.parts)
		}
		bodies[p.number-1] = m.Body // a part that came twice fills the same place
		m.Body = nil
	}
	m := *parts[0]
	m.Body = bytes.Join(bodies, nil)
	delete(m.Headers, broker.HeaderPart)
	return &m
}

// partJoiner collects the parts that a scan meets. They can come in any order, and between other messages.
type partJoiner struct {
	partial []*partialMessage // oldest first
	bytes   int               // of all their bodies and headers
}

// partialMessage is a split message of which some parts are still missing.
type partialMessage struct {
	splitID
	received messageParts
	has      map[int]bool // by part number
	bytes    int
}

// add takes a part. It returns the whole message once it has all of them, and nil until then.
func (j *partJoiner) add(m *amqp.Delivery, p partHeader) messageParts {
	i := j.find(p.of)
	if i < 0 {
		i = len(j.partial)
		j.partial = append(j.partial, &partialMessage{splitID: p.of, has: map[int]bool{}})
	}
	partial := j.partial[i]
	partial.received = append(partial.received, m)
	partial.has[p.number] = true
	size := len(m.Body) + wire.TableSize(m.Headers)
	partial.bytes += size
	j.bytes += size
	if len(partial.has) < partial.parts {
		return nil
	}
	return j.remove(i)
}

func (j *partJoiner) find(id splitID) int {
	return slices.IndexFunc(j.partial, func(partial *partialMessage) bool { return partial.splitID == id })
}

func (j *partJoiner) remove(i int) messageParts {
	partial := j.partial[i]
	j.partial = slices.Delete(j.partial, i, i+1)
	j.bytes = j.bytes - partial.bytes
	return partial.received
}

// missing is how many parts the unfinished messages lack.
func (j *partJoiner) missing() (n int) {
	for _, partial := range j.partial {
		n += partial.parts - len(partial.has)
	}
	return n
}

// full reports whether the unfinished messages are too large or too many, so that the scan must give up on the oldest.
// scanWindow is how many messages a scan at first takes ahead.
func (j *partJoiner) full() bool { return j.bytes > maxPartialBytes || len(j.partial) > scanWindow }
