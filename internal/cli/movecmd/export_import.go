package movecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// NewImport returns the command holdfast import.
func NewImport(r *cmdutil.Runtime) *cobra.Command {
	var o triage.ImportOptions
	var place queuesession.Location
	var acceptRisks []string
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Put exported messages back into their original queues",
		Long: "Import puts exported messages back where they were, each one confirmed and routed. It skips\n" +
			"messages that are already there, so you can run it again after a kill. It reports a bad line by\n" +
			"its number, and continues with the next.",
		Example: "  holdfast import orders.jsonl --dry-run\n  holdfast import orders.jsonl",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return fmt.Errorf("import needs the name of one file: holdfast %s", cmd.Use)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return place.WithReadSession(cmd.Context(), r, func(b app.Broker) error {
				o.Enter = func(queue, source string) error { return beforeImport(cmd.Context(), &place, r, b, queue, source) }
				checker, err := r.NewCopyChecker(b, &place.Flags.Management, moves.Config{Move: queues.Move{Kind: queues.Import}, Redirected: o.Queue != "", DryRun: o.DryRun}, acceptRisks)
				if err != nil {
					return err
				}
				return importFile(cmd.Context(), r, b, checker, args[0], o)
			})
		},
	}
	cmd.Flags().StringVar(&o.Queue, "to-queue", "", "put them into this `QUEUE`, wherever they were")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "read the file and the queues, and change nothing")
	cmdutil.AddAcceptRisk(cmd, &acceptRisks)
	place.Flags.AddAcceptCharge(cmd)
	place.Flags.Management.AddURL(cmd)
	return cmd
}

// beforeImport warns if browsing queue has side effects. It asks for consent as for --from, unless
// queue is the source's own parked or hold queue.
func beforeImport(ctx context.Context, f *queuesession.Location, r *cmdutil.Runtime, b app.Broker, queue, source string) error {
	f.Flags.From = queue
	if parked, _ := b.ParkedPlace(source); queue == parked || queue == b.HoldPlace(source) {
		f.Flags.From = ""
	}
	if (&queuesession.Broker{Broker: b, Runtime: r, Location: f}).IsMarkedDrained(ctx, queue) {
		r.Warnf("a failure store has taken the messages of %s, so import cannot skip those that are already there", queue)
	}
	given := f.Flags.AcceptCharge
	_, err := f.DepthWithConsent(ctx, r, b, triage.Place{Queue: queue})
	f.Flags.AcceptCharge = given // a yes is for this queue alone
	return err
}

// importFile copies a pipe to a temporary file, because an import reads its lines twice.
func importFile(ctx context.Context, r *cmdutil.Runtime, b app.Broker, checker *moves.Checker, path string, o triage.ImportOptions) error {
	file, err := os.Open(path)
	if err != nil {
		return cmdutil.AsUsage(err)
	}
	defer func() { _ = file.Close() }() // it was only read
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
		return importFrom(ctx, r, b, checker, file, o)
	}
	return inputfile.Spool(file, inputfile.Line, func(copied io.ReadSeeker) error { return importFrom(ctx, r, b, checker, copied, o) })
}

// importFrom goes through the file once to know what it will do, and then does it.
func importFrom(ctx context.Context, r *cmdutil.Runtime, b app.Broker, checker *moves.Checker, file io.ReadSeeker, o triage.ImportOptions) error {
	dry := o
	dry.DryRun = true
	o.Enter = nil // to ask once is enough
	would, err := importLines(ctx, b, checker, file, dry)
	if err != nil {
		return err
	}
	for _, queue := range slices.Sorted(maps.Keys(would.Queues)) {
		r.Notef("%s: putting back %s", queue, textfmt.Count(would.Queues[queue], "message"))
		if err := checker.Expect(ctx, queue, would.Queues[queue]); err != nil {
			return err
		}
	}
	if !o.DryRun && would.Moved > 0 {
		if err := r.Confirm(ctx, "Import %s?", textfmt.Count(would.Moved, "message")); err != nil {
			return err
		}
	}
	line := r.NewProgress("imported", would.Moved)
	o.Told = func(i triage.Imported) { line.Update(triage.Outcome{Moved: i.Moved}) }
	o.Bad = func(n int, err error) {
		line.Clear()
		r.Warnf("line %d: %s", n, cmdutil.WordRefusals(err.Error()))
	}
	done, err := importLines(ctx, b, checker, file, o)
	line.Clear()
	if checker.TakeRefusal() != "" {
		done.Moved = 0
		done.Queues = nil
	}
	if printErr := printImported(r, done, o.DryRun, err); err == nil {
		err = printErr
	}
	if err == nil && done.Bad > 0 {
		err = cmdutil.Incomplete(fmt.Sprintf("%s could not be put back: see the warnings", textfmt.Count(done.Bad, "line")))
	}
	return err
}

func importLines(ctx context.Context, b app.Broker, checker *moves.Checker, file io.ReadSeeker, o triage.ImportOptions) (triage.Imported, error) {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return triage.Imported{}, err
	}
	return checker.Import(ctx, b, file, o)
}

func printImported(r *cmdutil.Runtime, i triage.Imported, dry bool, err error) error {
	if r.JSON() {
		line := struct {
			Type   string `json:"type"` // always "result"
			Verb   string `json:"verb"`
			DryRun bool   `json:"dry_run,omitempty"`
			triage.Imported
			Error string `json:"error,omitempty"`
		}{Type: "result", Verb: "imported", DryRun: dry, Imported: i}
		if err != nil {
			line.Error = err.Error()
		}
		return r.EmitJSON(line)
	}
	verb := "imported"
	if dry {
		verb = "dry run: would import"
	}
	_, printErr := fmt.Fprintf(r.Stdout, "%s %d of %s, already there %d, bad %d\n", verb, i.Moved, textfmt.Count(i.Lines, "line"), i.There, i.Bad)
	return printErr
}

