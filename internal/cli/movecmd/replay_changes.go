package movecmd

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/triage"
)

// replayEditor applies --set and the like to messages in a queue, and shows the first few differences.
type replayEditor struct {
	r       *cmdutil.Runtime
	changes patch.Patch
	author  string
	shown   map[int]bool // by position, because the count and the replay see the same messages
}

func (e *replayEditor) change(m *broker.Stored, a broker.Action) (_ *broker.Message, refusal string) {
	edited, err := e.changes.Apply(m, e.r.Hiding().Rules)
	if err != nil {
		return nil, err.Error()
	}
	e.changes.Stamp(m.Message, a, e.author)
	if len(e.shown) < failures.Samples && !e.shown[m.Position] {
		e.shown[m.Position] = true
		e.r.Notef("message #%d:", m.Position+1)
		for _, line := range e.r.Hiding().PatchDiff(m, e.changes) {
			e.r.Notef("%s", line)
		}
	}
	return edited.Message, ""
}

// warnOfEarlierEdit warns once. Only a failure store could send the original.
func (v *replayPart) warnOfEarlierEdit(m *broker.Stored) {
	if what := m.Message.Headers[broker.HeaderEdited]; what != nil && !v.warnedOfEdit {
		v.warnedOfEdit = true
		v.Warnf("an earlier edit stays in the copies, because the broker has no originals: #%d has %.200q", m.Position+1, triage.Text(what))
	}
}
