package triage

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/rescue"
)

// RescueTo returns a [broker.Rescue]. A scan can count as a delivery on RabbitMQ, which drops a message at its delivery
// limit. The rescue saves those that the driver cannot put back, to a new file in dir that [Import] can read. Only the
// file's owner may read it. If dir is empty or cannot be written, the file is in the temporary folder.
func RescueTo(dir string) broker.Rescue { return rescue.To(dir, rescuedEntry) }

// defaultRescue is the rescue of this package's scans. It writes to the temporary folder, and logs the file's name.
var defaultRescue = rescue.Logged(rescuedEntry)

func rescuedEntry(m *broker.Stored) any { return NewEntry(m, Detail{Headers: true, Body: true}) }
