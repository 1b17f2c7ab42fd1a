package triage

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/rescue"
)

// RescueTo returns a [broker.Rescue], which saves the messages that RabbitMQ has dropped at their delivery limit during
// a scan. It writes them to a new file in dir, which [Import] can read. Only the file's owner may read it. If dir is
// empty or cannot be written, the file is in the temporary folder.
func RescueTo(dir string) broker.Rescue { return rescue.To(dir, rescuedEntry) }

var defaultRescue = rescue.Logged(rescuedEntry)

func rescuedEntry(m *broker.Stored) any { return NewEntry(m, Detail{Headers: true, Body: true}) }
