package sift

import (
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// Formats holds the settings that a driver attaches to each stored message that it reads. They can change while it
// works, because serve keeps its connections through a reload. The zero value attaches none.
type Formats struct {
	atomic.Pointer[formats.Formats]
}

// Attach gives m the settings, and returns it.
func (f *Formats) Attach(m *broker.Stored) *broker.Stored {
	m.Message.Formats = f.Load()
	return m
}
