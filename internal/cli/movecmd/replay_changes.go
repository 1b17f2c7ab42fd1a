package movecmd

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/triage"
)

// replayEditor applies --set, --remove and --rename to messages in a queue, and shows the first few differences.
type replayEditor struct {
	r       *cmdutil.Runtime
	changes patch.Patch
	author  string
	shown   map[int]bool // by position, because the count and the replay see the same messages
}

func (e *replayEditor) change(m *broker.Stored, a broker.Action) (_ *broker.Message, refusal string) {
	edited, err := e.changes.Apply(m, redact.Rules{})
	if err != nil {
		return nil, err.Error()
	}
	e.changes.Stamp(m.Message, a, e.author)
	if len(e.shown) < failures.Samples && !e.shown[m.Position] {
		e.shown[m.Position] = true
		e.r.Notef("message #%d:", m.Position+1)
		for _, line := range e.changes.Diff(m, redact.Rules{}) {
			e.r.Notef("%s", line)
		}
	}
	return edited.Message, ""
}

// checkChangesAndSchedule needs neither a broker nor a store.
func (f *replayFlags) checkChangesAndSchedule() error {
	if _, err := f.changes.Parse(); err != nil {
		return err
	}
	if len(f.changes) > 0 && f.to == string(triage.RouteOrigin) {
		return cmdutil.Usagef("an edited copy goes only to its own queue: leave out --to origin")
	}
	return plancmd.CheckSchedule(f.schedule)
}
