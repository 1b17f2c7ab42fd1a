package rabbitmq

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/bench/readers"
	"github.com/holdfast-mq/holdfast/broker"
)

// plainRead is how a session reads, without what [delivery.Facts] makes of the counter.
func plainRead(s *session, m *amqp.Delivery) (*broker.Message, broker.Facts) {
	d := &delivery{session: s, tag: m.DeliveryTag}
	d.read(m, s.sub.Queue)
	d.readCapture(s.sub.Queue)
	d.verifyCapture(s.names, s.sub.Queue)
	return &d.msg, broker.Facts{
		Redelivered: d.msg.Redelivered, Capture: d.capture, CaptureErr: d.captureErr,
		Oversize: len(d.msg.Headers) > 0 && oversize(d.copiedHeaderSize()),
	}
}

// capturedDeliveries builds deliveries as the client decodes them, with headers of AMQP's types.
func capturedDeliveries(exchange string, redelivered bool, headers func() amqp.Table) []amqp.Delivery {
	list := make([]amqp.Delivery, readers.Messages)
	for i := range list {
		list[i] = amqp.Delivery{
			Headers: headers(), Body: bytes.Repeat([]byte("a"), 256), MessageId: fmt.Sprint(i), ContentType: "application/json",
			DeliveryMode: amqp.Persistent, ConsumerTag: "tag", DeliveryTag: uint64(i + 1), Redelivered: redelivered,
			Exchange: exchange, RoutingKey: "orders",
		}
	}
	return list
}

func readerCase(name string, source queueType, list []amqp.Delivery, attempt, crashes int) readers.Case {
	s := &session{sub: broker.Subscription{Queue: "orders"}, queueType: source, names: namesOf("holdfast")}
	return readers.Case{
		Name: name, Attempt: attempt, Crashes: crashes,
		Counted: func(i int) (*broker.Message, broker.Facts) {
			d := s.newDelivery(&list[i])
			return d.Message(), d.Facts()
		},
		Plain: func(i int) (*broker.Message, broker.Facts) { return plainRead(s, &list[i]) },
	}
}

func readerCases() []readers.Case {
	fresh := func() amqp.Table { return amqp.Table{"own": "kept"} }
	counted := func() amqp.Table {
		return amqp.Table{"own": "kept", headerDeliveryCount: int64(2), headerAcquiredCount: int64(3)}
	}
	now := time.Now().UTC()
	c := &broker.Capture{
		ID: "id", Attempt: 3, Lap: 1, Crashes: 2, Error: "no", Origin: broker.Origin{Queue: "orders"}, FirstFailedAt: now, FailedAt: now,
	}
	copied := func() amqp.Table {
		table := counted()
		c.Each(func(name string, v any) { table[name] = v })
		table[headerDeath] = []any{amqp.Table{deathQueue: "rung", "count": int64(1)}}
		return table
	}
	return []readers.Case{
		readerCase("again", queueQuorum, capturedDeliveries("orders", true, counted), 1, 2),
		readerCase("first", queueQuorum, capturedDeliveries("orders", false, fresh), 1, 0),
		readerCase("a copy again", queueQuorum, capturedDeliveries("holdfast.return", true, copied), 3, 4),
		readerCase("again on a classic queue", queueClassic, capturedDeliveries("orders", true, fresh), 1, 1),
	}
}

func TestReader_allocates_nothing_for_the_count(t *testing.T) { readers.Check(t, readerCases()...) }

func BenchmarkReader(b *testing.B) { readers.Benchmark(b, readerCases()[0]) }

func TestReader_allocates_only_the_delivery(t *testing.T) {
	s := &session{sub: broker.Subscription{Queue: "orders"}, queueType: queueQuorum, names: namesOf("holdfast")}
	m := &amqp.Delivery{Headers: amqp.Table{"own": "kept"}, Exchange: "orders"}
	if n := testing.AllocsPerRun(100, func() { s.newDelivery(m).Facts() }); n > 1 {
		t.Errorf("%v allocations", n)
	}
}