type exportFlags struct {
	location queuesession.Location
	selector queuesession.Selector
	file     string
	remove   bool
}

// NewExport returns the command holdfast export.
func NewExport(r *cmdutil.Runtime) *cobra.Command {
	f := exportFlags{location: queuesession.Location{Purpose: queuesession.Purpose{NamesHeld: true}}}
	cmd := &cobra.Command{
		Use:     "export Q…",
		Short:   "Write parked messages as JSON lines, with typed headers and the body in base64",
		Example: "  holdfast export orders --file orders.jsonl\n  holdfast export --group 5b0c8f2a91de --file vat.jsonl --remove",
		Args:    queuesession.QueuesOrGroup,
		RunE: func(cmd *cobra.Command, queues []string) error {
			if f.remove && f.file == "" {
				return errRemoveNeedsFile
			}
			ctx := cmd.Context()
			verb := "export"
			if f.remove {
				f.selector.ForRemoval()
				verb = "export --remove --file FILE"
				defer f.selector.NoteInexact(r)
			}
			return f.location.WithQueues(ctx, r, &queues, func(app.Broker) error {
				b := f.location.Broker
				v := moveRun{Runtime: r, pastVerb: "exported", readOnly: !f.remove}
				doing := "writing"
				if f.remove {
					doing = "removing, once they are on disk,"
					if done, err := b.RedirectToPlan(ctx, f.removal(queues)); done {
						return err
					} else if err != nil {
						return v.ensureJSONResult(fmt.Errorf("%w\nno file was written", err))
					}
				} else if done, err := f.location.Broker.ExportThroughConsole(ctx, queues, f.selector, f.exportStored); done || err != nil {
					return err
				}
				f.location.NameHeld(ctx, r, &f.selector, verb)
				steps, goal, err := v.prepareSteps(ctx, b, &f.location, queues, &f.selector, doing)
				if err == nil {
					err = f.run(ctx, &v, b, steps, goal)
				}
				if f.file != "" { // else stdout has messages alone
					err = v.ensureJSONResult(err)
				}
				if err != nil {
					return err
				}
				return f.location.Coverage.CheckComplete()
			})
		},
	}
	f.location.Flags.AddWithDiscovery(cmd)
	f.selector.Add(cmd, 0, "export at most `N` messages")
	cmd.Flags().StringVar(&f.file, "file", "", "write to this new `FILE` instead of stdout; an existing file is never overwritten")
	cmd.Flags().BoolVar(&f.remove, "remove", false, "remove each message once its line is safely on disk")
	f.selector.TakeFilters(r, cmd, &f.location, f.exportStored)
	return cmd
}

var errRemoveNeedsFile = cmdutil.Usagef("--remove needs --file: messages must be on disk before they are removed")

// removal discards stored messages once they are on disk.
func (f *exportFlags) removal(queues []string) queuesession.MoveRequest {
	return queuesession.MoveRequest{Queues: queues, Selector: f.selector, ExportFile: f.file, Action: plancmd.Action{
		Request: failures.Request{Kind: failures.Discard}, Why: f.location.Flags.Why,
		BeforeStart: func(ctx context.Context, p *plancmd.View) error { return p.ExportItems(ctx, f.file) },
	}}
}

func (f *exportFlags) exportStored(ctx context.Context, d *storesession.Session, selected failures.Filter) error {
	switch {
	case !f.remove:
		return d.Export(ctx, failures.Request{Filter: selected, Limit: f.selector.Limit}, f.file, f.location.Flags.Why)
	case f.file == "":
		return errRemoveNeedsFile
	}
	return f.removal(nil).RunOnStore(ctx, d, selected)
}

func (f *exportFlags) run(ctx context.Context, v *moveRun, b broker.Sifter, steps []moveStep, goal int) error {
	if goal == 0 {
		f.location.Coverage.Incomplete = f.location.Coverage.Incomplete || slices.ContainsFunc(steps, func(s moveStep) bool { return s.unchecked })
		if !f.location.Coverage.Incomplete {
			v.Notef("nothing to export")
			v.NoteEmbeddedFolder()
		}
		return nil
	}
	if f.remove {
		if err := v.Confirm(ctx, "Export and remove %s?", textfmt.Count(goal, "message")); err != nil {
			return err
		}
	}
	watch := v.Hiding().WatchExport()
	for i, step := range steps {
		steps[i].Exported = watch
		if err := f.location.Broker.LogExport(ctx, step.Queue, step.expected); err != nil {
			return err
		}
	}
	if f.file == "" {
		return f.writeToStdout(ctx, v, b, steps)
	}
	out, err := cmdutil.CreatePrivateFile(f.file)
	if err != nil {
		return err
	}
	err = v.runSteps(steps, func(p triage.Place, bounds triage.Bounds) (triage.Outcome, error) {
		return removalChecker(&f.location).Export(ctx, b, p, bounds, out, f.remove)
	})
	return errors.Join(err, out.Close())
}

// writeToStdout writes the messages to stdout, where no line of ours may be among them.
func (f *exportFlags) writeToStdout(ctx context.Context, v *moveRun, b broker.Sifter, steps []moveStep) error {
	var all triage.Outcome
	for _, s := range steps {
		outcome, err := removalChecker(&f.location).Export(ctx, b, s.Place, s.Bounds, textfmt.TerminalJSON(v.Stdout), false)
		countMissing(&outcome, s.Bounds, s.expected, err)
		all.Add(outcome)
		if err != nil {
			return err
		}
	}
	v.Notef("exported %s", textfmt.Count(all.Moved, "message"))
	return v.checkComplete(all)
}
