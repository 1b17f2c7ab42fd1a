package outboxcmd

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
)

type pruneFlags struct {
	olderThan time.Duration
	batch     int    // rows in one transaction
	archive   string // the path of a new file; empty for no archive
}

const defaultPruneBatchSize = 1000

func newOutboxPrune(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var f pruneFlags
	cmd := &cobra.Command{
		Use:     "prune",
		Short:   "Remove rows published long ago, in batches; --archive keeps a copy of each",
		Example: "  holdfast outbox prune --older-than 720h --archive outbox.jsonl",
		Args:    cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case f.olderThan < 0:
				return cmdutil.Usagef("--older-than must be an age, not %v", f.olderThan)
			case f.batch < 1:
				return cmdutil.Usagef("--batch must be a number of rows, not %d", f.batch)
			}
			return db.WithTables(cmd.Context(), r, func(s app.Store) error { return f.run(cmd.Context(), r, s) })
		},
	}
	flags := cmd.Flags()
	flags.DurationVar(&f.olderThan, "older-than", store.Keep, "remove rows published longer ago than this `AGE`")
	flags.IntVar(&f.batch, "batch", defaultPruneBatchSize, "remove `N` rows in one transaction")
	flags.StringVar(&f.archive, "archive", "", "first write each row as a JSON line to this new `FILE`; an existing file is never overwritten")
	return cmd
}

func (f *pruneFlags) run(ctx context.Context, r *cmdutil.Runtime, s store.Outbox) error {
	var archiveBatch func([]store.Row) error
	if f.archive != "" {
		out, err := cmdutil.CreatePrivateFile(f.archive)
		if err != nil {
			return err
		}
		defer func() { _ = out.Close() }() // every batch was synced
		archiveBatch = func(rows []store.Row) error { return appendToArchive(out, rows) }
	}
	total := 0
	for {
		n, err := s.Prune(ctx, f.olderThan, f.batch, archiveBatch)
		total += n
		if err != nil {
			r.Notef("removed %s before this:", textfmt.Count(total, "row"))
			return err
		}
		if n < f.batch { // that was the last batch
			text := fmt.Sprintf("removed %s", textfmt.Count(total, "published row"))
			return r.PrintResult(rowsResult{"result", "pruned", total, noneKept}, text, noneKept, noneMissing)
		}
	}
}

// appendToArchive appends rows to the archive. It returns only when they are on disk, because the database removes them
// next.
func appendToArchive(out *os.File, rows []store.Row) error {
	w := bufio.NewWriter(out)
	lines := json.NewEncoder(w)
	for _, row := range rows {
		if err := lines.Encode(newRowLine(row)); err != nil {
			return err
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return out.Sync()
}
