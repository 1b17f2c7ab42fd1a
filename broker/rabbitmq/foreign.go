package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

// RabbitMQ 4 stores AMQP 1.0 messages as they are, and converts them on delivery to an AMQP 0.9.1 client. If that fails,
// it closes the client's connection, and the next client's, until the message reaches its delivery limit and is gone.
// After such a close, the driver uses AMQP 1.0 to inspect the messages that its consumers had in hand. It replaces each
// bad one with a readable copy that says what was wrong. The copy arrives in the usual way: a consumer parks it, and an
// operator sees it.

// errInside means that the broker closed the connection because of an internal error.
var errInside = fmt.Errorf("%w: internal error", broker.ErrUnreachable)

// doubt is what is known of a queue since the connection of a consumer ended with [errInside].
type doubt struct {
	inHand int  // how many messages its consumers could have in hand
	again  bool // a look found nothing; if the connection ends again, [mender.unmask] finds out why
}

func (b *Broker) doubt(queue string, more doubt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	known := b.doubts[queue]
	b.doubts[queue] = doubt{known.inHand + more.inHand, known.again || more.again}
}

// settleDoubt looks into a source and its hold, if there is a doubt, before they are consumed again. Consuming must wait
// until the copies can be made: each delivery brings the original closer to its limit.
func (b *Broker) settleDoubt(ctx context.Context, l layout, found *declared) error {
	b.mu.Lock()
	known := b.doubts[l.queue]
	if known.inHand > 0 {
		delete(b.doubts, l.queue)
	}
	b.mu.Unlock()
	if known.inHand == 0 || !l.server.convertsLate() {
		return nil
	}
	n, err := mender{b}.replace(ctx, l, known)
	if err == nil {
		known = doubt{again: known.again || n == 0}
	}
	b.doubt(l.queue, known)
	if n > 0 {
		b.pool.separate(l.queue) // where such messages come from there may be more
		found.warnings = append(found.warnings, fmt.Sprintf("RabbitMQ closed the connection since it cannot convert %d of the messages in queue %q, "+
			"which came over AMQP 1.0. Holdfast replaced each by a copy, which is parked as malformed if it lost something", n, l.queue))
	}
	if errors.Is(err, errBlind) {
		found.warnings = append(found.warnings, err.Error())
		return nil
	}
	return err
}

// mender replaces messages that RabbitMQ cannot deliver with copies that it can.
type mender struct{ *Broker }

// replace searches the source and its hold, and returns how many messages it replaced.
func (b mender) replace(ctx context.Context, l layout, known doubt) (n int, err error) {
	most, target := known.inHand, broker.Target{Queue: l.queue}
	if l.source.kind == kindQuorum {
		most += siftWindow // a look is free there, but a lost connection charges every message in hand
	}
	n, err = b.convert(ctx, l.queue, most, target)
	if err == nil && l.source.holds(l.queue) {
		var held int
		held, err = b.convert(ctx, topology.Hold(l.queue), holdWindow, target)
		n += held
	}
	if err == nil && n == 0 && known.again {
		return b.unmask(ctx, l.queue, most, target)
	}
	return n, err
}

// errBlind means that the look over AMQP 1.0 failed.
var errBlind = fmt.Errorf("%w: no AMQP 1.0", broker.ErrUnreachable)

// convert replaces messages that RabbitMQ cannot convert by copies that clients can read, and returns how many. It looks
// at the first inHand messages of queue, and at as many more while it finds some. The other messages go back in order.
// The copies have the history that [broker.Stored.History] makes for target.
//
// RabbitMQ also fails to convert some messages from AMQP 0.9.1 to 1.0. Such a message blocks the look, so it moves to the
// end of the queue with all those before it.
func (b mender) convert(ctx context.Context, queue string, inHand int, target broker.Target) (n int, err error) {
	for left := inHand; left > 0; {
		found, passed, err := b.look(ctx, queue, left, target, (*foreign).ifFaulty)
		n += found
		if passed == 0 {
			return n, err
		}
		gone, stuck := b.pass(ctx, queue, passed, target)
		n += gone
		depth, unknown := b.Depth(ctx, queue)
		if stuck != nil || unknown != nil {
			return n, err
		}
		left = min(left, depth.Messages) - passed // the others were not looked at yet
	}
	return n, nil
}

// again returns the action that moves a message to the end of its queue. It keeps what other libraries have recorded of
// its failures.
func again(queue string, m *broker.Stored) broker.Action {
	kept := maps.Clone(m.Message.Headers) // a fresh copy would go without some
	maps.DeleteFunc(kept, func(name string, _ any) bool { return !broker.FailureField(name) || !carried(name) })
	return broker.Action{Verb: broker.VerbCopy, Fresh: m.Capture == nil && !rewritten(m), Target: broker.Target{Queue: queue, Key: m.Message.Origin.Key}, Stamp: kept}
}

