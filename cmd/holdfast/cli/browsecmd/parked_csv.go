package browsecmd

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/triage"
)

// writeParkedCSV is the rest of [parked] for --output csv. Its steps run inside [cmdutil.Runtime.WriteCSV], which
// prints the file only once they have succeeded. If only some queues cannot be read, the file is printed and names
// them, and then the command fails.
func writeParkedCSV(ctx context.Context, session *queuesession.Session, req *parkedRequest) error {
	r := session.Runtime
	var queueErrors error
	err := r.WriteCSV(0, func(w *csvlist.Writer) error { // --limit is for each queue, so the file has no limit of its own.
		file := newParkedCSV(w, session, req)
		found, err := findQueues(ctx, session, req)
		found.notices.Print(r)
		if err != nil {
			return err
		}
		scan := scanQueues(ctx, session, req, found, nil, file) // CSV does not look for blocked consumers.
		if scan.hasOnlyErrors() {
			return scan.joinErrors()
		}
		findRemovalWarnings(ctx, session, scan.browsed).Print(r)
		printNotes(r, leftOutNotes(scan))
		if scan.hasNoFailures() {
			session.Broker.FindGroupsInStore(ctx, req.selection.Groups).Print(r)
		}
		isEmptyOrInterrupted := scan.listed == 0 || ctx.Err() != nil
		if len(scan.errs) > 0 && isEmptyOrInterrupted {
			return scan.joinErrors()
		}
		queueErrors = scan.joinErrors()
		return file.finish(scan)
	})
	return errors.Join(queueErrors, err)
}

// parkedCSV writes a row for each group of messages that have the same error, or with --messages for each message.
type parkedCSV struct {
	*messageCSV
	listsMessages bool
	groups        *groupblock.Collector
	examples      map[string]string // by group id: the first error of the group, with its secrets masked
}

func newParkedCSV(w *csvlist.Writer, session *queuesession.Session, req *parkedRequest) parkedCSV {
	c := parkedCSV{
		messageCSV: newMessageCSV(w, session, nil), listsMessages: req.listMessages,
		groups: groupblock.NewCollector(session.Runtime), examples: map[string]string{},
	}
	if c.listsMessages {
		c.writeHeader()
	}
	return c
}

func (c parkedCSV) addMessage(_ queuesession.ListedQueue, m *broker.Stored, e triage.Entry) error {
	if c.listsMessages {
		return c.writeRow(m)
	}
	c.groups.Add(m)
	if _, known := c.examples[e.Group]; !known {
		c.examples[e.Group] = c.hiding.Line(m)
	}
	return nil
}

func (parkedCSV) endQueue(*queueRead) error { return nil }

// finish adds what was not read, and the groups.
func (c parkedCSV) finish(scan *scanResult) (err error) {
	for _, gap := range scan.allGaps() {
		c.AddGap(gap.String())
	}
	if scan.hasUndecidedByFilter() {
		c.AddGap(coverage.Unchecked)
	}
	c.addSessionGaps()
	if c.listsMessages {
		return nil
	}
	c.Header("group", "messages", "example", "queues", "first_failed_at", "last_failed_at")
	for _, g := range c.groups.Sorted() {
		example := c.examples[g.ID]
		for _, id := range g.Joined { // g may consist of similar groups, and examples has their ids.
			example = cmp.Or(example, c.examples[id])
		}
		rowErr := c.Row(g.ID, g.Count, example, strings.Join(sortedKeys(g.Queues), ", "), g.First, g.Last)
		err = cmp.Or(err, rowErr)
	}
	return err
}
