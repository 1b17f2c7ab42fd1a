package failures

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// brakeSigns collects what a batch of messages shows about brakes. A consumer's brake pauses it when most messages
// fail, and leaves a header on the messages that it parks around that time. The last such sign of each source queue is
// kept.
type brakeSigns map[Source]incident.BrakeSign

func (signs brakeSigns) add(grouper *messageGrouper, b *bin, m *parsedMessage) {
	c := m.Capture // the failure headers
	wasParked := c != nil && c.Reason != ""
	if wasParked && c.Brake != "" {
		signs[grouper.sourceOf(m)] = incident.BrakeSign{At: m.failedAt.UTC(), Group: grouper.group(b.group).Root, On: c.Brake == broker.BrakeOn}
	}
}

func (signs brakeSigns) save(t *tx) {
	if len(signs) == 0 {
		return
	}
	brakes := loadSettings[incident.Brakes](t, failuredb.SettingBrakes)[failuredb.SettingBrakes]
	if brakes == nil {
		brakes = incident.Brakes{}
	}
	for in, sign := range signs {
		brakes.Add(incident.Source(in), sign, t.Now)
	}
	t.SaveSetting(failuredb.SettingBrakes, brakes)
}
