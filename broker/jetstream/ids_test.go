package jetstream

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv/idtest"
)

func TestEachStoredMessageHasAReferenceOfItsOwn(t *testing.T) {
	idtest.Distinct(t, map[string]string{
		"first":                messageRef("a", &jetstream.RawStreamMsg{}),
		"stream":               messageRef("b", &jetstream.RawStreamMsg{}),
		"sequence":             messageRef("a", &jetstream.RawStreamMsg{Sequence: 1}),
		"the stream made anew": messageRef("a", &jetstream.RawStreamMsg{Time: time.Unix(1, 0)}),
	})
}

func TestCopiesOfDifferentDeliveriesShareNoID(t *testing.T) {
	ids := map[string]string{}
	for name, change := range map[string]func(*delivery){
		"first":                func(*delivery) {},
		"from the work stream": func(d *delivery) { d.feed = 1 },
		"sequence":             func(d *delivery) { d.seq = 1 },
		"the stream made anew": func(d *delivery) { d.storedAt = 1 },
		"another consumer":     func(d *delivery) { d.session.source.created = "x" },
	} {
		d := &delivery{session: &session{}}
		change(d)
		ids[name] = d.id()
	}
	idtest.Distinct(t, ids)
}

func TestEachPublicationHasADeduplicationIDOfItsOwn(t *testing.T) {
	from := broker.Origin{Queue: "in"}
	ids := map[string]string{"subject": deduplicationID("b", &broker.Message{ID: "1"})}
	for name, m := range map[string]*broker.Message{
		"first":                  {ID: "1"},
		"id":                     {ID: "2"},
		"republished":            {ID: "1", Headers: map[string]any{broker.HeaderOutboxRepublished: 1}},
		"replayed":               {ID: "1", Headers: map[string]any{broker.HeaderReplayID: "a"}},
		"replayed again":         {ID: "1", Headers: map[string]any{broker.HeaderReplayID: "b"}},
		"forwarded":              {ID: "1", Origin: from},
		"forwarded by another":   {ID: "1", Origin: broker.Origin{Queue: "other"}},
		"forwarded with a body":  {ID: "1", Origin: from, Body: []byte("x")},
		"forwarded with its key": {ID: "1", Origin: from, OrderingKey: "x"},
	} {
		ids[name] = deduplicationID("a", m)
	}
	idtest.Distinct(t, ids)
	for _, m := range []*broker.Message{{}, {ID: "1", Origin: broker.Origin{Queue: "in", Key: "a"}}} {
		if id := deduplicationID("a", m); id != "" {
			t.Errorf("the stream may drop %+v by the id %q", m, id)
		}
	}
}

func TestPartsOfDifferentCopiesShareNoID(t *testing.T) {
	id := func(copyID, whole string, size int) string {
		return partsID(&nats.Msg{Header: nats.Header{headerNatsID: {copyID}}}, []byte(whole), size)
	}
	idtest.Distinct(t, map[string]string{
		"first": id("1", "a", 1), "id": id("2", "a", 1), "content": id("1", "b", 1), "size": id("1", "a", 2),
		"without an id": id("", "a", 1), "also without an id": id("", "a", 1),
	})
}
