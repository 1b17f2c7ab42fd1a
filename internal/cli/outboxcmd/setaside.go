package outboxcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/typed"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// NewSetAside returns the command holdfast setaside. A consumer sets a valid message aside if it cannot apply it yet,
// as when it arrives too early. It stores the message in a table of its database and acknowledges it, so that row is
// the only copy.
func NewSetAside(r *cmdutil.Runtime) *cobra.Command {
	var db cmdutil.StoreFlags
	cmd := &cobra.Command{
		Use:   "setaside",
		Short: "Show valid messages that could not be applied yet, and return them to their queue",
		Args:  cmdutil.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return printAsideReasons(cmd.Context(), r, &db) },
	}
	db.Add(cmd)
	cmd.AddCommand(newAsideReasons(r, &db), newAsideList(r, &db), newAsideShow(r, &db), newAsideReplay(r, &db), newAsideDrop(r, &db), newAsideRedrive(r, &db))
	return cmd
}

func newAsideReasons(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "reasons",
		Short: "Count the messages set aside by consumer, reason and type (the default)",
		Args:  cmdutil.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return printAsideReasons(cmd.Context(), r, db) },
	}
}

// asideGroupLine counts, in --output json, the messages that one consumer has set aside with one reason and type.
type asideGroupLine struct {
	Type          string  `json:"type"` // always "group"
	Consumer      string  `json:"consumer"`
	Reason        string  `json:"reason"`
	MessageType   string  `json:"message_type,omitempty"`
	Count         int     `json:"count"`
	OldestSeconds float64 `json:"oldest_seconds"`
	NewestSeconds float64 `json:"newest_seconds"`
}

func printAsideReasons(ctx context.Context, r *cmdutil.Runtime, db *cmdutil.StoreFlags) error {
	return db.WithTables(ctx, r, func(s app.Store) error {
		if r.CSV() {
			return writeReasonsCSV(ctx, r, s)
		}
		groups, err := s.AsideReasons(ctx)
		if err != nil {
			return err
		}
		t := render.Table{Headers: []string{"CONSUMER", "REASON", "TYPE", "MESSAGES", "OLDEST", "NEWEST"}, Shrinkable: []int{0, 2}}
		for _, g := range groups {
			if r.JSON() {
				if err := r.EmitJSON(asideGroupLine{"group", g.Consumer, g.Reason, g.Type, g.Count, g.Oldest.Seconds(), g.Newest.Seconds()}); err != nil {
					return err
				}
				continue
			}
			t.AddRow(render.Printable(g.Consumer), render.Printable(g.Reason), render.Printable(render.OrDash(g.Type)), strconv.Itoa(g.Count), textfmt.Age(g.Oldest), textfmt.Age(g.Newest))
		}
		switch {
		case r.JSON():
			return nil
		case len(t.Rows) == 0:
			r.Notef("nothing is set aside")
			return nil
		}
		return r.PrintTable(&t)
	})
}

// asideFlags select messages that were set aside.
type asideFlags struct {
	store.AsideFilter
}

// add registers the flags. limit is the default of --limit.
func (f *asideFlags) add(cmd *cobra.Command, limit int) {
	flags := cmd.Flags()
	flags.StringVar(&f.Consumer, "consumer", "", "only messages that this consumer set aside")
	flags.StringVar(&f.Queue, "queue", "", "only messages from this `QUEUE`")
	flags.StringVar(&f.Reason, "reason", "", "only messages set aside for this `REASON`")
	flags.StringVar(&f.Type, "type", "", "only messages with this `TYPE`")
	flags.DurationVar(&f.Before, "older-than", 0, "only messages set aside longer ago than this `AGE`")
	flags.DurationVar(&f.Since, "since", 0, "only messages set aside within this `AGE`")
	flags.IntVar(&f.Limit, "limit", limit, "at most `N` messages, oldest first")
}

