package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/internal/terminal"
	"github.com/holdfast-mq/holdfast/triage"
)

func newImport(r *root) *cobra.Command {
	var o triage.ImportOptions
	var place placeFlags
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
			return r.withBroker(cmd.Context(), false, func(b app.Broker) error {
				o.Enter = func(queue, source string) error { return place.beforeImport(cmd.Context(), r, b, queue, source) }
				return r.importFile(cmd.Context(), b, &place.management, args[0], o)
			})
		},
	}
	cmd.Flags().StringVar(&o.Queue, "to-queue", "", "put them into this `QUEUE`, wherever they were")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "read the file and the queues, and change nothing")
	place.addCharge(cmd)
	place.management.addURL(cmd)
	return cmd
}

// beforeImport says the price of a look, and asks as for --from unless the queue is the source's own parked or hold queue.
func (f *placeFlags) beforeImport(ctx context.Context, r *root, b app.Broker, queue, source string) error {
	f.from = queue
	if parked, _ := b.ParkedPlace(source); queue == parked || queue == b.HoldPlace(source) {
		f.from = ""
	}
	if (&drained{Broker: b, r: r, flags: f}).marked(ctx, queue) {
		r.warn("a failure store has taken the messages of %s, so import cannot skip those that are already there", queue)
	}
	given := f.charge
	_, err := f.arrive(ctx, r, b, triage.Place{Queue: queue})
	f.charge = given // a yes is for this queue alone
	return err
}

// importFile keeps a pipe's content in memory, because an import reads its lines twice.
func (r *root) importFile(ctx context.Context, b app.Broker, api *managementFlags, path string, o triage.ImportOptions) error {
	file, err := os.Open(path)
	if err != nil {
		return asUsage(err)
	}
	defer func() { _ = file.Close() }() // it was only read
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
		return r.importFrom(ctx, b, api, file, o)
	}
	all, err := io.ReadAll(file)
	if err != nil {
		return err
	}
	return r.importFrom(ctx, b, api, bytes.NewReader(all), o)
}

// importFrom goes through the file once to know what it will do, and then does it.
func (r *root) importFrom(ctx context.Context, b app.Broker, api *managementFlags, file io.ReadSeeker, o triage.ImportOptions) error {
	dry := o
	dry.DryRun = true
	o.Enter = nil // to ask once is enough
	would, err := importLines(ctx, b, file, dry)
	if err != nil {
		return err
	}
	queues := slices.Sorted(maps.Keys(would.Queues))
	for _, queue := range queues {
		r.say("%s: putting back %s", queue, english.Count(would.Queues[queue], "message"))
	}
	if err := r.checkOverflow(ctx, b, api, o.DryRun, queues...); err != nil {
		return err
	}
	if !o.DryRun && would.Moved > 0 {
		if err := r.confirm(ctx, "Import %s?", english.Count(would.Moved, "message")); err != nil {
			return err
		}
	}
	line := r.newProgress("imported", would.Moved)
	o.Told = func(i triage.Imported) { line.moved(triage.Outcome{Moved: i.Moved}) }
	o.Bad = func(n int, err error) {
		line.clear()
		r.warn("line %d: %v", n, err)
	}
	done, err := importLines(ctx, b, file, o)
	line.clear()
	if printErr := r.imported(done, o.DryRun, err); err == nil {
		err = printErr
	}
	if err == nil && done.Bad > 0 {
		err = incomplete(fmt.Sprintf("%s could not be put back: see the warnings", english.Count(done.Bad, "line")))
	}
	return err
}

func importLines(ctx context.Context, b app.Broker, file io.ReadSeeker, o triage.ImportOptions) (triage.Imported, error) {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return triage.Imported{}, err
	}
	return triage.Import(ctx, b, file, o)
}

func (r *root) imported(i triage.Imported, dry bool, err error) error {
	if r.json() {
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
		return r.emit(line)
	}
	verb := "imported"
	if dry {
		verb = "dry run: would import"
	}
	_, printErr := fmt.Fprintf(r.Stdout, "%s %d of %s, already there %d, bad %d\n", verb, i.Moved, english.Count(i.Lines, "line"), i.There, i.Bad)
	return printErr
}

type exportFlags struct {
	place  placeFlags
	pick   selectFlags
	file   string
	remove bool
}

func newExport(r *root) *cobra.Command {
	var f exportFlags
	cmd := &cobra.Command{
		Use:     "export Q…",
		Short:   "Write parked messages as JSON lines, with typed headers and the body in base64",
		Example: "  holdfast export orders --file orders.jsonl\n  holdfast export --group 5b0c8f2a91de --file vat.jsonl --remove",
		Args:    someQueues,
		RunE: func(cmd *cobra.Command, queues []string) error {
			if f.remove && f.file == "" {
				return usagef("--remove needs --file: messages must be on disk before they are removed")
			}
			return f.place.withBroker(cmd.Context(), r, func(app.Broker) error {
				b := f.place.drained
				v := moving{root: r, done: "exported", leaves: !f.remove}
				doing := "writing"
				if f.remove {
					doing = "removing, once they are on disk,"
					if err := b.divert(cmd.Context(), wish{queues: queues, pick: f.pick, flags: []string{"--discard"}}); err != nil {
						return v.ended(fmt.Errorf("%w\nno file was written: to keep a copy, export without --remove first", err))
					}
				}
				steps, goal, err := v.plan(cmd.Context(), b, &f.place, queues, &f.pick, doing)
				if err == nil {
					err = f.run(cmd.Context(), &v, b, steps, goal)
				}
				if f.file != "" { // else stdout has messages alone
					err = v.ended(err)
				}
				if err != nil {
					return err
				}
				return f.place.whole()
			})
		},
	}
	f.place.addMany(cmd)
	f.pick.add(cmd, 0, "export at most `N` messages")
	cmd.Flags().StringVar(&f.file, "file", "", "write to this new `FILE` instead of stdout; an existing file is never overwritten")
	cmd.Flags().BoolVar(&f.remove, "remove", false, "remove each message once its line is safely on disk")
	return cmd
}

func (f *exportFlags) run(ctx context.Context, v *moving, b broker.Sifter, steps []step, goal int) error {
	if goal == 0 {
		if !f.place.missed {
			v.say("nothing to export")
		}
		return nil
	}
	if f.remove {
		if err := v.confirm(ctx, "Export and remove %s?", english.Count(goal, "message")); err != nil {
			return err
		}
	}
	if err := f.place.drained.logExport(ctx, steps); err != nil {
		return err
	}
	if f.file == "" {
		return f.print(ctx, v, b, steps)
	}
	out, err := createFile(f.file)
	if err != nil {
		return err
	}
	err = v.carryOut(steps, func(p triage.Place, bounds triage.Bounds) (triage.Outcome, error) {
		return triage.Export(ctx, b, p, bounds, out, f.remove)
	})
	return errors.Join(err, out.Close())
}

// print writes the messages to stdout, where no line of ours may be among them.
func (f *exportFlags) print(ctx context.Context, v *moving, b broker.Sifter, steps []step) error {
	var all triage.Outcome
	for _, s := range steps {
		outcome, err := triage.Export(ctx, b, s.Place, s.Bounds, terminal.JSON(v.Stdout), false)
		missing(&outcome, s.Bounds, s.goal, err)
		all.Add(outcome)
		if err != nil {
			return err
		}
	}
	v.say("exported %s", english.Count(all.Moved, "message"))
	return v.undone(all)
}
