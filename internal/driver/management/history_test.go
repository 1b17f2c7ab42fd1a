package management

import (
	"testing"
	"time"
)

// TestPast leaves out the minutes of which it is not known what was finished, and knows
// one that is gone.
func TestPast(t *testing.T) {
	a := &fakeAPI{codes: map[string]int{"queues///gone": 404}, answers: map[string]string{
		"queues///orders": `{"message_stats": {
				"ack_details": {"rate": 0, "samples": [{"sample": 7, "timestamp": 120000}, {"sample": 5, "timestamp": 60000}]},
				"deliver_no_ack_details": {"samples": [{"sample": 1, "timestamp": 120000}]},
				"get_no_ack_details": {"samples": [{"sample": 1, "timestamp": 120000}]}},
			"messages_details": {"samples": [{"sample": 4, "timestamp": 180000}, {"sample": 3, "timestamp": 120000}]}}`,
		"channels/c (1)": `{"message_stats": {"ack_details": {"samples": [{"sample": 1, "timestamp": 60000}]}}}`,
	}}
	c := a.client(t, "")
	past, err := c.Past(t.Context(), PathOfQueue("/", "orders"))
	if err != nil || len(past) != 2 || past[0] != (Minute{At: time.Unix(60, 0).UTC(), Finished: 5, Messages: -1}) ||
		past[1] != (Minute{At: time.Unix(120, 0).UTC(), Finished: 9, Messages: 3}) {
		t.Errorf("%+v, %v", past, err)
	}
	if past, err = c.Past(t.Context(), PathOfChannel("c (1)")); err != nil || len(past) != 1 || past[0].Messages != -1 {
		t.Errorf("a channel: %+v, %v", past, err)
	}
	if past, err = c.Past(t.Context(), PathOfQueue("/", "gone")); err != nil || len(past) != 0 {
		t.Errorf("one that is gone: %+v, %v", past, err)
	}
}
