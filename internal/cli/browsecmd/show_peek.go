package browsecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/searchcmd"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/triage"
)

// NewShow returns the command holdfast show.
func NewShow(r *cmdutil.Runtime) *cobra.Command {
	var where queuesession.Flags
	var body bool
	cmd := &cobra.Command{
		Use:   "show NUMBER | ID | Q ID",
		Short: "Show everything about one message, from the failure store or from the queue Q",
		Long: "Show prints the error and the body of one message, and then all else that is known. NUMBER is its number\n" +
			"in the failure store. ID is its id, the first 8 characters of that, its message id, or its position\n" +
			"as '#1'. Without Q, show needs no broker.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return nil
			}
			return queuesession.QueueAndID(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && where.From != "" && queuesession.IsPosition(args[0]) {
				args = []string{"", args[0]}
			}
			if len(args) == 1 {
				err := where.Store.RunE(r, func(ctx context.Context, d *storesession.Session, _ []string) error {
					number, err := searchcmd.ResolveMessage(ctx, d, args[0])
					if err != nil {
						return err
					}
					return searchcmd.ShowStored(ctx, d, number, body)
				})(cmd, args)
				if errors.Is(err, storesession.ErrNotConfigured) {
					return fmt.Errorf("%w\nwithout a store, %w", err, queuesession.QueueAndID(cmd, args))
				}
				return err
			}
			return withSource(cmd.Context(), r, &where, args[0], func(session *queuesession.Session, source string) error {
				return showFirst(cmd.Context(), r, session, source, args[1], body)
			})
		},
	}
	where.Add(cmd)
	cmd.Flags().BoolVar(&body, "body", false, "write only the body: the exact bytes, or escaped text on a terminal; a console leaves out hidden values")
	return cmd
}

// withSource opens the broker for a command that reads the failed messages of one queue, and resolves the name that the
// user has typed. read gets the source, which is empty if that name is a dead-letter queue's.
func withSource(ctx context.Context, r *cmdutil.Runtime, where *queuesession.Flags, typed string, read func(session *queuesession.Session, source string) error) (err error) {
	session, err := queuesession.Open(ctx, r, where, queuesession.Options{ScansOnce: true})
	if err != nil {
		return err
	}
	defer session.Close(ctx, &err)
	if err := session.Resolve(ctx, queuesession.ForReadingOne, []string{typed}); err != nil {
		return err
	}
	return read(session, session.Queues.Named.OnlySource())
}

const browsingHelp = "The messages stay in their queues. On SQS, Pub/Sub and some quorum queues, browsing counts as a delivery."

// peekTraceLines is how much of a stack trace peek prints. Show prints all.
const peekTraceLines = 8

// showMessage prints everything about one message, and starts with its error and its body.
func showMessage(r *cmdutil.Runtime, m *broker.Stored, inHold bool) error {
	all := triage.Detail{Headers: true, Body: true, Text: true}
	e := queuesession.EntryOf(r, m, all)
	if r.JSON() {
		return r.EmitJSON(e)
	}
	title := render.ErrorTitle(r.Hiding().Line(m))
	fmt.Fprintln(r.Stdout, r.Heading(title))
	v := render.Details{W: r.Stdout}
	v.Opening(e, title, stateOf(m, e, inHold), all, r.Now())
	v.Field("position", fmt.Sprintf("#%d in %s", e.Position, e.Queue))
	v.Failure(e, r.Now())
	v.OtherHeaders(r.Hiding().Stored(m).Message, e)
	return nil
}

// printMessage prints the start of a message.
func (p *peekPrinter) printMessage(m *broker.Stored) error {
	e := queuesession.EntryOf(p.Runtime, m, p.detail)
	if p.JSON() {
		return p.EmitJSON(e)
	}
	if len(p.labels) > 0 {
		fmt.Fprintln(p.Stdout)
	}
	head := fmt.Sprintf("#%d %s %s", e.Position, render.OrDash(e.ID), reasonLabel(m, e))
	fmt.Fprintln(p.Stdout, p.Heading(render.Printable(head)))
	for _, text := range []*string{&e.Error, &e.Cause, &e.FirstError} {
		*text = fingerprint.Excerpt(*text, peekTraceLines)
	}
	v := render.Details{W: p.Stdout}
	v.Body(e, p.detail)
	v.Failure(e, p.Now())
	return nil
}