// look takes messages and replaces those that judge returns, until one blocks the look. passed then counts the messages
// to move, including that one. Finally judge is called once more, without a message.
func (b mender) look(ctx context.Context, queue string, inHand int, target broker.Target, judge func(*foreign) *foreign) (n, passed int, err error) {
	c, err := b.consume.get(ctx)
	if err != nil {
		return 0, 0, err
	}
	long, cancel := context.WithTimeout(ctx, 2*b.conf.ConfirmTimeout) // it must outlast a copy that is not confirmed
	defer cancel()
	defer context.AfterFunc(b.ctx, cancel)()
	short, end := context.WithTimeout(long, b.conf.ConfirmTimeout)
	defer end()
	out := converter{post: b.openPost(short, c)}
	out.parked, _ = b.ParkedPlace(target.Queue)
	defer out.close()
	r, blind := b.consume.receive(long, queue)
	replace := func(f *foreign) {
		if err = out.replace(f, queue, target); err == nil {
			blind = r.accept(f.number)
			n++
		}
	}
	for left := inHand; blind == nil && err == nil && left > 0; left-- {
		var message []byte
		if message, blind = r.next(); errors.Is(blind, errEnded) {
			passed = r.taken - n + 1
		}
		if message == nil {
			break
		}
		f := readForeign(message)
		f.number = r.last
		if bad := judge(f); bad != nil {
			replace(bad)
			left = inHand + 16*n // where there are many, each would cost a connection, and a longer wait for the next one
		}
	}
	if bad := judge(nil); bad != nil && blind == nil && err == nil {
		replace(bad)
	}
	if blind == nil {
		blind = r.leave()
	}
	return n, passed, cmp.Or(err, b.blindError(queue, blind))
}

// blindError explains a look over AMQP 1.0 that failed with err.
func (b mender) blindError(queue string, err error) error {
	if err == nil || errors.Is(err, errNoAnswer) { // then the queue is to blame
		return err
	}
	return classified(errBlind, "%s closed a connection that consumed queue %q because of an internal error. Perhaps it cannot convert a message that came over AMQP 1.0. "+
		"Holdfast could not look over AMQP 1.0 (%v): when this repeats, take the message with an AMQP 1.0 client; the broker's log names the cause", b.at, queue, err)
}

// converter publishes readable copies of messages that RabbitMQ cannot convert.
type converter struct {
	*post
	parked string // the source's parked queue
}

// replace puts a copy of f into queue, where f comes from, or parks it if that queue is full.
func (p converter) replace(f *foreign, queue string, target broker.Target) error {
	err := p.convert(f, queue, target)
	if errors.Is(err, broker.ErrRefused) && len(f.faults) > 0 {
		return p.park(f, target.Queue)
	}
	return err
}

// convert publishes a copy of f to queue. A consumer will park the copy if part of f is missing from it.
func (p converter) convert(f *foreign, queue string, target broker.Target) error {
	l := &letter{}
	l.read(&f.Delivery, queue)
	l.readCapture("")
	l.capture = l.stored(p.layout.names, p.layout.server, queue, 0).History(target)
	if l.resent() {
		l.hearsay = true // over AMQP 1.0 a producer can write that record, too
	}
	to := broker.Target{Queue: queue, Key: l.key}
	a := broker.Action{Target: to}
	if len(f.faults) > 0 {
		a.Stamp = map[string]any{headerUnreadable: broker.CutText(strings.Join(f.faults, "; "), maxText)}
	}
	m, err := p.copy(l, a)
	if err != nil {
		return err
	}
	outcome, err := p.send(to, m)
	if err != nil {
		return err
	}
	return outcome()
}

// park parks f at once. It is for a source that is full: consumers cannot make room there until f is gone.
func (p converter) park(f *foreign, source string) error {
	l := &letter{}
	l.read(&f.Delivery, source)
	now := time.Now()
	c := &broker.Capture{
		ID: broker.CaptureID(&l.msg), Attempt: 1, Reason: broker.ReasonMalformed, Error: unreadableError(strings.Join(f.faults, "; ")).Error(),
		Origin: l.msg.Origin, Token: l.msg.ID, FirstFailedAt: now, FailedAt: now, Failures: 1,
	}
	m, _, _ := l.captured(pick(l.msg.Headers, carried), c, restLimit, p.conn.at.user) // always fits with restLimit
	return p.deliver(p.layout.Exchange(), p.parked, m)
}

// foreign is a message that came over AMQP 1.0, as RabbitMQ gives it to a client of AMQP 0.9.1.
type foreign struct {
	amqp.Delivery
	faults []string // what RabbitMQ fails at
	unseen bool     // never delivered before
	number uint32   // of the delivery
}

func (f *foreign) ifFaulty() *foreign {
	if f == nil || len(f.faults) == 0 {
		return nil
	}
	return f
}

// The sections of a message.
const (
	sectionHeader      = 0x70
	sectionAnnotations = 0x72
	sectionProperties  = 0x73
	sectionApplication = 0x74
	sectionData        = 0x75
	sectionSequence    = 0x76
	sectionValue       = 0x77
)

