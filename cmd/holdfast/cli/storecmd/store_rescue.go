package storecmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

type rescueFlags struct {
	after  int64  // skip the messages up to this number, because a backup has them
	prefix string // of the tables
}

func newRescue(r *cmdutil.Runtime) *cobra.Command {
	var f rescueFlags
	cmd := &cobra.Command{
		Use:   "rescue FILE FOLDER",
		Short: "Get the failed messages out of a damaged SQLite file",
		Long: "Rescue reads the failed messages of a damaged failure store, and goes around the damage. It\n" +
			"writes them into a new FOLDER, with one file for each broker. holdfast import puts them back\n" +
			"into their queues. Rescue changes no message in the store, and needs no broker.\n\n" +
			"It leaves out messages that were discarded, or that a plan has sent. Keep a copy of the damaged folder,\n" +
			"because SQLite writes the -wal file into the database when a command ends.\n\n" +
			"The exit code is 1 if some messages or their states cannot be read.",
		Example: "  holdfast store status --store sqlite:backup.db\n  holdfast store rescue damaged/store.db rescued --after 200",
		Args:    storesession.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("after") || f.after < 0 {
				return cmdutil.Usagef("--after needs the number of messages that have arrived in your backup, or 0 if you will not restore one. " +
					"To see it, run holdfast store status --store sqlite:BACKUP")
			}
			return f.run(cmd.Context(), r, args[0], args[1])
		},
	}
	cmd.Flags().Int64Var(&f.after, "after", 0, "leave out the first `N` messages, because your backup has them; required")
	cmd.Flags().StringVar(&f.prefix, "prefix", "", "prefix of the names of the tables")
	return cmd
}

func (f *rescueFlags) run(ctx context.Context, r *cmdutil.Runtime, file, folder string) error {
	db, err := r.OpenStore(ctx, app.StoreConfig{URL: "sqlite:" + strings.TrimPrefix(file, "sqlite:"), Prefix: f.prefix, Existing: true})
	if err != nil {
		return explainUnrescuable(err)
	}
	defer db.Close()
	s := failures.New(db).WithFormats(r.Formats)
	if err := s.Check(ctx); err != nil && !errors.Is(err, failuredb.ErrNotMigrated) {
		return explainUnrescuable(err)
	}
	if err := os.Mkdir(folder, 0o700); err != nil {
		return cmdutil.Usagef("%w: name a folder that does not exist yet", err)
	}
	out := &rescueFolder{path: folder, files: map[string]*os.File{}, messageCounts: map[string]int{}}
	rescued, err := s.Rescue(ctx, f.after, out.write)
	if err = errors.Join(err, out.close()); err != nil {
		return fmt.Errorf("%w\nthe rescue is not complete: remove the folder %s, and try again", err, folder)
	}
	return reportRescue(r, out.messageCounts, rescued)
}

// explainUnrescuable replaces the error for a damaged store. Its usual advice is to run holdfast store rescue, which
// has just failed.
func explainUnrescuable(err error) error {
	if !errors.Is(err, store.ErrDamaged) {
		return err
	}
	return cmdutil.Usagef("the file was cut short, or the damage has hit its schema or the store's counters. " +
		"Work on a copy. Pad it with zeros beyond its old size, as with truncate -s +10G FILE, and try again. " +
		"If that does not help, try sqlite3 FILE .recover | sqlite3 NEW, and then rescue NEW")
}

// rescueFolder writes the rescued messages in the format of holdfast export. It has a file for each broker, because one
// import publishes to one broker.
type rescueFolder struct {
	path          string
	files         map[string]*os.File // by path
	messageCounts map[string]int      // how many messages each file has, by path
}

func (f *rescueFolder) write(brokerName string, m *broker.Stored) error {
	path := filepath.Join(f.path, filepath.Base(brokerName+".jsonl")) // Base keeps the file inside the folder
	if f.files[path] == nil {
		file, err := cmdutil.CreatePrivateFile(path)
		if err != nil {
			return err
		}
		f.files[path] = file
	}
	f.messageCounts[path]++
	entry := triage.NewEntry(m, triage.Detail{Headers: true, Body: true})
	// Removal tells an import that this message has left its queue, so an equal one that is there now is another
	// message, unless it has the same id. The value is the same in each run, so two rescues write the same line for a
	// message.
	entry.Removal = "store"
	return json.NewEncoder(f.files[path]).Encode(entry)
}

func (f *rescueFolder) close() (err error) {
	for _, file := range f.files {
		err = errors.Join(err, file.Sync(), file.Close())
	}
	return err
}

// reportRescue prints the result, and fails if some messages or their states could not be read. files has the number of
// messages in each written file.
func reportRescue(r *cmdutil.Runtime, files map[string]int, rescued failures.Rescued) (err error) {
	if r.JSON() {
		err = r.EmitJSON(struct {
			storesession.LineType
			Files map[string]int `json:"files"`
			failures.Rescued
		}{storesession.LineType{Type: "rescue"}, files, rescued})
	} else {
		for _, path := range slices.Sorted(maps.Keys(files)) {
			fmt.Fprintf(r.Stdout, "rescued %s: set HOLDFAST_BROKER to their broker, and run holdfast import %s\n", textfmt.Count(files[path], "message"), render.Printable(textfmt.ShellWord(path)))
		}
		if len(files) == 0 {
			fmt.Fprintln(r.Stdout, "rescued no message")
		}
		if rescued.Settled > 0 { // a plan is a bulk operation, such as a replay or a discard
			fmt.Fprintf(r.Stdout, "left out %s that a plan has dealt with\n", textfmt.Count(int(rescued.Settled), "message"))
		}
		if rescued.Removed > 0 {
			fmt.Fprintf(r.Stdout, "found nothing of %s that retention may have removed\n", textfmt.Count(int(rescued.Removed), "message"))
		}
	}
	if rescued.Unsure > 0 {
		err = errors.Join(err, cmdutil.Incomplete(fmt.Sprintf("the state of %s cannot be read: they were rescued, but a plan may have replayed or discarded them",
			textfmt.Count(int(rescued.Unsure), "message"))))
	}
	if n := len(rescued.Unreadable); n > 0 {
		err = errors.Join(err, cmdutil.Incomplete(fmt.Sprintf("%s between numbers %d and %d cannot be read: keep the damaged file, because sqlite3's .recover may find more",
			textfmt.Count(n, "message"), rescued.Unreadable[0], rescued.Unreadable[n-1])))
	}
	return err
}
