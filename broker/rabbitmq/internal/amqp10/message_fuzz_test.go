package amqp10

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

// FuzzForeign: whoever may publish over AMQP 1.0 writes these bytes. They are read whatever they are, and
// what is read can be published.
func FuzzForeign(f *testing.F) {
	uuid := append([]byte{kindUUID}, "0123456789abcdef"...)
	for _, v := range [][]byte{
		uuid,
		{kindNull},
		{0x54, 0xff},
		{0x94},
		{kindDescribed, kindDescribed},
		{0xf0, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, kindNull},
		{0xa1, 0xff, 'a'},
		encodeList(sectionProperties, uuid)[3:], encodeText(0xb1, "text"),
	} {
		pair := append(encodeText(0xa3, "x-k")[:0:0], append([]byte{0xa3, 3, 'x', '-', 'k'}, v...)...)
		table := append([]byte{kindDescribed, kindUlong8, sectionAnnotations, 0xc1, byte(1 + len(pair)), 2}, pair...)
		f.Add(append(table, encodeText(0xb0, "rest")...))
		f.Add(encodeList(sectionProperties, v, v, v, v, v, v, v, v, v, v, v))
		f.Add(append(encodeList(sectionHeader, v, v, v), append([]byte{kindDescribed, kindUlong8, sectionData}, encodeText(0xb0, "body")...)...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m := Decode(b)
		if _, err := wire.ToTable(m.Headers); err != nil {
			t.Error(err)
		}
		if err := amqp.Table(m.Headers).Validate(); err != nil {
			t.Error(err)
		}
		for _, s := range []string{m.MessageId, m.CorrelationId, m.ReplyTo, m.ContentType, m.ContentEncoding, m.AppId, m.UserId, m.Exchange, m.RoutingKey} {
			if len(s) > wire.MaxShortString {
				t.Errorf("%d bytes", len(s))
			}
		}
	})
}
