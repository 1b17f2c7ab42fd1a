package outboxcmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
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
	cmd.AddCommand(newAsideReasons(r, &db), newAsideList(r, &db), newAsideShow(r, &db), newAsideReplay(r, &db), newAsideDrop(r, &db))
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
			t.AddRow(render.Printable(g.Consumer), render.Printable(g.Reason), render.Printable(render.OrDash(g.Type)),
				strconv.Itoa(g.Count), textfmt.Age(g.Oldest), textfmt.Age(g.Newest))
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

// asideFlags select messages that were set aside. The filter's Before and Since are ages, not times.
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
				// Without a terminal, Confirm succeeds without asking.
				if !r.Yes && !r.StdinTerminal {
					return cmdutil.Usagef("nothing was removed: there is no terminal to ask for confirmation, so give --yes")
				}
				if err := r.Confirm(ctx, "Remove %s for good? This cannot be undone.", textfmt.Count(len(ids), "message")); err != nil {
					return err
				}
				droppedCount := 0
				for _, id := range ids {
					dropped, err := s.DropAside(ctx, id)
					if err != nil {
						return err
					}
					if dropped {
						droppedCount++
					}
				}
				missingIDs := len(ids) - droppedCount
				text := fmt.Sprintf("removed %s", textfmt.Count(droppedCount, "message"))
				return r.PrintResult(rowsResult{"result", "dropped", droppedCount, missingIDs}, text, noneKept, missingIDs)
			})
		},
	}
}
