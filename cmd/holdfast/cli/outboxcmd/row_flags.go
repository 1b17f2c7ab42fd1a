package outboxcmd

import (
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
)

// defaultChangeLimit is the default --limit of outbox republish and setaside replay. It can be high, because they list
// the rows without their payloads.
const defaultChangeLimit = 100_000

// rowFlags select rows of an outbox.
type rowFlags struct {
	state           string
	destination     string
	defaultExchange bool   // --destination '' was given
	class           string // of a row's last failure
	eventType       string
	olderThan       time.Duration
	limit           int
}

// add registers --state and the other filters.
func (f *rowFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.state, "state", string(store.Failed), "only rows in this `STATE`: "+textfmt.Or(rowStates))
	f.addFiltersExceptState(cmd)
}

func (f *rowFlags) addFiltersExceptState(cmd *cobra.Command) {
	flags := cmd.Flags()
	addDestination(cmd, &f.destination, &f.defaultExchange)
	flags.StringVar(&f.class, "class", "", "only rows whose last failure has this `CLASS`: "+textfmt.Or(rowClasses))
	flags.StringVar(&f.eventType, "type", "", "only rows with this event `TYPE`")
	flags.DurationVar(&f.olderThan, "older-than", 0, "only rows written longer ago than this `AGE`, such as 90s or 2h")
	flags.IntVar(&f.limit, "limit", cmdutil.DefaultListLimit, "at most `N` rows")
}

// addDestination registers --destination. An empty name is that of the default exchange, so isDefaultExchange tells it
// from a flag that was not given.
func addDestination(cmd *cobra.Command, name *string, isDefaultExchange *bool) {
	cmd.Flags().Func("destination", "only rows for the exchange, topic or stream with this `NAME`; '' is the default exchange", func(s string) error {
		*name = s
		*isDefaultExchange = s == ""
		return nil
	})
}

// rowClasses and rowStates are the values of --class and --state.
var (
	rowClasses = []store.Class{
		store.ClassUnrouted, store.ClassMissing, store.ClassPermission, store.ClassRefused, store.ClassInvalid, store.ClassUnknown,
		store.ClassExpired,
	}
	rowStates = []store.State{store.Pending, store.Publishing, store.Published, store.Failed, "all"}
)

// filter validates the flags, and returns the store's filter for them and for ids.
func (f *rowFlags) filter(ids []string) (store.Filter, error) {
	out := store.Filter{
		IDs: ids, State: store.State(f.state), Destination: f.destination, NoDestination: f.defaultExchange, Class: store.Class(f.class),
		Type: f.eventType, Before: f.olderThan, Limit: f.limit,
	}
	if f.state == "all" {
		out.State = "" // the store's way to say any state
	}
	switch {
	case out.State != "" && !slices.Contains(rowStates, out.State):
		return out, cmdutil.Usagef("--state must be %s, not %q", textfmt.Or(rowStates), f.state)
	case out.Class != store.ClassNone && !slices.Contains(rowClasses, out.Class):
		return out, cmdutil.Usagef("--class must be %s, not %q", textfmt.Or(rowClasses), f.class)
	case f.limit < 1:
		return out, cmdutil.Usagef("--limit must be a number of rows, not %d", f.limit)
	case f.olderThan < 0:
		return out, cmdutil.Usagef("--older-than must be an age, not %v", f.olderThan)
	}
	return out, nil
}

// hasFilter reports whether a flag other than --state selects rows.
func (f *rowFlags) hasFilter() bool {
	return f.destination != "" || f.defaultExchange || f.class != "" || f.eventType != "" || f.olderThan > 0
}
