package queues

import "github.com/holdfast-mq/holdfast/broker"

// InPlaceLister is a driver whose scans also show failed messages that wait in place: see [broker.Stored].InPlace.
type InPlaceLister interface {
	// InPlaceQueues returns the queues that list the held and the retrying ones of a work queue.
	InPlaceQueues(queue string) (hold, retry string)
}

// RefusalInPlace returns the refusal to remove, change or redirect m if it waits in place, and otherwise "".
func RefusalInPlace(m *broker.Stored) string {
	if m.InPlace == "" {
		return ""
	}
	return InPlace.Refusef("%s", m.InPlace)
}
