package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/terminal"
	"github.com/holdfast-mq/holdfast/triage"
)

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
		if err := v.confirm(ctx, "Export and remove %s?", count(goal, "message")); err != nil {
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
	v.say("exported %s", count(all.Moved, "message"))
	return v.undone(all)
}

// createFile makes a new file that only its owner may read, and makes its name
// durable, too: what will be removed must be found again after a power cut.
func createFile(path string) (*os.File, error) {
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	switch {
	case errors.Is(err, fs.ErrExist):
		return nil, usagef("%s exists: give another name", path)
	case err != nil:
		return nil, &usageError{err}
	}
	dir, err := os.Open(filepath.Dir(path))
	if err == nil {
		err = errors.Join(dir.Sync(), dir.Close())
	}
	if err != nil {
		return nil, errors.Join(err, out.Close(), os.Remove(path))
	}
	return out, nil
}
