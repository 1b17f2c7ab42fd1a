package storesession

import (
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/triage"
)

// Hide takes out of a message from the database what the configuration hides. A console has done that itself.
func (d *Session) Hide(m *storebackend.Message, show triage.Detail) {
	if d.Remote() {
		return
	}
	hiding := d.Hiding()
	m.Entry = hiding.Entry(m.Stored, show)
	m.Error = hiding.Text(m.Stored, m.Error)
	m.Stored = hiding.Stored(m.Stored)
}
