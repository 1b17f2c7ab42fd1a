package consumecmd

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
)

func TestOrderBy_reads_the_field(t *testing.T) {
	m := &holdfast.Message{
		Body:    []byte(`{"Customer": {"id": 9007199254740993}, "none": null}`),
		Headers: map[string]any{"Tenant": int32(7), "ce.subject": []byte("s")},
		Origin:  holdfast.Origin{Key: "k"}, CorrelationID: "c", OrderingKey: "o",
	}
	for field, want := range map[string]string{
		"body.customer.id": "9007199254740993", "header.tenant": "7", "header.ce.subject": "s", "key": "k", "correlation_id": "c",
		"ordering_key": "o", "body.none": "", "body.customer.id.more": "",
	} {
		q, log := newQueueFlags("orders"), new(strings.Builder)
		if err := q.flags.Parse([]string{"--exec", "x", "--strict-order", "--order-by", field}); err != nil {
			t.Fatal(err)
		}
		cfg, _, err := q.buildConsumerConfig(nil, nil, slog.New(slog.NewTextHandler(log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		if got := cfg.OrderBy(m); got != want || !cfg.StrictOrder || (want == "") != strings.Contains(log.String(), field) {
			t.Errorf("%s is %q, not %q; log: %s", field, got, want, log)
		}
	}
}

func TestOrderBy_gives_unreadable_bodies_one_key(t *testing.T) {
	q, log := newQueueFlags("orders"), new(strings.Builder)
	if err := q.flags.Parse([]string{"--exec", "x", "--order-by", "body.id"}); err != nil {
		t.Fatal(err)
	}
	cfg, _, err := q.buildConsumerConfig(nil, nil, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	first := cfg.OrderBy(&holdfast.Message{Body: []byte("\x00\x00\x00\x00\x07\x02")})
	second := cfg.OrderBy(&holdfast.Message{Body: []byte("\x00\x00\x00\x00\x07\x04")})
	if first == "" || first != second || !strings.Contains(log.String(), "HOLDFAST_SCHEMA_REGISTRY") {
		t.Errorf("the keys are %q and %q; log: %s", first, second, log)
	}
}

func TestOrderBy_refuses_other_names(t *testing.T) {
	for _, field := range []string{"customer", "body.", "headers.x"} {
		q := newQueueFlags("orders")
		if err := q.flags.Parse([]string{"--exec", "x", "--order-by", field}); err != nil {
			t.Fatal(err)
		}
		if err := q.validateAndFill(); err == nil || !strings.Contains(err.Error(), "body.FIELD") {
			t.Errorf("%s: %v", field, err)
		}
	}
}