func (f *asideFlags) filter(ids []string) (store.AsideFilter, error) {
	out := f.AsideFilter
	out.IDs = ids
	switch {
	case f.Limit < 1:
		return out, cmdutil.Usagef("--limit must be a number of messages, not %d", f.Limit)
	case f.Before < 0:
		return out, cmdutil.Usagef("--older-than must be an age, not %v", f.Before)
	case f.Since < 0:
		return out, cmdutil.Usagef("--since must be an age, not %v", f.Since)
	}
	return out, nil
}

func (f *asideFlags) hasFilter() bool {
	return f.Consumer != "" || f.Queue != "" || f.Reason != "" || f.Type != "" || f.Before > 0 || f.Since > 0
}

// asideLine is a message that was set aside, as --output json shows it.
type asideLine struct {
	Type          string                 `json:"type"` // always "aside"
	ID            string                 `json:"id"`
	Consumer      string                 `json:"consumer"`
	Queue         string                 `json:"queue"`
	Reason        string                 `json:"reason"`
	Note          string                 `json:"note,omitempty"`
	At            time.Time              `json:"at"`
	MessageID     string                 `json:"message_id,omitempty"`
	CorrelationID string                 `json:"correlation_id,omitempty"`
	Exchange      string                 `json:"exchange,omitempty"`
	Key           string                 `json:"key,omitempty"`
	MessageType   string                 `json:"message_type,omitempty"`
	ContentType   string                 `json:"content_type,omitempty"`
	Replays       int                    `json:"replays,omitempty"`
	ReplayedAt    *time.Time             `json:"replayed_at,omitempty"`
	Headers       map[string]typed.Value `json:"headers,omitempty"`
	Payload       []byte                 `json:"payload,omitempty"`
	PayloadText   string                 `json:"payload_text,omitempty"`

	// Scripts may read Replays and ReplayedAt by these deprecated names.
	Redrives   int        `json:"redrives,omitempty"`
	RedrivenAt *time.Time `json:"redriven_at,omitempty"`
}

func newAsideLine(a store.Aside) asideLine {
	line := asideLine{
		Type: "aside", ID: a.ID, Consumer: a.Consumer, Queue: a.Queue, Reason: a.Reason, Note: a.Note, At: a.At.UTC(),
		MessageID: a.MessageID, CorrelationID: a.CorrelationID, Exchange: a.Exchange, Key: a.Key, MessageType: a.Type, ContentType: a.ContentType,
		Replays: a.Replays, ReplayedAt: optionalTime(a.ReplayedAt), Payload: a.Payload,
		Redrives: a.Replays, RedrivenAt: optionalTime(a.ReplayedAt),
	}
	if headers, err := typed.Unmarshal(a.Headers); err == nil {
		line.Headers = typed.Table(headers)
	}
	if utf8.Valid(a.Payload) {
		line.PayloadText = string(a.Payload)
	}
	return line
}

func newAsideList(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var selector asideFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the messages set aside, oldest first",
		Args:  cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			filter, err := selector.filter(nil)
			if err != nil {
				return err
			}
			return db.WithTables(cmd.Context(), r, func(s app.Store) error {
				if r.CSV() {
					return writeAsidesCSV(cmd.Context(), r, s, filter, cmdutil.GivenLimit(cmd, filter.Limit))
				}
				rows, err := s.Asides(cmd.Context(), filter)
				if err != nil {
					return err
				}
				if len(rows) == 0 {
					r.Notef("there is no such message")
				}
				return showAsides(r, rows)
			})
		},
	}
	selector.add(cmd, cmdutil.DefaultListLimit)
	return cmd
}

func showAsides(r *cmdutil.Runtime, rows []store.Aside) error {
	t := render.Table{Headers: []string{"ID", "CONSUMER", "REASON", "AGE", "TYPE", "MESSAGE", "NOTE"}, Shrinkable: []int{1, 4, 5}}
	for _, a := range rows {
		a = maskedAside(r, a, false)
		if r.JSON() {
			if err := r.EmitJSON(newAsideLine(a)); err != nil {
				return err
			}
			continue
		}
		t.AddRow(a.ID, render.Printable(a.Consumer), render.Printable(a.Reason), render.Age(a.At, r.Now()), render.Printable(render.OrDash(a.Type)), render.Printable(render.OrDash(a.MessageID)), render.FirstLine(a.Note))
	}
	if len(t.Rows) == 0 {
		return nil
	}
	return r.PrintTable(&t)
}