// NewPeek returns the command holdfast peek.
func NewPeek(r *cmdutil.Runtime) *cobra.Command {
	var where queuesession.Flags
	var pick queuesession.Selector
	var bytes int
	var chosen []string
	cmd := &cobra.Command{
		Use:   "peek Q",
		Short: "Show the first parked messages with their bodies",
		Long:  "Peek shows the first parked messages with their bodies.\n\n" + browsingHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 && where.From != "" {
				return nil
			}
			return queuesession.OneQueue(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				args = []string{""} // every source
			}
			selection, err := pick.Selection()
			if err != nil {
				return err
			}
			if bytes < 0 {
				return cmdutil.Usagef("--bytes must be a number of bytes, not %d", bytes)
			}
			out := peekPrinter{Runtime: r, detail: triage.Detail{Body: true, Bytes: bytes, Text: true}, fields: map[int64]columns.Row{}}
			if out.chosen, err = columns.Parse(chosen...); err != nil {
				return cmdutil.Usagef("--columns: %v", err)
			}
			ctx := cmd.Context()
			inStore, err := pick.SelectOnConsole(ctx, r, &where, args)
			if err != nil {
				return err
			}
			if inStore != nil {
				defer inStore.Store.Close()
				if r.CSV() {
					return searchcmd.WriteMessagesCSV(ctx, inStore.Store, inStore.Filter, out.chosen, cmdutil.GivenLimit(cmd, pick.Limit))
				}
				return searchcmd.Peek(ctx, inStore.Store, inStore.Filter, pick.Limit, bytes, out.chosen)
			}
			return withSource(ctx, r, &where, args[0], func(session *queuesession.Session, source string) error {
				if r.CSV() {
					return out.writeCSV(ctx, session, source, selection, cmdutil.GivenLimit(cmd, pick.Limit))
				}
				return out.peekAll(ctx, session, source, triage.ListOptions{Select: selection, Limit: pick.Limit, Ambiguous: true})
			})
		},
	}
	where.Add(cmd)
	pick.OnlyReads = true
	pick.Add(cmd, 10, "show at most `N` messages; 0 shows all")
	cmd.Flags().StringArrayVar(&chosen, "columns", nil, "show only a table with these `FIELDS`, such as body.customer.id,header.tenant")
	cmd.Flags().IntVar(&bytes, "bytes", 1024, "show at most the first `N` bytes of a body; 0 shows all")
	return cmd
}

// peekPrinter prints messages, and then a table of the fields that differ. With chosen fields, it prints only the table.
type peekPrinter struct {
	*cmdutil.Runtime
	detail triage.Detail
	chosen []string
	labels [][]string            // the position and the id of each row
	fields map[int64]columns.Row // by index in labels
}

func (p *peekPrinter) add(m *broker.Stored) error {
	if len(p.chosen) == 0 {
		if err := p.printMessage(m); err != nil || p.JSON() || len(p.labels) == columns.SampleSize {
			return err
		}
	}
	e := queuesession.EntryOf(p.Runtime, m, p.detail)
	row := p.Hiding().Columns(m, &e)
	if len(p.chosen) > 0 {
		_, row = columns.Select(row, p.chosen)
	} else {
		delete(row, "body") // it was just printed
	}
	if p.JSON() {
		return p.EmitJSON(struct {
			triage.Entry
			Columns columns.Row `json:"columns"`
		}{e, row})
	}
	p.fields[int64(len(p.labels))] = row
	p.labels = append(p.labels, []string{fmt.Sprint("#", e.Position), render.Printable(render.OrDash(e.ID))})
	return nil
}

