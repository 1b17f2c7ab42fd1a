package movecmd

import (
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// warnUnmatched warns if a filter has left out every message. That is no error, because scripts repeat filtered commands.
func warnUnmatched(r *cmdutil.Runtime, queue string, s triage.Selection, o triage.Outcome) {
	if !s.Empty() && o.Unmatched > o.Unchecked.Count && o.Moved+o.Refused+o.Failed+o.Gone+o.Left() == 0 {
		r.Warnf("%s: the filter matches none of %s%s", queue, textfmt.Count(o.Unmatched-o.Unchecked.Count, "failed message"), queuesession.NoMatchHint(s))
	}
}

// preview says what a selection takes from a queue, and shows its first messages.
type preview struct {
	r         *cmdutil.Runtime
	selection triage.Selection
	shown     int
}

func (p *preview) describe() {
	if !p.selection.Empty() && !p.r.JSON() {
		p.r.Notef("selects %s", render.Printable(queuesession.FilterOf(p.selection).Describe(time.Now())))
	}
}

func (p *preview) add(m *broker.Stored) {
	p.shown++
	if p.shown == 1 {
		p.describe()
	}
	if p.shown <= failures.Samples && !p.r.JSON() {
		e := triage.NewEntry(m, triage.Detail{})
		failure := p.r.Hiding().Text(m, fingerprint.Line(e.Error))
		p.r.Notef("  such as #%d %s key %q%s%s", e.Position, render.Printable(render.OrDash(triage.Name(m))), e.Key, comparedValues(p.selection, p.r.Hiding().Stored(m)), render.UnlessZero(": ", render.Printable(broker.CutText(failure, 80))))
	}
}

// comparedValues returns the fields of m that s compares, for a line of a preview.
func comparedValues(s triage.Selection, m *broker.Stored) string {
	root, err := filter.Parse(string(queuesession.FilterOf(s)), time.Now())
	if err != nil { // the flags allow more wildcards than a filter does
		return ""
	}
	seen := filter.Message{
		Format:  triage.Text,
		Headers: func() any { return dlqformat.DecodedHeaders(m.Message.Headers, m.Message.Body) },
		Body:    sync.OnceValue(func() content.Body { return content.Decode(m.Message) }),
	}
	return render.UnlessZero(", where ", render.Printable(seen.Compared(root)))
}
