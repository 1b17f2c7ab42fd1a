package outboxcmd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
)

// The command holdfast outbox status counts the rows of an outbox, the table of messages that a relay must publish. It
// also shows the relays, and what keeps rows from being published.

func newOutboxStatus(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Count rows per state and destination, and show the relays and what holds rows back",
		Args:  cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return db.WithTables(cmd.Context(), r, func(s app.Store) error {
				status, err := s.Status(cmd.Context())
				if err != nil {
					return err
				}
				if r.JSON() {
					return emitStatusJSON(r, status)
				}
				return printStatus(r, s, status)
			})
		},
	}
}

// groupLine counts, in --output json, the rows with one state, destination and class of their last failure.
type groupLine struct {
	Type          string      `json:"type"` // always "group"
	State         store.State `json:"state"`
	Destination   string      `json:"destination"`
	Class         store.Class `json:"class,omitempty"`
	Count         int         `json:"count"`
	OldestSeconds float64     `json:"oldest_seconds"`
	Holding       int         `json:"holding,omitempty"` // failed rows that block later rows with their ordering key
}

// waitingLine is, in --output json, a destination whose rows wait until somebody fixes something, such as a missing
// exchange. State gives the reason.
type waitingLine struct {
	Type          string    `json:"type"` // always "waiting"
	Destination   string    `json:"destination"`
	State         string    `json:"state"`
	Since         time.Time `json:"since"`
	Rows          int       `json:"rows"`
	OldestSeconds float64   `json:"oldest_seconds"`
}

// relayLine is a relay in --output json.
type relayLine struct {
	Type         string         `json:"type"` // always "relay"
	ID           string         `json:"id"`
	Name         string         `json:"name"`
	Lanes        int            `json:"lanes"` // how many partitions of the outbox it has leased
	LeaseSeconds float64        `json:"lease_seconds"`
	SeenAt       time.Time      `json:"seen_at"`
	Closed       []store.Closed `json:"closed,omitempty"` // the destinations to which it cannot publish now
	Broker       store.Broker   `json:"broker,omitzero"`  // older relays do not say
}

// blockerLine is, in --output json, an open transaction that delays the publication of rows.
type blockerLine struct {
	Type        string  `json:"type"` // always "blocker"
	PID         int     `json:"pid"`
	User        string  `json:"user"`
	Application string  `json:"application"`
	State       string  `json:"state"`
	AgeSeconds  float64 `json:"age_seconds"`
	Query       string  `json:"query"`
}

func emitStatusJSON(r *cmdutil.Runtime, status store.Status) error {
	var errs []error
	for _, g := range status.Groups {
		errs = append(errs, r.EmitJSON(groupLine{"group", g.State, g.Destination, g.Class, g.Count, g.Oldest.Seconds(), g.Holding}))
	}
	for _, w := range status.Waiting(r.Now()) {
		errs = append(errs, r.EmitJSON(waitingLine{"waiting", w.Destination, w.State, w.Since.UTC(), w.Rows, w.Oldest.Seconds()}))
	}
	lanes := lanesByRelay(status.Standing)
	for _, relay := range status.Relays {
		errs = append(errs, r.EmitJSON(relayLine{"relay", relay.ID, relay.Name, lanes[relay.ID], relay.Lease.Seconds(), relay.SeenAt.UTC(), relay.Closed, relay.Broker}))
	}
	for _, name := range slices.Sorted(maps.Keys(status.Owners)) {
		errs = append(errs, r.EmitJSON(ownerLine{"destination", name, status.Owners[name]}))
	}
	for _, b := range status.Blockers {
		errs = append(errs, r.EmitJSON(blockerLine{"blocker", b.PID, b.User, b.Application, b.State, b.Age.Seconds(), b.Query}))
	}
	return errors.Join(errs...)
}

// lanesByRelay counts the lanes of each relay, by its id. A lane is a partition of the outbox, which one relay at a
// time leases and publishes.
func lanesByRelay(relaysAndLeases store.Standing) map[string]int {
	lanes := map[string]int{}
	for _, lease := range relaysAndLeases.Leases {
		lanes[lease.Relay]++
	}
	return lanes
}

func printStatus(r *cmdutil.Runtime, s store.Outbox, status store.Status) error {
	t := render.Table{Headers: []string{"STATE", "DESTINATION", "LAST FAILURE", "ROWS", "OLDEST"}, Shrinkable: []int{1}}
	for _, g := range status.Groups {
		t.AddRow(render.Printable(string(g.State)), render.Printable(render.OrDash(g.Destination)),
			render.Printable(render.OrDash(string(g.Class))), strconv.Itoa(g.Count), textfmt.Age(g.Oldest))
	}
	if len(t.Rows) == 0 {
		fmt.Fprintln(r.Stdout, "the outbox is empty")
	} else if err := r.PrintTable(&t); err != nil {
		return err
	}
	for _, g := range status.Groups {
		if g.Holding > 0 {
			fmt.Fprintf(r.Stdout, "%s: the rows behind %s that failed wait: holdfast outbox rearm publishes them again, release lets the others go on\n",
				destinationName(g.Destination), textfmt.Count(g.Holding, "row"))
		}
	}
	for _, w := range status.Waiting(r.Now()) {
		fmt.Fprintf(r.Stdout, "%s: %s for %s, %s waiting\n", destinationName(w.Destination),
			render.Printable(w.State), render.Age(w.Since, r.Now()), textfmt.Count(w.Rows, "row"))
		printMoves(r, s, status.Standing, w)
	}
	printRelays(r, status)
	printOwners(r, status.Owners)
	for _, b := range status.Blockers { // open transactions that delay the publication of rows
		if b.PID == 0 { // a prepared transaction has no process, and Application is its name
			escapedForSQL := strings.ReplaceAll(render.Printable(b.Application), "'", "''")
			fmt.Fprintf(r.Stdout, "rows wait for a transaction that %s prepared %s ago: COMMIT PREPARED or ROLLBACK PREPARED '%s'\n",
				render.Printable(render.OrDash(b.User)), textfmt.Age(b.Age), escapedForSQL)
			continue
		}
		fmt.Fprintf(r.Stdout, "rows wait for pid %d (%s, %s), %s for %s: %s\n", b.PID, render.Printable(render.OrDash(b.User)), render.Printable(render.OrDash(b.Application)),
			render.Printable(b.State), textfmt.Age(b.Age), render.FirstLine(b.Query))
	}
	return nil
}

func printRelays(r *cmdutil.Runtime, status store.Status) {
	fmt.Fprintln(r.Stdout)
	if len(status.Relays) == 0 {
		fmt.Fprintln(r.Stdout, "no relay: nothing is published")
	}
	lanes := lanesByRelay(status.Standing)
	for _, relay := range status.Relays {
		where := "on " + render.Printable(cmp.Or(relay.Broker.String(), "an unknown broker"))
		fmt.Fprintf(r.Stdout, "relay %s: %d of %d lanes, seen %s ago, %s\n", relayName(relay), lanes[relay.ID], store.Lanes, render.Age(relay.SeenAt, r.Now()), where)
	}
}

func relayName(relay store.Relay) string { return render.Printable(cmp.Or(relay.Name, relay.ID)) }

func destinationName(name string) string {
	return render.Printable(cmp.Or(name, "the default exchange"))
}