func (p *peekPrinter) printTable() error {
	const automatic = 3
	names := p.chosen
	if len(names) == 0 {
		names = columns.Differing(p.fields, automatic)
		if len(names) > 0 {
			fmt.Fprintln(p.Stdout)
		}
	}
	if len(names) == 0 || len(p.labels) == 0 {
		return nil
	}
	t := render.Table{Headers: []string{"#", "ID"}}
	for i, name := range names {
		t.Headers = append(t.Headers, render.Printable(name))
		t.Shrinkable = append(t.Shrinkable, i+1)
	}
	for i, line := range p.labels {
		cells, _ := columns.Select(p.fields[int64(i)], names)
		for _, cell := range cells {
			line = append(line, render.Printable(cell))
		}
		t.AddRow(line...)
	}
	return p.PrintTable(&t)
}

// showFirst shows the message with this id from the first failure queue that has one.
func showFirst(ctx context.Context, r *cmdutil.Runtime, f *queuesession.Session, source, id string, body bool) error {
	show := func(p triage.Place) error {
		if stored := f.Broker.StoredPlace(p.Queue); stored != nil {
			return searchcmd.ShowFrom(ctx, f.Broker.Store, stored, p, id, body)
		}
		m, err := triage.Find(ctx, f.Broker, p, id)
		if err != nil {
			return err
		}
		if body {
			return r.WriteBody(r.Hiding().ForBody(m).Message.Body)
		}
		return showMessage(r, m, p.Queue == f.Broker.HoldPlace(triage.Source(m)))
	}
	var last error
	tried := false
	err := f.Reader.BrowseEach(ctx, source, func(queue queuesession.Browsable) (bool, error) {
		tried = true
		last = show(queue.Place)
		return !cmdutil.IsAny(last, triage.ErrNotFound, failures.ErrNotFound), nil
	})
	if err == nil && !tried { // a store also has messages that no longer wait
		return show(f.Queues.PlaceOf(source))
	}
	return cmp.Or(err, last)
}

func (p *peekPrinter) peekAll(ctx context.Context, f *queuesession.Session, source string, o triage.ListOptions) error {
	var sum triage.Outcome
	about := ""
	limit := o.Limit
	err := f.Reader.BrowseEach(ctx, source, func(queue queuesession.Browsable) (bool, error) {
		queue.PrintHeading(p.Runtime)
		at := queue.Place
		depth := queue.Depth
		o.Window = triage.WindowOf(depth)
		o.Limit = max(limit-sum.Moved, 0)
		if limit > 0 && o.Limit == 0 {
			p.Notef("%s beyond --limit", textfmt.Count(depth.Messages, "message"))
			return false, nil
		}
		outcome, err := triage.List(ctx, f.Broker, at, o, p.add)
		if err != nil {
			return true, fmt.Errorf("%s: %w", at.Queue, err)
		}
		f.Coverage.RecordScan(at.Queue, outcome).Print(p.Runtime)
		if depth.Approximate && outcome.Left() > 0 {
			about = "an estimated "
		}
		sum.Moved += outcome.Moved
		sum.Total += outcome.Total + outcome.MoreParts
		return false, nil
	})
	err = errors.Join(err, p.printTable())
	if err == nil && sum.Total == 0 {
		p.reportNothing(ctx, f, source)
	} else if err == nil && !p.JSON() {
		p.Notef("%d of %s%d shown", sum.Moved, about, sum.Total)
	}
	return err
}

func (p *peekPrinter) reportNothing(ctx context.Context, f *queuesession.Session, source string) {
	for _, gap := range f.Reader.NotBrowsed(ctx, 0) {
		p.Notef("not read: %s", gap)
		f.Coverage.Incomplete = true
	}
	if scope := f.Scope(f.Queues.PlaceOf(source).Queue); !scope.Complete() || !p.JSON() {
		p.Notef("%s", scope.Empty(coverage.Failures))
		p.NoteEmbeddedFolder()
	}
}
