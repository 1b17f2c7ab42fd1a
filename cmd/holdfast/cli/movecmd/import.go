package movecmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// importFlags are the flags of holdfast import.
type importFlags struct {
	where       queuesession.Flags
	toQueue     string
	dryRun      bool
	acceptRisks []string
}

// NewImport returns the command holdfast import.
func NewImport(r *cmdutil.Runtime) *cobra.Command {
	var f importFlags
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Put exported messages back into their original queues",
		Long: "Import puts exported messages back where they were, each one confirmed and routed. It skips\n" +
			"messages that are already there, so you can run it again after a kill. It reports a bad line by\n" +
			"its number, and continues with the next. A large import from a pipe needs room for a copy in $TMPDIR.\n\n" +
			"It browses the queue for that, even in a dry run, and cannot see messages that another command is reading or\n" +
			"that a failure store has taken. It skips messages that were exported without their hidden values.\n\n" +
			"A message starts afresh only in the queue in which it failed. To give it to another consumer, use replay\n" +
			"--to-queue. Import cannot restore the broker's dead-letter record, or write to a hold queue on JetStream and\n" +
			"RocketMQ.",
		Example: "  holdfast import orders.jsonl --dry-run\n  holdfast import orders.jsonl",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return fmt.Errorf("import needs the name of one file: holdfast %s", cmd.Use)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd.Context(), r, args[0]) },
	}
	cmd.Flags().StringVar(&f.toQueue, "to-queue", "", "put them into this `QUEUE`, wherever they were")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "read the file and the queues, and change nothing")
	cmdutil.AddAcceptRisk(cmd, &f.acceptRisks)
	f.where.AddAllowSideEffects(cmd)
	f.where.Management.AddURL(cmd)
	return cmd
}

// run imports the file at path, which holdfast export has written.
func (f *importFlags) run(ctx context.Context, r *cmdutil.Runtime, path string) (err error) {
	session, err := queuesession.OpenBrokerOnly(ctx, r, &f.where)
	if err != nil {
		return err
	}
	defer session.Close(ctx, &err)
	options := triage.ImportOptions{
		Queue:   f.toQueue,
		DryRun:  f.dryRun,
		Formats: r.Formats,
		Enter:   func(queue, source string) error { return getConsentToRead(ctx, session, queue, source) },
	}
	config := moves.Config{Move: queues.Move{Kind: queues.Import}, Redirected: f.toQueue != "", DryRun: f.dryRun}
	checker, err := r.NewCopyChecker(session.Driver, &f.where.Management, config, f.acceptRisks)
	if err != nil {
		return err
	}
	return importFile(ctx, r, session.Driver, checker, path, options)
}

// getConsentToRead gets consent to read queue. An import reads each queue that it fills, to skip the messages that are
// already there.
func getConsentToRead(ctx context.Context, session *queuesession.Session, queue, source string) error {
	// Unless this is one of Holdfast's own queues, it may be a work queue. The reader allows for that in the queue
	// of --from, so pretend that the user has given that flag.
	session.Queues.Named.From = queue
	if parked, _ := session.Driver.ParkedPlace(source); queue == parked || queue == session.Driver.HoldPlace(source) {
		session.Queues.Named.From = ""
	}
	if session.Broker.IsDrained(ctx, queue) {
		session.Runtime.Warnf("a failure store has taken the messages of %s, so import cannot skip those that are already there", queue)
	}
	_, err := session.Reader.Count(ctx, session.Driver, triage.Place{Queue: queue}, queuesession.Browse)
	session.Reader.AllowsSideEffects = session.Flags.AllowSideEffects // A yes to the question is for this queue alone.
	return err
}

// importFile imports the file at path. An import reads its lines twice, so a pipe is first copied to a temporary file.
func importFile(ctx context.Context, r *cmdutil.Runtime, driver app.Broker, checker *moves.Checker, path string, options triage.ImportOptions) error {
	file, err := os.Open(path)
	if err != nil {
		return cmdutil.AsUsage(err)
	}
	defer func() { _ = file.Close() }() // It was only read.
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
		return countAndImport(ctx, r, driver, checker, file, options)
	}
	return inputfile.Spool(file, inputfile.Line, func(copied io.ReadSeeker) error { return countAndImport(ctx, r, driver, checker, copied, options) })
}

// countAndImport goes through the file twice. A dry run counts the messages for the question, and the second run sends
// them.
func countAndImport(ctx context.Context, r *cmdutil.Runtime, driver app.Broker, checker *moves.Checker, file io.ReadSeeker, options triage.ImportOptions) error {
	countOptions := options
	countOptions.DryRun = true
	options.Enter = nil // Enter asks for consent to read a queue, and the dry run gets that for both runs.
	expected, err := importFromStart(ctx, driver, checker, file, countOptions)
	if err != nil {
		return err
	}
	for _, queue := range slices.Sorted(maps.Keys(expected.Queues)) {
		r.Notef("%s: putting back %s", queue, textfmt.Count(expected.Queues[queue], "message"))
		if err := checker.Expect(ctx, queue, expected.Queues[queue]); err != nil {
			return err
		}
	}
	if !options.DryRun && expected.Moved > 0 {
		if err := r.Confirm(ctx, "Import %s?", textfmt.Count(expected.Moved, "message")); err != nil {
			return err
		}
	}
	progress := r.NewProgress("imported", expected.Moved)
	options.Progress = func(i triage.Imported) { progress.Update(triage.Outcome{Moved: i.Moved}) }
	options.Bad = func(lineNumber int, err error) {
		progress.Clear()
		r.Warnf("line %d: %s", lineNumber, cmdutil.ErrorInFlagTerms(err))
	}
	done, err := importFromStart(ctx, driver, checker, file, options)
	progress.Clear()
	if checker.TakeRefusal() != "" { // This is a dry run, and the real import would be refused as a whole.
		done.Moved = 0
		done.Queues = nil
	}
	printErr := printImported(r, done, options.DryRun, err)
	if err == nil {
		err = printErr
	}
	if err == nil && done.Bad > 0 {
		err = cmdutil.Incomplete(fmt.Sprintf("%s could not be put back: see the warnings", textfmt.Count(done.Bad, "line")))
	}
	return err
}

func importFromStart(ctx context.Context, driver app.Broker, checker *moves.Checker, file io.ReadSeeker, options triage.ImportOptions) (triage.Imported, error) {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return triage.Imported{}, err
	}
	return checker.Import(ctx, driver, file, options)
}

func printImported(r *cmdutil.Runtime, counts triage.Imported, dryRun bool, err error) error {
	if r.JSON() {
		line := struct {
			Type   string `json:"type"` // always "result"
			Verb   string `json:"verb"`
			DryRun bool   `json:"dry_run,omitempty"`
			triage.Imported
			Error string `json:"error,omitempty"`
		}{Type: "result", Verb: "imported", DryRun: dryRun, Imported: counts}
		if err != nil {
			line.Error = err.Error()
		}
		return r.EmitJSON(line)
	}
	verb := "imported"
	if dryRun {
		verb = "dry run: would import"
	}
	_, printErr := fmt.Fprintf(r.Stdout, "%s %d of %s, already there %d, bad %d\n", verb, counts.Moved, textfmt.Count(counts.Lines, "line"), counts.There, counts.Bad)
	return printErr
}
