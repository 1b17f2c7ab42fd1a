package management

import (
	"slices"
	"strings"
	"testing"
)

func TestDeprecated_rates_are_read(t *testing.T) {
	const answer = `[{"name": "a", "vhost": "/", "idle_since": "2026-11-30 03:00:00", "message_stats": {
		"publish_details": {"rate": 1}, "deliver_get_details": {"rate": 2}, "ack_details": {"rate": 3},
		"redeliver_details": {"rate": 4}, "publish_in_details": {"rate": 5}, "publish_out_details": {"rate": 0.5}}}]`
	a := &fakeAPI{answers: map[string]string{"queues": answer, "exchanges": answer, "channels": answer}}
	s, err := a.client(t, "").Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Queues[0].Rates; got != (QueueRates{Publish: 1, Deliver: 2, Ack: 3, Return: 4}) {
		t.Errorf("%+v", got)
	}
	if e := s.Exchanges[0]; e.InRate != 5 || e.OutRate != 0.5 {
		t.Errorf("%+v", e)
	}
	if c := s.Channels[0]; c.PublishRate != 1 || c.AckRate != 3 || c.IdleSince.Day() != 30 {
		t.Errorf("%+v", c)
	}
	if !slices.ContainsFunc(a.asked, func(uri string) bool {
		return strings.HasPrefix(uri, "/api/channels") && strings.Contains(uri, "idle_since")
	}) {
		t.Errorf("idle_since of channels was not requested: %v", a.asked)
	}
}
