//go:build servers && unix

package packages

import (
	"bytes"
	"context"
	"maps"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// passedHeadersWays is how many messages testdata/clients/passed_headers sends for each one that it gets. Each has the
// received headers, with a new text in "changed", and the text of "binary" in "own".
const passedHeadersWays = 6

const binaryAsText = "base64:/wA="

var (
	binaryHeader = []byte{0xff, 0}
	longHeader   = bytes.Repeat([]byte{0xfe}, 2000)
)

func (p *project) passHeadersOn(queue, destination string) *program {
	p.useDatabase()
	return p.start(filepath.Join(p.copyPrograms("testdata/clients"), "passed_headers"+p.extension), queue, destination)
}

func TestPassedHeaders_keep_their_types_on_RabbitMQ(t *testing.T) {
	inBoth(t, newSourceProject, func(t *testing.T, p *project) {
		sent := amqp.Table{
			"binary": binaryHeader, "long": longHeader, "nul": "a\x00", "bytes": []byte("text"), "looks": "base64:AA==", "changed": int32(1),
			"big": int64(1<<62 + 1), "small": int16(7), "flag": true, "price": amqp.Decimal{Scale: 2, Value: 150},
			"at": time.Unix(1e9, 0), "list": []any{"a", int32(1)}, "table": amqp.Table{"n": 1.5},
		}
		want := maps.Clone(sent)
		want["changed"], want["own"] = "2", binaryAsText
		p.send("in")
		p.send("out")
		must(t, p.channel.ExchangeDeclare("out", amqp.ExchangeFanout, true, false, false, false, nil))
		must(t, p.channel.QueueBind("out", "", "out", false, nil))
		p.publish("in", amqp.Publishing{MessageId: "1", Body: []byte("1"), Headers: sent})
		app := p.passHeadersOn("in", "out")
		for range passedHeadersWays {
			m := p.take("out")
			for name, value := range want {
				if !reflect.DeepEqual(m.Headers[name], value) {
					t.Errorf("through %s, %s arrives as the %T %.40v", m.Body, name, m.Headers[name], m.Headers[name])
				}
			}
		}
		app.stop()
	})
}

func TestPassedHeaders_keep_their_bytes_and_repeats_on_Kafka(t *testing.T) {
	inBoth(t, newEmbeddedProject, func(t *testing.T, p *project) {
		server := testenv.NeedKafka(t, "kafka4")
		p.env = append(p.env, "HOLDFAST_BROKER="+server.URL)
		in, out := "in"+testenv.RandomName(26), "out"+testenv.RandomName(26)
		client, err := kgo.NewClient(kgo.SeedBrokers(server.Address))
		must(t, err)
		defer client.Close()
		_, err = kadm.NewClient(client).CreateTopics(t.Context(), 1, 1, nil, in, out)
		must(t, err)
		client.AddConsumeTopics(out)

		want := map[string][][]byte{
			"binary": {binaryHeader}, "long": {longHeader}, "nul": {{0, 0, 0, 7}}, "looks": {[]byte("base64:AA==")}, "changed": {binaryHeader},
			"repeated": {[]byte("a"), binaryHeader, nil}, "json": {[]byte(`["a","b"]`)},
		}
		record := &kgo.Record{Topic: in, Value: []byte("1")}
		for name, values := range want {
			for _, value := range values {
				record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: value})
			}
		}
		must(t, client.ProduceSync(t.Context(), record).FirstErr())
		want["changed"], want["own"] = [][]byte{[]byte("2")}, [][]byte{[]byte(binaryAsText)}

		app := p.passHeadersOn(in+"/"+in, out)
		for _, r := range takeRecords(t, client, passedHeadersWays) {
			got := map[string][][]byte{}
			for _, h := range r.Headers {
				got[h.Key] = append(got[h.Key], h.Value)
			}
			for name, values := range want {
				if !reflect.DeepEqual(got[name], values) {
					t.Errorf("through %s, %s arrives as %.40q", r.Value, name, got[name])
				}
			}
		}
		app.stop()
	})
}

func takeRecords(t *testing.T, client *kgo.Client, count int) (records []*kgo.Record) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for len(records) < count {
		records = append(records, client.PollFetches(ctx).Records()...)
		must(t, ctx.Err())
	}
	return records
}