func newAsideShow(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var body bool
	cmd := &cobra.Command{
		Use:   "show ID",
		Short: "Show everything about one message",
		Args:  oneID,
		RunE: func(cmd *cobra.Command, args []string) error {
			return db.WithTables(cmd.Context(), r, func(s app.Store) error {
				a, err := s.Aside(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				a = maskedAside(r, a, body)
				switch {
				case body:
					return r.WriteBody(a.Payload)
				case r.JSON():
					return r.EmitJSON(newAsideLine(a))
				}
				return showAside(r, a)
			})
		},
	}
	cmd.Flags().BoolVar(&body, "body", false, "write only the payload: the exact bytes, or escaped text on a terminal")
	return cmd
}

func showAside(r *cmdutil.Runtime, a store.Aside) error {
	out := render.Details{W: r.Stdout}
	fmt.Fprintln(out.W, r.Heading(render.Printable(fmt.Sprintf("%s %s", a.ID, a.Reason))))
	out.Field("consumer", a.Consumer)
	out.Field("queue", a.Queue)
	out.Lines("note", a.Note)
	out.Time("set aside", a.At, r.Now())
	out.Time("replayed", a.ReplayedAt, r.Now())
	out.Field("origin", fmt.Sprintf("exchange %q key %q", a.Exchange, a.Key))
	out.Field("message id", a.MessageID)
	out.Field("correlation", a.CorrelationID)
	out.Field("type", a.Type)
	headers, err := typed.Unmarshal(a.Headers)
	if err != nil {
		out.Field("headers", err.Error())
	}
	if len(headers) > 0 {
		fmt.Fprintln(out.W, "  headers")
		for _, name := range slices.Sorted(maps.Keys(headers)) {
			fmt.Fprintf(out.W, "    %s: %s\n", render.Printable(name), render.Printable(triage.Text(headers[name])))
		}
	}
	out.Field("payload", cmp.Or(a.ContentType, "of no declared type")+", "+textfmt.Count(len(a.Payload), "byte"))
	fmt.Fprint(out.W, render.PrintableBody(a.Payload, "    "))
	return nil
}

// asideReplayFlags are the flags of holdfast setaside replay. A consumer sets a message aside, in a table of its
// database, if it cannot apply it yet. A replay publishes a copy to the message's queue, and then removes the row.
type asideReplayFlags struct {
	selector    asideFlags
	management  cmdutil.ManagementFlags
	toQueue     string
	acceptRisks []string
	all         bool
	dryRun      bool

	// These two differ for the deprecated setaside redrive, which shares the rest.
	verb   string // in the JSON result
	replay func(context.Context, store.SetAsides, moves.Publisher, []store.Aside, triage.AsideOptions) (string, triage.AsideOutcome, error)
}

func newAsideReplay(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	f := asideReplayFlags{verb: "replayed", replay: moves.ReplayAsides}
	return f.command(r, db, defaultChangeLimit, &cobra.Command{
		Use:   "replay [ID…]",
		Short: "Return messages to their queue, and remove each row once its copy is safe",
		Long: "Replay returns messages that were set aside to the queue they came from (or to --to-queue). It\n" +
			"removes each row after its copy was confirmed and routed.\n\n" +
			"You can stop it at any point, even with\n" +
			"kill -9: each message is in the queue, in the database, or in both, and then the copy carries the\n" +
			"replay's id. Run it again to continue.\n\n" +
			"Do this once the message can be applied. If it is still too early, it is set aside again.",
		Example: "  holdfast setaside replay 0198c7d2-5f0e-7b7a-9f0a-3c2f0b1d4e5f\n  holdfast setaside replay --queue orders --reason invalid_state --dry-run",
	})
}

// command gives cmd its flags and its action. limit is the default of --limit.
func (f *asideReplayFlags) command(r *cmdutil.Runtime, db *cmdutil.StoreFlags, limit int, cmd *cobra.Command) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, ids []string) error {
		filter, err := f.filter(ids)
		if err != nil {
			return err
		}
		return db.WithTables(cmd.Context(), r, func(s app.Store) error { return f.run(cmd.Context(), r, s, filter) })
	}
	f.selector.add(cmd, limit)
	f.management.AddURL(cmd)
	cmdutil.AddAcceptRisk(cmd, &f.acceptRisks)
	flags := cmd.Flags()
	flags.StringVar(&f.toQueue, "to-queue", "", "send them to this `QUEUE`, whatever the rows say")
	flags.BoolVar(&f.all, "all", false, "take all messages; without it, name ids or a filter")
	flags.BoolVar(&f.dryRun, "dry-run", false, "list the messages and change nothing")
	return cmd
}

