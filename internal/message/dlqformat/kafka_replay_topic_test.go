package dlqformat

import "testing"

func TestOrigin_of_a_copy_that_failed_in_a_replay_topic(t *testing.T) {
	for _, c := range []struct {
		deadLetterQueue, claimed, sentTo, want string
		proven                                 bool
	}{
		{"orders-dlt", "orders.replay.billing/billing", "", "orders/billing", true},
		{"orders.replay.billing-dlt", "orders.replay.billing/billing", "", "orders/billing", true},
		{"orders-dlt", "orders.replay.eu_billing/eu/billing", "", "orders/eu/billing", true},
		{"orders-dlt", "orders.replay.billing", "orders/billing", "orders/billing", true},
		{"orders-dlt", "admin.replay.root/root", "", "admin/root", false},
		{"orders-dlt", "orders", "admin/root", "orders", true},
		{"game.replay.saved-dlt", "game.replay.saved/billing", "", "game.replay.saved/billing", true},
		{"game.replay.saved-dlt", "game.replay.saved", "", "game.replay.saved", true},
	} {
		got := Origin(DeadLetter{Queue: c.deadLetterQueue, Headers: map[string]any{
			kafkaPositionHeader: c.deadLetterQueue + "/0/0@1", "x-original-queue": c.claimed, replayedToHeader: c.sentTo,
		}})
		if got.Queue != c.want || got.Owns(c.deadLetterQueue) != c.proven {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
