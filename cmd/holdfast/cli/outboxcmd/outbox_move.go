package outboxcmd

// Each destination of an outbox belongs to one broker, and relays on another take none of its rows. The command
// holdfast outbox move changes that broker, and holdfast outbox status shows it.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/movehint"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/store"
)

func newOutboxMove(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var destinations []string
	var to store.Broker
	cmd := &cobra.Command{
		Use:   "move",
		Short: "Give destinations to another kind of broker, or another virtual host",
		Long: "A destination belongs to the kind of broker, and the virtual host, that first took its rows. Relays on\n" +
			"another take none of them. Move changes that: its waiting and future rows go to the new broker.\n" +
			"Published rows stay where they are. A new host for the same broker needs no move.",
		Example: "  holdfast outbox move --destination orders --kind Kafka\n  holdfast outbox move --destination orders --kind RabbitMQ --vhost shop",
		Args:    cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(destinations) == 0 {
				return cmdutil.Usagef("which destination? Give --destination; holdfast outbox status lists them")
			}
			return db.WithTables(cmd.Context(), r, func(s app.Store) error { return move(cmd.Context(), r, s, destinations, to) })
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&destinations, "destination", nil, "the `NAME` of an exchange, topic or stream (repeatable); '' is the default exchange")
	flags.StringVar(&to.Kind, "kind", "", "the new `KIND` of broker: "+textfmt.Or(optional.Kinds))
	flags.StringVar(&to.VirtualHost, "vhost", "", "the new virtual `HOST`, on RabbitMQ")
	return cmd
}

// ownerLine is, in --output json, a destination and the broker to which it belongs.
type ownerLine struct {
	Type        string       `json:"type"` // always "destination"
	Destination string       `json:"destination"`
	Broker      store.Broker `json:"broker"`
}

func move(ctx context.Context, r *cmdutil.Runtime, s store.Outbox, destinations []string, to store.Broker) error {
	before, err := s.Standing(ctx)
	if err != nil {
		return err
	}
	if to, err = checkBroker(to, before); err != nil {
		return err
	}
	for _, name := range destinations {
		was := "no broker yet"
		if owner, owned := before.Owners[name]; owned {
			was = owner.String()
		}
		r.Notef("%s belongs to %s", destinationName(name), render.Printable(was))
	}
	if err := r.Confirm(ctx, "Publish the rows of %s only to %s from now on?", textfmt.Count(len(destinations), "destination"), to); err != nil {
		return err
	}
	for _, name := range destinations {
		if err := s.Move(ctx, name, to); err != nil {
			return err
		}
		if !r.JSON() {
			fmt.Fprintf(r.Stdout, "moved %s to %s\n", destinationName(name), render.Printable(to.String()))
		} else if err := r.EmitJSON(ownerLine{"destination", name, to}); err != nil {
			return err
		}
	}
	return awaitRelays(ctx, r, s, to)
}

// checkBroker refuses a broker that no relay can have, because the rows would then wait for ever. It corrects the
// case of the kind.
func checkBroker(b store.Broker, standing store.Standing) (store.Broker, error) {
	for _, relay := range standing.Relays { // somebody's own driver may name another kind
		if relay.Broker == b {
			return b, nil
		}
	}
	kinds := optional.Kinds
	i := slices.IndexFunc(kinds, func(kind string) bool { return strings.EqualFold(kind, b.Kind) })
	switch {
	case i < 0:
		return b, cmdutil.Usagef("--kind must be %s, not %q", textfmt.Or(kinds), b.Kind)
	case kinds[i] == optional.KindRabbitMQ && b.VirtualHost == "":
		return b, cmdutil.Usagef("which virtual host? Give --vhost, such as --vhost /")
	case kinds[i] != optional.KindRabbitMQ && b.VirtualHost != "":
		return b, cmdutil.Usagef("--vhost is only for RabbitMQ")
	}
	b.Kind = kinds[i]
	return b, nil
}

// A relay sends a heartbeat every second. awaitRelays looks for them this often, and this long.
const (
	heartbeatPoll = 100 * time.Millisecond
	heartbeatWait = 5 * time.Second
)

// awaitRelays returns when the relays on other brokers know of a move, so that no row that is added after the command
// goes to them. A relay learns of it with its next heartbeat, and has acted on it by the one after that.
func awaitRelays(ctx context.Context, r *cmdutil.Runtime, s store.Outbox, to store.Broker) error {
	beatsAtMove := map[string]int64{}
	for waited := time.Duration(0); ; waited += heartbeatPoll {
		standing, err := s.Standing(ctx)
		if err != nil {
			return fmt.Errorf("the move is stored, but relays may not know of it yet: %w", err)
		}
		var unaware []string
		for _, relay := range standing.Running() {
			if waited == 0 && relay.Broker != to {
				beatsAtMove[relay.ID] = relay.Beat
			}
			if beat, awaited := beatsAtMove[relay.ID]; awaited && relay.Beat < beat+2 {
				unaware = append(unaware, relayName(relay))
			}
		}
		if len(unaware) == 0 {
			return nil
		}
		if waited >= heartbeatWait || !wait.Sleep(ctx, heartbeatPoll) {
			r.Warnf("no answer from relay %s: if it still runs, it may take these rows until its lease ends", strings.Join(unaware, ", "))
			return nil
		}
	}
}

// printOwners prints the broker of each destination.
func printOwners(r *cmdutil.Runtime, owners map[string]store.Broker) {
	for _, name := range slices.Sorted(maps.Keys(owners)) {
		fmt.Fprintf(r.Stdout, "%s belongs to %s\n", destinationName(name), render.Printable(owners[name].String()))
	}
}

// printMoves says why no running relay takes the rows of a destination, and prints a command for each of their brokers.
func printMoves(r *cmdutil.Runtime, s store.Outbox, standing store.Standing, w store.Waiting) {
	switch w.State {
	case store.WaitingElsewhere:
		fmt.Fprintf(r.Stdout, "  it belongs to %s: start a relay there\n", render.Printable(standing.Owners[w.Destination].String()))
	case store.WaitingDisputed:
		fmt.Fprintln(r.Stdout, "  it belongs to no broker yet, and the relays use different ones: stop the wrong relay")
	default:
		return
	}
	printed := map[store.Broker]bool{}
	for _, relay := range standing.Running() {
		if !printed[relay.Broker] {
			printed[relay.Broker] = true
			fmt.Fprintf(r.Stdout, "  or, to publish it to %s, %s\n", render.Printable(relay.Broker.String()), movehint.Step(s, relay.Broker, w.Destination))
		}
	}
}
