package groupblock

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/triage"
)

// Leads finds a clue for each group whose messages have no error text, such as dead letters from a plain reject. That
// clue, the "lead", is a field value that most of the messages share. The map's key is the id of a group.
//
// It is separate from [Collector], because it decodes bodies, which JSON output and previews do not need.
type Leads map[string]*groupLead

type groupLead struct {
	counter columns.LeadCounter

	// isWithheld says that the group gets no lead. It is set if a message came from a web console that had masked its
	// secrets. The command then cannot tell whether another field repeats one of those secrets.
	isWithheld bool
}

// Add counts the masked field values of m, unless m has an error text. e describes m, and names its group.
func (all Leads) Add(hiding *cmdutil.Hiding, m *broker.Stored, e *triage.Entry) {
	if !columns.WantsLead(triage.Failure(m)) {
		return
	}
	group := all[e.Group]
	if group == nil {
		group = &groupLead{}
		all[e.Group] = group
	}
	if m.Native[cmdutil.MaskedByConsole] != "" {
		group.isWithheld = true
	}
	if !group.isWithheld {
		group.counter.Add(hiding.Columns(m, e))
	}
}

// Of returns the lead of g, or nil. A group without an error is never joined with other groups, so all its counts are
// under its own id.
func (all Leads) Of(g *triage.Group) *columns.Lead {
	group := all[g.ID]
	if group == nil || group.isWithheld {
		return nil
	}
	return group.counter.Lead(g.Title, int64(g.Count))
}
