package dlqformat

import "testing"

func TestPubSubShowsTheErrorOfATransform(t *testing.T) {
	const why = "TypeError: Cannot read properties of undefined"
	record, ok := pubSub.read(DeadLetter{Headers: map[string]any{
		"CloudPubSubDeadLetterSourceSubscription": "orders", "CloudPubSubDeadLetterSourceSMTErrorMessage": why,
	}})
	if !ok || record.Error != why {
		t.Errorf("got %+v", record)
	}
}
