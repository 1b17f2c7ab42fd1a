package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/triage"
)

func newShow(r *root) *cobra.Command {
	var place placeFlags
	var body bool
	cmd := &cobra.Command{
		Use:   "show NUMBER | ID | Q ID",
		Short: "Show everything about one message, from the failure store or from the queue Q",
		Long: "Show prints everything about one message. NUMBER is its number in the failure store. ID is its id, the\n" +
			"first 8 characters of that, its message id, or its place as '#1'. Without Q, show needs no broker.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return nil
			}
			return queueAndID(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				err := place.store.run(r, func(ctx context.Context, d *desk, _ []string) error {
					number, err := d.numberOrID(ctx, args[0])
					if err != nil {
						return err
					}
					return d.showStored(ctx, number, body)
				})(cmd, args)
				if errors.Is(err, errWhichStore) {
					return fmt.Errorf("%w\nwithout a store, %w", err, queueAndID(cmd, args))
				}
				return err
			}
			return place.withBroker(cmd.Context(), r, func(app.Broker) error {
				b := place.drained
				p := place.place(b, args[0])
				if _, err := place.reach(cmd.Context(), r, b, p); err != nil {
					return err
				}
				if stored := b.places[p.Queue]; stored != nil {
					return b.desk.showFrom(cmd.Context(), stored, p, args[1], body)
				}
				m, err := triage.Find(cmd.Context(), b, p, args[1])
				if err != nil {
					return err
				}
				if body {
					return r.writeBody(m.Message.Body)
				}
				return r.showOne(m, triage.Detail{Headers: true, Body: true, Text: true}, false)
			})
		},
	}
	place.add(cmd)
	cmd.Flags().BoolVar(&body, "body", false, "write only the body: the exact bytes, or escaped text on a terminal")
	return cmd
}

// showOne prints one message in the form that was asked.
func (r *root) showOne(m *broker.Stored, show triage.Detail, another bool) error {
	e := triage.NewEntry(m, show)
	if r.json() {
		return r.emit(e)
	}
	if another {
		fmt.Fprintln(r.Stdout)
	}
	v := view{w: r.Stdout}
	head := fmt.Sprintf("#%d %s %s", e.Position, orDash(e.ID), why(e))
	fmt.Fprintln(v.w, r.heading(printable(head)))
	v.describe(e, r.Now())
	if show.Headers {
		v.headers(m.Message.Headers)
	}
	v.body(e, show)
	return nil
}

func newPeek(r *root) *cobra.Command {
	var place placeFlags
	var pick selectFlags
	var bytes int
	cmd := &cobra.Command{
		Use:   "peek Q",
		Short: "Show the first parked messages with their bodies; this changes nothing",
		Args:  oneQueue,
		RunE: func(cmd *cobra.Command, args []string) error {
			selection, err := pick.selection()
			if err != nil {
				return err
			}
			if bytes < 0 {
				return usagef("--bytes must be a number of bytes, not %d", bytes)
			}
			return place.withBroker(cmd.Context(), r, func(app.Broker) error {
				b := place.drained
				p := place.place(b, args[0])
				depth, err := place.reach(cmd.Context(), r, b, p)
				if err != nil || depth.Messages == 0 {
					return r.nothing(p, err)
				}
				shown := 0
				outcome, err := triage.List(cmd.Context(), b, p,
					triage.ListOptions{Select: selection, Limit: pick.limit, Window: depth.Messages, Ambiguous: true},
					func(m *broker.Stored) error {
						shown++
						return r.showOne(m, triage.Detail{Body: true, Bytes: bytes, Text: true}, shown > 1)
					})
				if err != nil {
					return fmt.Errorf("%s: %w", p.Queue, err)
				}
				if !r.json() {
					r.say("%d of %d shown", outcome.Moved, depth.Messages)
				}
				return nil
			})
		},
	}
	place.add(cmd)
	pick.add(cmd, 10, "show at most `N` messages; 0 shows all")
	cmd.Flags().IntVar(&bytes, "bytes", 1024, "show at most the first `N` bytes of a body; 0 shows all")
	return cmd
}

func (r *root) nothing(p triage.Place, err error) error {
	if err == nil && !r.json() {
		r.say("nothing waits in %s", p.Queue)
	}
	return err
}
