package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/triage"
)

type editFlags struct {
	changes   changeFlags
	place     placeFlags
	toQueue   string
	dryRun    bool
	wait      time.Duration
	permitted bool // --retry-permitted
}

func newEdit(r *root) *cobra.Command {
	var f editFlags
	cmd := &cobra.Command{
		Use:   "edit Q ID",
		Short: "Change one parked message, see the difference, and replay it",
		Long: "Edit opens the body of one message in $EDITOR, or takes it from a file. It shows what would\n" +
			"change, asks, and replays the changed message. It removes the original only after the copy was\n" +
			"confirmed and routed. The copy records what was changed, and by whom.",
		Example: "  holdfast edit orders 892b338c\n  holdfast edit orders 892b338c --body mended.json --set-header tenant=acme --yes",
		Args:    queueAndID,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			return f.place.withBroker(ctx, r, func(b app.Broker) error {
				flags := slices.Concat([]string{"--edit"}, f.changes.asFlags(), replayOptions(failures.Request{Queue: f.toQueue, RetryPermitted: f.permitted}))
				if err := f.place.drained.divert(ctx, wish{queues: args[:1], pick: selectFlags{ids: args[1:]}, own: f.toQueue == "", flags: flags}); err != nil {
					return err
				}
				o := triage.ReplayOptions{Queue: args[0], ID: triage.NewReplayID(), RetryPermitted: f.permitted}
				r.warnOfCopies(&o)
				if f.toQueue != "" {
					o.Queue, o.Force = f.toQueue, true
				}
				p := f.place.place(b, args[0])
				if _, err := f.place.reachFor(ctx, r, b, p, args[1]); err != nil {
					return err
				}
				proof, err := r.follow(ctx, b, &o, f.wait)
				if err != nil {
					return err
				}
				proof.from(b, p, o.Queue)
				m, err := triage.EditAndReplay(ctx, b, p, args[1], o, func(m *broker.Stored) (triage.Edit, error) { return f.change(ctx, r, b, m, o.Queue) })
				f.changes.leave(r, err)
				switch {
				case errors.Is(err, errRehearsed):
					return f.rehearsed(r, m)
				case err == nil:
					err = r.edited(m, o)
				}
				return proof.prove(ctx, b, o.ID, err)
			})
		},
	}
	f.place.add(cmd)
	f.place.management.addURL(cmd)
	f.changes.addChanges(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.toQueue, "to-queue", "", "send it to this `QUEUE`, whatever it says about its origin")
	flags.StringVar(&f.changes.by, "by", "", "`WHO` makes the change, as recorded in the message; default the current user")
	flags.BoolVar(&f.dryRun, "dry-run", false, "show the difference, and change nothing")
	addRetryPermitted(cmd, &f.permitted)
	addWait(cmd, &f.wait)
	return cmd
}

// errRehearsed ends a dry run.
var errRehearsed = errors.New("nothing was changed")

// change is what the person wants of m, once he has seen the difference.
func (f *editFlags) change(ctx context.Context, r *root, b app.Broker, m *broker.Stored, to string) (e triage.Edit, err error) {
	if e, err = f.changes.compose(ctx, r, m); err != nil {
		return e, err
	}
	for _, line := range f.changes.shown {
		r.say("%s", line)
	}
	if depth, err := b.Depth(ctx, to); err == nil { // else the copy tells
		r.warnDetour(b, m.Queue, destination{Depth: depth, name: to})
		r.warnUnconsumed(destination{Depth: depth, name: to}, triage.ExpirationDrop)
	}
	if err := r.checkOverflow(ctx, b, &f.place.management, f.dryRun, to); err != nil {
		return e, err
	}
	if f.dryRun {
		return e, errRehearsed
	}
	return e, r.confirm(ctx, "Replay it so?")
}

// editLine is the result of edit in --output json.
type editLine struct {
	Type       string   `json:"type"`
	Verb       string   `json:"verb"`
	ID         string   `json:"id"`
	ReplayID   string   `json:"replay_id,omitempty"`
	DryRun     bool     `json:"dry_run,omitempty"`
	Difference []string `json:"difference,omitempty"`
}

// rehearsed gives machines the result of a dry run. People have seen it already.
func (f *editFlags) rehearsed(r *root, m *broker.Stored) error {
	if !r.json() {
		return nil
	}
	return r.emit(editLine{Type: "result", Verb: "edited", ID: triage.Name(m), DryRun: true, Difference: f.changes.shown})
}

func (r *root) edited(m *broker.Stored, o triage.ReplayOptions) error {
	if r.json() {
		return r.emit(editLine{Type: "result", Verb: "edited", ID: triage.Name(m), ReplayID: o.ID})
	}
	_, err := fmt.Fprintf(r.Stdout, "edited %s: the changed message is in %s, and the original is removed; replay id %s\n",
		printable(cmp.Or(triage.Name(m), fmt.Sprintf("#%d", m.Position+1))), printable(o.Queue), o.ID)
	return err
}
