package browsecmd

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/triage"
)

// messageCSV writes the messages of a scan.
type messageCSV struct {
	*csvlist.Writer
	fields []string
	hiding *cmdutil.Hiding
}

// newMessageCSV warns if the rules of a store are unknown, because a file is made to be passed on.
func newMessageCSV(w *csvlist.Writer, at *queuesession.Session, fields []string) *messageCSV {
	c := &messageCSV{Writer: w, fields: fields, hiding: at.Runtime.Hiding()}
	if err := at.Broker.StoreErr; at.Broker.Store == nil && err != nil && !cmdutil.IsAny(err, storesession.ErrNotConfigured, failures.ErrNoStore) {
		at.Runtime.Warnf("the failure store cannot be read, so this file does not hide the values that it hides")
	}
	return c
}

func (c *messageCSV) begin() {
	c.Header(append([]string{"place", "position", "id", "failed_at", "queue", "group", "reason", "attempts", "error"}, c.fields...)...)
}

func (c *messageCSV) add(m *broker.Stored) error {
	e := c.hiding.Entry(m, triage.Detail{})
	cells := []any{m.Queue, e.Position, triage.Name(m), e.FailedAt, e.OriginQueue, e.Group, queuesession.ReasonLabel(e), render.UnlessZero("", e.Attempt), c.hiding.Line(m)}
	if len(c.fields) > 0 {
		cells = append(cells, csvlist.FieldCells(c.Writer, c.hiding.Columns(m, &e), c.fields)...)
	}
	return c.Row(cells...)
}

// addGaps puts into the file what the warnings have said.
func (c *messageCSV) addGaps(at *queuesession.Session) {
	for _, gap := range at.Scope().NotRead {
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
		list.begin()
		defer list.addGaps(at)
		err := at.Reader.BrowseEach(ctx, source, func(queue queuesession.Browsable) (bool, error) {
			queue.PrintHeading(p.Runtime)
			place := queue.Place
			depth := queue.Depth
			outcome, err := triage.List(ctx, at.Broker, place, triage.ListOptions{Select: s, Window: triage.WindowOf(depth), Ambiguous: true}, list.add)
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

// parkedCSV writes the groups of parked, or its messages.
type parkedCSV struct {
	*messageCSV
	examples map[string]string // of each group, without hidden values; nil in a list of messages
}

func (c *parkedCSV) add(m *broker.Stored, group string) error {
	if c.examples == nil {
		return c.messageCSV.add(m)
	}
	if _, known := c.examples[group]; !known {
		c.examples[group] = c.hiding.Line(m)
	}
	return nil
}

func (c *parkedCSV) writeGroups(groups []*triage.Group) (err error) {
	c.Header("group", "messages", "example", "queues", "first_failed_at", "last_failed_at")
	for _, g := range groups {
		example := c.examples[g.ID]
		for _, id := range g.Joined {
			example = cmp.Or(example, c.examples[id])
		}
		err = cmp.Or(err, c.Row(g.ID, g.Count, example, strings.Join(slices.Sorted(maps.Keys(g.Queues)), ", "), g.First, g.Last))
	}
	return err
}

func (l *parkedListing) writeCSV(ctx context.Context, b app.Broker) error {
	var failed error
	err := l.WriteCSV(0, func(w *csvlist.Writer) error {
		l.csv = &parkedCSV{messageCSV: newMessageCSV(w, l.session, nil)}
		if l.listMessages {
			l.csv.begin()
		} else {
			l.csv.examples = map[string]string{}
		}
		err := l.run(ctx, b)
		if err != nil && (l.seen == 0 || ctx.Err() != nil) {
			return err
		}
		failed = err // each queue that failed is a gap
		for _, gap := range l.allGaps() {
			w.AddGap(gap.String())
		}
		if l.unchecked > 0 {
			w.AddGap(coverage.Unchecked)
		}
		l.csv.addGaps(l.session)
		if l.listMessages {
			return nil
		}
		return l.csv.writeGroups(l.groups.Sorted())
	})
	return errors.Join(failed, err)
}
