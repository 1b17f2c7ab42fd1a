package rabbitmq

import (
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestStrip(t *testing.T) {
	t.Parallel()
	headers := amqp.Table{
		"x-death": nil, "x-first-death-queue": "", "x-first-death-anything": "", "x-last-death-reason": "", "x-delivery-count": 1,
		"x-acquired-count": 1, headerSeq: 1, "x-custom": 1, "x-deaths": 1, broker.HeaderID: "id", broker.HeaderReason: "verdict",
		broker.HeaderExpiration: "1", broker.HeaderReplayID: "r", broker.HeaderReplays: 1, headerUserID: "u", headerCut: nil,
		"originalTopic": "", "originalMessageType": "", "rejectionReason": "", "rejectionMessage": "", "rejectionTimestamp": "",
		"RejectionReason": "another library's",
	}
	before := maps.Clone(headers)
	rejection := []string{"originalMessageType", "originalTopic", "rejectionMessage", "rejectionReason", "rejectionTimestamp"}
	ours := []string{broker.HeaderExpiration, broker.HeaderReplayID, broker.HeaderReplays, headerUserID, headerCut}
	plain := []string{"RejectionReason", "x-custom", "x-deaths"}
	for name, c := range map[string]struct {
		want   func(string) bool
		result []string
	}{
		"a copy":      {keptOnCopy, slices.Concat(plain, rejection, ours)},
		"a fresh one": {func(name string) bool { return keptOnFreshCopy(new(broker.Message), name) }, append(plain, broker.HeaderExpiration, headerUserID, headerCut)},
	} {
		got := slices.Sorted(maps.Keys(filterHeaders(headers, c.want)))
		slices.Sort(c.result)
		if !slices.Equal(got, c.result) {
			t.Errorf("%s: %v, want %v", name, got, c.result)
		}
	}
	if !reflect.DeepEqual(headers, before) {
		t.Error("the original was changed")
	}
}

func TestCopyKeepsProperties(t *testing.T) {
	t.Parallel()
	l := messageWithHeaders(amqp.Table{"a": "b"})
	l.expiration, l.userID, l.priority = "60000", "producer", 5
	m := l.publishing(amqp.Table{}, "holdfast")
	if m.Expiration != "" || m.Headers[broker.HeaderExpiration] != "60000" {
		t.Errorf("expiration %q, headers %v", m.Expiration, m.Headers)
	}
	if m.UserId != "" || m.Headers[headerUserID] != "producer" {
		t.Errorf("user id %q, headers %v", m.UserId, m.Headers)
	}
	if m.DeliveryMode != amqp.Persistent || m.Priority != 5 {
		t.Errorf("mode %d, priority %d", m.DeliveryMode, m.Priority)
	}
	if m := l.publishing(amqp.Table{}, "producer"); m.UserId != "producer" {
		t.Error("our own user id was taken away")
	}
}

func TestFirstDeath(t *testing.T) {
	t.Parallel()
	entry := func(queue, reason, exchange, key string) amqp.Table {
		return amqp.Table{"queue": queue, "reason": reason, "exchange": exchange, "routing-keys": []any{key}}
	}
	oldest := entry("orders", "rejected", "shop", "order.new")
	oldest["original-expiration"] = "60"
	two := []any{entry("retry", "expired", "dlx", "retry"), oldest}
	for name, c := range map[string]struct {
		headers amqp.Table
		want    deathRecord
		ok      bool
	}{
		"none":          {amqp.Table{"a": "b"}, deathRecord{}, false},
		"no list":       {amqp.Table{"x-death": "x"}, deathRecord{}, false},
		"odd entries":   {amqp.Table{"x-death": []any{"x", 1, nil}}, deathRecord{}, false},
		"the oldest":    {amqp.Table{"x-death": two}, deathRecord{broker.Origin{Exchange: "shop", Key: "order.new", Queue: "orders"}, "rejected", "60", false}, true},
		"after a delay": {amqp.Table{"x-death": two, "x-first-death-queue": "retry", "x-first-death-reason": "expired"}, deathRecord{broker.Origin{Exchange: "shop", Key: "order.new", Queue: "orders"}, "rejected", "", true}, true},
		"no keys":       {amqp.Table{"x-death": []any{amqp.Table{"queue": "q", "reason": "maxlen"}}}, deathRecord{broker.Origin{Queue: "q"}, "maxlen", "", false}, true},
	} {
		got, ok := firstDeath(c.headers)
		if ok != c.ok || got != c.want {
			t.Errorf("%s: %+v, %v", name, got, ok)
		}
	}
}

// A returned copy that is not recognised counts as routed, and its original is removed.
func TestSeqIsFoundOnACopyForWatermill(t *testing.T) {
	t.Parallel()
	headers := amqp.Table{"_watermill_message_uuid": "u", "own": int64(1), broker.HeaderReplays: int64(2)}
	setSeq(headers, 7)
	want := amqp.Table{"_watermill_message_uuid": "u", "own": int64(1), broker.HeaderReplays: "2", headerSeq: "7"}
	if seq, ours := seqOf(headers); seq != 7 || !ours || !maps.Equal(headers, want) {
		t.Errorf("number %d, %v in %#v", seq, ours, headers)
	}
}

func TestParseLongestExpiration(t *testing.T) {
	const tenYears = 10 * 365 * 24 * time.Hour
	if got := parseExpiration(formatExpiration(tenYears)); got != tenYears {
		t.Errorf("got %v, want %v", got, tenYears)
	}
}

// A producer that uses our prefix must not get the room that the sanitizer reserves for our headers.
func TestSanitizerPrefersOnlyOurHeaders(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{headerSeq: true, broker.HeaderID: true, broker.HeaderPrefix + "aa": false, "own": false} {
		if got := ownHeaders.Match(name); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
