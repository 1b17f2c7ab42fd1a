package jetstream

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

func TestDeadSubjectFilter(t *testing.T) {
	for subject, want := range map[string]string{
		"dlq.>": "dlq.>", "orders.DLQ": "*.DLQ", "eu.orders.dead-letter.7": "*.*.dead-letter.>",
		"payment.failed": "", "orders.a7DlQx": "", "orders.dlq-report": "", "$KV.dlq.key": "",
	} {
		if got := deadSubjectFilter(subject); got != want {
			t.Errorf("%s gives %q, not %q", subject, got, want)
		}
	}
}

func TestSubjectOfACopy(t *testing.T) {
	for name, c := range map[string]struct{ filter, key, header, value, want string }{
		"its own":                    {filter: ">", key: "orders.new", want: "orders.new"},
		"from a header":              {filter: ">", key: "dlq.x", header: "Shop-Original-Subject", value: "orders.new", want: "orders.new"},
		"without the word":           {filter: ">", key: "dlq.orders.new", want: "orders.new"},
		"the only one":               {filter: "orders.new", key: "dlq.x", want: "orders.new"},
		"not the dead letters again": {filter: ">", key: "orders.dlq"},
		"not read":                   {filter: "orders.paid.*", key: "orders.new"},
		"not stored":                 {filter: ">", key: "dlq.x", header: "original_subject", value: "mail.send"},
		"no wildcard":                {filter: ">", key: "dlq.x", header: "OriginalSubject", value: "orders.*"},
	} {
		reader := targetReader{filters: []string{c.filter}, subjects: []string{"orders.>"}}
		to, err := reader.subjectFor("ORDERS/billing", c.key, nats.Header{c.header: {c.value}})
		if to.Key != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: %q, %v", name, to.Key, err)
		}
	}
}

func TestAddActivity_blames_consumers_only_for_their_own_time(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		sinceAck, sinceDelivery, waited time.Duration
		redelivered                     int
		want                            bool
	}{
		"redelivered for ever":       {time.Hour, 0, time.Hour, 3, true},
		"behind, and moving":         {time.Second, 0, time.Hour, 1, false},
		"a burst after a quiet hour": {time.Hour, 0, time.Second, 1, false},
		"just started":               {time.Hour, 0, time.Hour, 0, false},
		"hung with all it may have":  {time.Hour, time.Hour, time.Hour, 0, true},
	} {
		info := &jetstream.ConsumerInfo{
			Config:    jetstream.ConsumerConfig{MaxAckPending: 3, AckWait: 30 * time.Second},
			Delivered: jetstream.SequenceInfo{Last: new(now.Add(-c.sinceDelivery))}, AckFloor: jetstream.SequenceInfo{Last: new(now.Add(-c.sinceAck))},
			NumAckPending: 3, NumPending: 21, NumRedelivered: c.redelivered, TimeStamp: now,
		}
		var sample flow.Sample
		addActivity(&sample, info, nil)
		if hasStoodForLong := min(sample.Past.SinceFinished, c.waited) > time.Minute; hasStoodForLong != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}
