package triage_test

import (
	"os"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv/wholemessage"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestRescue_saves_each_message_whole(t *testing.T) {
	want := wholemessage.New(t, wholemessage.TypedHeaders())
	const dropped = 2
	path, err := triage.RescueTo(t.TempDir())(func(yield func(*broker.Stored, error) bool) {
		for position := range dropped {
			if !yield(&broker.Stored{Queue: "orders.dlq", Position: position, Message: want}, nil) {
				return
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	saved := 0
	err = triage.ReadExport(file, func(got *broker.Stored) error {
		saved++
		wholemessage.CheckStored(t, got, want)
		return nil
	})
	if err != nil || saved != dropped {
		t.Errorf("the file has %d of %d messages: %v", saved, dropped, err)
	}
}
