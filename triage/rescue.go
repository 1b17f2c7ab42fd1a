package triage

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/rescue"
)

// RescueTo returns a [broker.Rescue] that writes a new file in dir, for [Import]. Only its owner may read it.
// If dir is empty or cannot be written, the file is in the temporary folder.
func RescueTo(dir string) broker.Rescue { return rescue.To(dir, rescuedEntry) }

var defaultRescue = rescue.Logged(rescuedEntry)

func rescuedEntry(m *broker.Stored) any { return NewEntry(m, Detail{Headers: true, Body: true}) }
