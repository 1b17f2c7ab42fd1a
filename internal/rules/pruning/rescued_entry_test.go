package pruning_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/pruning"
	"github.com/holdfast-mq/holdfast/internal/testenv/wholemessage"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestList_rescues_a_dropped_message_whole(t *testing.T) {
	want := wholemessage.New(t, wholemessage.TypedHeaders())
	saved := 0
	err := triage.ReadExport(pruning.RescueWithList(t, &broker.Stored{Queue: "orders.parked", Message: want}), func(got *broker.Stored) error {
		saved++
		wholemessage.CheckStored(t, got, want)
		return nil
	})
	if err != nil || saved != 1 {
		t.Errorf("the file has %d messages: %v", saved, err)
	}
}