func (f *asideReplayFlags) filter(ids []string) (store.AsideFilter, error) {
	filter, err := f.selector.filter(ids)
	if err == nil && len(ids) == 0 && !f.selector.hasFilter() && !f.all {
		err = cmdutil.Usagef("which messages? Name their ids, give a filter (--consumer, --queue, --reason, --type, --older-than, --since), or --all")
	}
	return filter, err
}

func (f *asideReplayFlags) run(ctx context.Context, r *cmdutil.Runtime, s store.SetAsides, filter store.AsideFilter) error {
	rows, err := s.Asides(ctx, filter)
	if err != nil {
		return err
	}
	if len(rows) == filter.Limit {
		r.Notef("these are the first %d only, and any that are set aside again stay first: raise --limit, or use a filter", filter.Limit)
	}
	if f.dryRun {
		return f.runDry(ctx, r, s, rows)
	}
	r.Notef("giving back %s", textfmt.Count(len(rows), "message"))
	f.printDestinations(r, rows)
	return r.WithBroker(ctx, false, func(b app.Broker) error {
		checker, err := f.newChecker(r, b)
		if err != nil {
			return err
		}
		if err := f.confirm(ctx, r, checker, rows); err != nil {
			return err
		}
		progress := r.NewProgress("gave back", len(rows))
		id, done, err := f.replay(ctx, s, checker.Publisher(b), rows, triage.AsideOptions{
			Queue: f.toQueue,
			Moved: func(done triage.AsideOutcome) {
				progress.Draw(func(now time.Time) string { return progress.Text(done.Moved, now) })
			},
			Failed: func(id string, err error) {
				progress.Clear()
				r.Warnf("%s stays: %s", id, cmdutil.WordRefusals(err.Error()))
			},
		})
		progress.Clear()
		resultErr := r.PrintResult(asideResult{"result", f.verb, id, done},
			fmt.Sprintf("gave back %d of %s; replay id %s", done.Moved, textfmt.Count(done.Total, "message"), id), done.Gone+done.Failed, len(filter.IDs)-done.Total)
		if err != nil {
			return err
		}
		return resultErr
	})
}

// newChecker returns the checker that tests the target queues and each message for risks, such as a full queue.
func (f *asideReplayFlags) newChecker(r *cmdutil.Runtime, b app.Broker) (*moves.Checker, error) {
	// Ours says that the target's service uses Holdfast. That is known of the queue whose consumer set the message aside.
	config := moves.Config{Move: queues.Move{Kind: queues.Replay, Ours: f.toQueue == ""}, Redirected: f.toQueue != "", DryRun: f.dryRun}
	return r.NewCopyChecker(b, &f.management, config, f.acceptRisks)
}