// sections are their long names.
var sections = map[string]int64{
	"amqp:header:list": sectionHeader, "amqp:message-annotations:map": sectionAnnotations,
	"amqp:properties:list": sectionProperties, "amqp:application-properties:map": sectionApplication,
	"amqp:data:binary": sectionData, "amqp:amqp-sequence:list": sectionSequence, "amqp:amqp-value:*": sectionValue,
}

func readForeign(b []byte) *foreign {
	f := &foreign{Delivery: amqp.Delivery{Headers: amqp.Table{}}}
	for len(b) > 0 {
		code, v, rest, ok := described(b)
		switch {
		case !ok:
			f.fault("body", "a value that clients cannot read")
			f.Body = append(f.Body, b...)
			return f
		case code == sectionSequence, code == sectionValue:
			f.Type, f.Body = "amqp-1.0", b // as RabbitMQ does it
			return f
		case code == sectionData:
			f.Body = append(f.Body, v.data...)
		default:
			f.section(code, v)
		}
		b = rest
	}
	return f
}

func (f *foreign) fault(where, what string) {
	if what != "" {
		f.faults = append(f.faults, where+": "+what)
	}
}

func (f *foreign) section(code int64, v value) {
	inside, ok := v.elements()
	if !ok {
		f.fault("its properties", "more than clients can read")
	}
	switch code {
	case sectionHeader:
		header := frame10{fields: inside}
		f.Priority = byte(header.field(1).integer())
		if ttl := header.field(2); ttl.kind != kindNull {
			f.Expiration = strconv.FormatInt(ttl.integer(), 10)
		}
		f.unseen = header.field(3).isTrue()
	case sectionProperties:
		for i, p := range inside {
			if p.kind != kindNull {
				f.property(i, p)
			}
		}
	case sectionAnnotations:
		f.each(inside, f.annotation)
	case sectionApplication:
		f.each(inside, f.header)
	}
}

// each hands on the pairs of a map whose names can be those of headers. RabbitMQ leaves the others out.
func (f *foreign) each(pairs []value, take func(name string, v value)) {
	for ; len(pairs) > 1; pairs = pairs[2:] {
		if name := pairs[0]; name.isText() && len(name.data) <= maxShort {
			take(string(name.data), pairs[1])
		}
	}
}

func (f *foreign) header(name string, v value) {
	h, why := v.header(place{})
	f.Headers[name] = h
	f.fault(strconv.Quote(name), why)
}

func (f *foreign) annotation(name string, v value) {
	switch name {
	case "x-exchange":
		f.Exchange = string(v.data)
	case "x-routing-key":
		f.RoutingKey = string(v.data)
	case "x-basic-type":
		f.fault("type", f.text(&f.Type, "type", v))
	case "x-basic-expiration":
		f.fault("expiration", f.text(&f.Expiration, "expiration", v))
	case "x-basic-priority", "x-basic-delivery-mode":
		if v.kind != kindUbyte {
			f.fault(name, "something other than a small number")
		}
	case "x-cc":
		f.header("CC", v)
	case "x-opt-deaths":
		f.Headers[headerDeath], _ = v.header(place{})
	case "x-opt-rabbitmq-received-time":
		if v.kind != kindTime {
			f.header(name, v)
			return
		}
		f.Headers["timestamp_in_ms"] = v.integer()
	case headerDeath:
	default:
		if strings.HasPrefix(name, "x-") {
			f.header(name, v)
		}
	}
}

// property reads one of the properties, by its place in their list.
func (f *foreign) property(place int, v value) {
	switch place {
	case 0:
		f.id(&f.MessageId, "message-id", v)
	case 1:
		f.text(&f.UserId, "user-id", v)
	case 4:
		f.text(&f.ReplyTo, "reply-to", v)
	case 5:
		f.id(&f.CorrelationId, "correlation-id", v)
	case 6:
		f.fault("content-type", f.text(&f.ContentType, "content-type", v))
	case 7:
		f.fault("content-encoding", f.text(&f.ContentEncoding, "content-encoding", v))
	case 9:
		f.Timestamp = time.UnixMilli(v.integer())
		if v.kind != kindTime {
			f.fault("creation-time", "something other than a time")
		}
	case 10:
		f.text(&f.AppId, "app-id", v)
	}
}

// text reads a property that is a short text in AMQP 0.9.1. Any other value becomes a header, and why says what it is.
func (f *foreign) text(to *string, name string, v value) (why string) {
	s, why := v.short()
	if why == "" {
		*to = s
		return ""
	}
	f.Headers["x-"+name], _ = v.header(place{})
	return why
}

func (f *foreign) id(to *string, name string, v value) {
	switch {
	case v.kind == kindUUID:
		*to = v.urn()
	case v.isUlong():
		*to = strconv.FormatUint(uint64(v.integer()), 10)
	case v.kind == 0xa0, v.kind == 0xb0:
		f.Headers["x-"+name] = v.data
	case v.kind == 0xa1, v.kind == 0xb1:
		f.text(to, name, v)
	default:
		f.Headers["x-"+name], _ = v.header(place{})
		f.fault(name, "a type that no id may have")
	}
}
