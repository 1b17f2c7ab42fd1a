package jetstream

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/bench/readers"
	"github.com/holdfast-mq/holdfast/broker"
)

// plainRead is [newDelivery] without the count. The counter is beside the sequence, which is needed in any case.
func plainRead(s *session, raw *nats.Msg, from feed) (*broker.Message, broker.Facts) {
	d, _, err := decodeDelivery(s, raw, from)
	if err != nil {
		panic(err) // the reply subjects below are at fault
	}
	return &d.message, d.facts
}

// readerCase reads messages as a pull brings them: the counter is in the subject of the ack.
func readerCase(tb testing.TB, name string, from feed, delivered int, stamp *broker.Capture, attempt, crashes int) readers.Case {
	tb.Helper()
	s := &session{sub: broker.Subscription{Queue: "ORDERS/billing"}}
	list := make([]*nats.Msg, readers.Messages)
	for i := range list {
		h, body := nats.Header{"own": {"kept"}}, bytes.Repeat([]byte("a"), 256)
		if stamp != nil {
			h = copyWithCapture("orders.new", h, body, stamp).Header
		}
		list[i] = &nats.Msg{
			Subject: "orders.new", Header: h, Data: body, Sub: &nats.Subscription{},
			Reply: fmt.Sprintf("$JS.ACK.ORDERS.billing.%d.%d.%d.%d.%d", delivered, i+1, i+delivered, time.Now().UnixNano(), readers.Messages-i),
		}
	}
	return readers.Case{
		Name: name, Attempt: attempt, Crashes: crashes,
		Counted: func(i int) (*broker.Message, broker.Facts) {
			d, err := newDelivery(s, list[i], from)
			if err != nil {
				panic(err) // the reply subjects above are at fault
			}
			return d.Message(), d.Facts()
		},
		Plain: func(i int) (*broker.Message, broker.Facts) { return plainRead(s, list[i], from) },
	}
}

func TestReader_allocates_nothing_for_the_count(t *testing.T) {
	now := time.Now().UTC()
	c := &broker.Capture{
		ID: "id", Attempt: 3, Lap: 1, Crashes: 2, Error: "no", Origin: broker.Origin{Queue: "ORDERS/billing"}, FirstFailedAt: now, FailedAt: now,
	}
	readers.Check(t,
		readerCase(t, "again", feedSource, 3, nil, 1, 2),
		readerCase(t, "first", feedSource, 1, nil, 1, 0),
		readerCase(t, "a copy again", feedBack, 3, c, 3, 4),
		readerCase(t, "no counter", feedSource, 0, nil, 1, 0),
	)
}

func BenchmarkReader(b *testing.B) {
	readers.Benchmark(b, readerCase(b, "again", feedSource, 3, nil, 1, 2))
}