// runDry lists the messages. With a broker, it also runs the replay through a checker that publishes and removes
// nothing.
func (f *asideReplayFlags) runDry(ctx context.Context, r *cmdutil.Runtime, s store.SetAsides, rows []store.Aside) error {
	if err := showAsides(r, rows); err != nil {
		return err
	}
	f.printDestinations(r, rows)
	if !r.HasBroker() {
		r.Warnf("no broker is named, so their queues were not checked")
		r.Notef("dry run: would give back %s", textfmt.Count(len(rows), "message"))
		return nil
	}
	return r.WithBroker(ctx, false, func(b app.Broker) error {
		checker, err := f.newChecker(r, b)
		if err == nil {
			err = f.confirm(ctx, r, checker, rows)
		}
		if err != nil {
			return err
		}
		warnStays := func(id string, err error) { r.Warnf("%s would stay: %s", id, cmdutil.WordRefusals(err.Error())) }
		_, outcome, err := moves.ReplayAsides(ctx, s, checker.Publisher(b), rows, triage.AsideOptions{Queue: f.toQueue, Failed: warnStays})
		if checker.TakeRefusal() != "" { // a real run would have been refused
			outcome.Moved = 0
		}
		if err == nil {
			r.Notef("dry run: would give back %s", textfmt.Count(outcome.Moved, "message"))
		}
		return err
	})
}

// confirm checks that each target queue can take its messages, and then asks the person, unless this is a dry run.
func (f *asideReplayFlags) confirm(ctx context.Context, r *cmdutil.Runtime, checker *moves.Checker, rows []store.Aside) error {
	if len(rows) == 0 {
		return nil
	}
	counts := map[string]int{}
	for _, a := range rows {
		counts[cmp.Or(f.toQueue, a.Queue)]++
		checker.AddOrigin(ctx, f.toQueue, a.Queue)
	}
	for _, queue := range slices.Sorted(maps.Keys(counts)) {
		if err := checker.Expect(ctx, queue, counts[queue]); err != nil {
			return err
		}
	}
	if f.dryRun {
		return nil
	}
	return r.Confirm(ctx, "Replay %s?", textfmt.Count(len(rows), "message"))
}

// printDestinations says how many messages go where, and why they were set aside.
func (f *asideReplayFlags) printDestinations(r *cmdutil.Runtime, rows []store.Aside) {
	counts := map[string]int{}
	for _, a := range rows {
		counts[fmt.Sprintf("to %s, set aside by %s for %s", cmp.Or(f.toQueue, a.Queue), a.Consumer, a.Reason)]++
	}
	for _, description := range slices.Sorted(maps.Keys(counts)) {
		r.Notef("  %d %s", counts[description], render.Printable(description))
	}
}

// asideResult is the result of a replay in --output json.
type asideResult struct {
	Type     string `json:"type"` // always "result"
	Verb     string `json:"verb"`
	ReplayID string `json:"replay_id"`
	triage.AsideOutcome
}

func newAsideDrop(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "drop ID…",
		Short: "Remove messages for good; show --output json keeps a copy",
		Args: func(_ *cobra.Command, ids []string) error {
			if len(ids) == 0 {
				return errors.New("drop needs the ids of messages, as 'list' shows them")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, ids []string) error {
			ctx := cmd.Context()
			return db.WithTables(ctx, r, func(s app.Store) error {
				if !r.Yes && !r.StdinTerminal {
					return cmdutil.Usagef("nothing was removed: there is no terminal to ask for confirmation, so give --yes")
				}
				if err := r.Confirm(ctx, "Remove %s for good? This cannot be undone.", textfmt.Count(len(ids), "message")); err != nil {
					return err
				}
				n := 0
				for _, id := range ids {
					dropped, err := s.DropAside(ctx, id)
					if err != nil {
						return err
					}
					if dropped {
						n++
					}
				}
				return r.PrintResult(rowsResult{"result", "dropped", n, len(ids) - n}, fmt.Sprintf("removed %s", textfmt.Count(n, "message")), 0, len(ids)-n)
			})
		},
	}
}
