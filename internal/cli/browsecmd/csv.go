package browsecmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/triage"
)

// messageCSV writes the messages of a scan.
type messageCSV struct {
	*csvlist.Writer
	session *queuesession.Session
	fields  []string
	hiding  *cmdutil.Hiding
}

// newMessageCSV warns if the rules of a store are unknown, because a file is made to be passed on.
func newMessageCSV(w *csvlist.Writer, at *queuesession.Session, fields []string) *messageCSV {
	c := &messageCSV{Writer: w, session: at, fields: fields, hiding: at.Runtime.Hiding()}
	if err := at.Broker.StoreErr; at.Broker.Store == nil && err != nil && !cmdutil.IsAny(err, storesession.ErrNotConfigured, failures.ErrNoStore) {
		at.Runtime.Warnf("the failure store cannot be read, so this file does not hide the values that it hides")
	}
	return c
}

func (c *messageCSV) writeHeader() {
	c.Header(append([]string{"place", "position", "id", "failed_at", "queue", "group", "reason", "attempts", "error"}, c.fields...)...)
}

func (c *messageCSV) writeRow(m *broker.Stored) error {
	e := c.hiding.Entry(m, triage.Detail{})
	cells := []any{m.Queue, e.Position, triage.Name(m), e.FailedAt, e.OriginQueue, e.Group, queuesession.ReasonLabel(e), render.UnlessZero("", e.Attempt), c.hiding.Line(m)}
	if len(c.fields) > 0 {
		cells = append(cells, csvlist.FieldCells(c.Writer, c.hiding.Columns(m, &e), c.fields)...)
	}
	return c.Row(cells...)
}

// addSessionGaps puts into the file what the warnings have said.
func (c *messageCSV) addSessionGaps() {
	for _, gap := range c.session.Scope().NotRead {
		c.AddGap(gap)
	}
}

func (p *peekPrinter) writeCSV(ctx context.Context, at *queuesession.Session, source string, s triage.Selection, limit int) error {
	fields := p.chosen
	if len(fields) == 0 {
		fields = []string{"body"}
	}
	return p.WriteCSV(limit, func(w *csvlist.Writer) error {
		list := newMessageCSV(w, at, fields)
		list.writeHeader()
		defer list.addSessionGaps()
		err := at.Reader.BrowseEach(ctx, source, func(queue queuesession.Browsable) (bool, error) {
			queue.PrintHeading(p.Runtime)
			place := queue.Place
			depth := queue.Depth
			outcome, err := triage.List(ctx, at.Broker, place, triage.ListOptions{Select: s, Window: triage.WindowOf(depth), Ambiguous: true}, list.writeRow)
			csvlist.AddUnchecked(w, outcome.Unchecked)
			at.Coverage.RecordScan(place.Queue, outcome).Print(p.Runtime)
			if err == nil && outcome.Gone > 0 && !depth.Approximate {
				w.AddGap("somebody else took messages of " + place.Queue + " meanwhile")
			}
			if outcome.Unknown > 0 {
				w.AddGap(place.Queue + " has messages that do not say whose they are")
			}
			return false, err
		})
		at.Coverage.Gaps = append(at.Coverage.Gaps, at.Reader.NotBrowsed(ctx, w.Rows())...)
		return err
	})
}
