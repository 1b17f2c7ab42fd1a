package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

// placeFlags say in which queue the messages of Q wait.
type placeFlags struct {
	shared     bool
	from       string
	charge     bool
	management managementFlags
	store      deskFlags
	noStore    bool

	drained *drained      // set by withBroker
	all     []app.Waiting // the queues that were found without a name

	asked bool                   // the management API
	found map[string]app.Waiting // what it says
	free  map[string]bool        // queues at which a look costs nothing

	copies copyPlaces // among the messages that were found without a name

	readOnly bool // the verb leaves all messages where they are

	missed bool // messages that may be meant were left out, and a warning says why

	priced map[string]bool // queues that nobody named, and that were looked at in spite of the price
	looked map[string]bool // queues of which alone has told whether somebody else was there first
}

// whole is an error where something was left out.
func (f *placeFlags) whole() error {
	if f.missed {
		return incomplete("the result is incomplete: see the warnings")
	}
	return nil
}

// alone warns when there are signs that somebody else has taken messages of a queue before we look, as a look
// or a replay does: he consumes it, or fewer came than were counted. The broker counts what he has for nobody else.
func (f *placeFlags) alone(r *root, queue string, signs int) {
	if f.looked[queue] {
		return
	}
	if f.looked == nil {
		f.looked = map[string]bool{}
	}
	f.looked[queue] = true
	if signs > 0 {
		r.warn("somebody else has messages of %s in hand, as a look or a replay does, and they are left out: run the same command again", queue)
		f.missed = true
	}
}

// others counts the signs that somebody else has messages of a queue in hand. A classic queue does not show
// a replay that has taken all it wants, and then only the management API knows.
func (f *placeFlags) others(ctx context.Context, r *root, queue string, depth broker.Depth) int {
	if depth.Consumers > 0 || depth.Messages > 0 {
		return depth.Consumers
	}
	return inHand(spot{}, f.told(ctx, r, queue), depth).messages
}

// reach is arrive, with a warning if somebody else was there first.
func (f *placeFlags) reach(ctx context.Context, r *root, s broker.Sifter, p triage.Place) (broker.Depth, error) {
	depth, err := f.arrive(ctx, r, s, p)
	if err == nil {
		f.alone(r, p.Queue, f.others(ctx, r, p.Queue, depth))
	}
	return depth, err
}

// reachFor is reach for a verb that acts on the messages with these ids. It refuses a place while somebody
// else has messages in hand: those are not counted, so the verb would take a message further back.
func (f *placeFlags) reachFor(ctx context.Context, r *root, s broker.Sifter, p triage.Place, ids ...string) (broker.Depth, error) {
	depth, err := f.reach(ctx, r, s, p)
	if err == nil && depth.Messages > 0 && depth.Consumers > 0 && slices.ContainsFunc(ids, isPlace) {
		err = incomplete("nothing was done in " + p.Queue + ": while somebody else has messages in hand, a place may be another message's. " +
			"Name the message by its id, or wait and look again with peek")
	}
	return depth, err
}

// isPlace reports whether id is a place in a queue, such as #1.
func isPlace(id string) bool {
	number, marked := strings.CutPrefix(id, "#")
	_, err := strconv.Atoi(number)
	return marked && err == nil
}

// told is what the management API says of a queue, if one is named or was asked before.
func (f *placeFlags) told(ctx context.Context, r *root, queue string) app.Waiting {
	if !f.asked && r.urlFrom(f.management.url, managementVariables) != "" {
		_, _ = f.everywhere(ctx, r) // without it there is what the broker itself says
	}
	return f.found[queue]
}

func (f *placeFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.shared, "shared", false, "look for Q's messages in the parked queue that all consumers share, <namespace>.parked")
	flags.StringVar(&f.from, "from", "", "look for Q's messages in this `QUEUE`: a plain dead-letter queue, a hold, …")
	f.addCharge(cmd)
	f.store.add(cmd)
	flags.BoolVar(&f.noStore, "no-store", false, "work on the messages in the queue itself, even if a failure store has taken others")
	cmd.MarkFlagsMutuallyExclusive("shared", "from")
}

func (f *placeFlags) addCharge(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.charge, "accept-charge", false, "look at messages even if that has side effects, such as counting as a delivery; Holdfast prints them first")
}

// addMany is for a command that finds queues by itself.
func (f *placeFlags) addMany(cmd *cobra.Command) {
	f.add(cmd)
	f.management.addURL(cmd)
}

// place is the queue where the messages of q wait.
func (f *placeFlags) place(b broker.Places, q string) triage.Place {
	if f.from != "" {
		return triage.Place{Queue: f.from, Of: q}
	}
	name, shared := b.ParkedPlace(q)
	if shared {
		return triage.Place{Queue: name, Of: q, Strict: true}
	}
	return triage.Place{Queue: name}
}

// arrive counts what waits in p. Where a look at it has a price, it says so
// first, and with a queue that is not Holdfast's own goes on only with
// consent: a delivery limit may be reached by it.
func (f *placeFlags) arrive(ctx context.Context, r *root, s broker.Sifter, p triage.Place) (broker.Depth, error) {
	depth, err := s.Depth(ctx, p.Queue)
	if isTaken(err) {
		return depth, err
	}
	if err != nil {
		return depth, fmt.Errorf("%s: %w%s", p.Queue, err, missingHint(p.Queue, err))
	}
	if depth.Charge == "" || depth.Messages == 0 || f.priced[p.Queue] || f.isFree(ctx, r, p.Queue) {
		return depth, nil
	}
	r.warn("looking at the messages of %s has a price: %s", p.Queue, depth.Charge)
	switch {
	case f.from == "":
		// Holdfast's own places have no delivery limit, unless a policy gives
		// them one.
		return depth, nil
	case f.charge:
		return depth, nil
	case !r.StdinTerminal || r.yes:
		// --yes is not enough: what this may cost is not what the verb does.
		return depth, usagef("nothing was looked at: give --accept-charge to pay that price")
	}
	err = r.confirm(ctx, "Look at %d messages anyway?", depth.Messages)
	f.charge = err == nil // to ask once is enough
	return depth, err
}

// isFree reports whether a look at a queue costs nothing in spite of what the broker says,
// which may not know the queue's type: a management API that is named does.
func (f *placeFlags) isFree(ctx context.Context, r *root, queue string) bool {
	if f.from != "" {
		f.told(ctx, r, queue)
	}
	return f.free[queue]
}

// forbidden says that a queue was not looked at since its user may not read it.
const forbidden = "your user has no permission for it"

// closes reports whether a look at a queue that nobody named ended since its user may not read it.
// RabbitMQ 3 tells everybody how many messages wait there, and refuses only the look.
func closes(w app.Waiting, err error) bool { return w.Role != "" && is(err, broker.ErrPermission) }

// enter counts what waits in a queue that nobody named but with --from. It says why one that
// was found must not be looked at without being asked, or cannot be. With --accept-charge it
// says the price, and goes on.
func (f *placeFlags) enter(ctx context.Context, r *root, s broker.Sifter, w app.Waiting) (depth broker.Depth, why string, err error) {
	if w.Role == "" {
		depth, err = f.arrive(ctx, r, s, triage.Place{Queue: w.Queue})
		return depth, "", err
	}
	depth, err = s.Depth(ctx, w.Queue)
	price := ""
	switch foreign := w.Role == doctor.RoleDead && depth.Messages > 0; {
	case is(err, broker.ErrMissing): // gone since
		err = nil
	case is(err, broker.ErrPermission) && w.Messages > 0:
		depth.Messages, err, why = w.Messages, nil, forbidden
	case is(err, broker.ErrPermission):
		err = nil
	case err != nil:
	case foreign && depth.Consumers > 0:
		price = "somebody consumes it, and a look takes its messages away for a moment"
	case foreign && depth.Charge != "" && !f.free[w.Queue]:
		price = "each look may count towards its delivery limit, and RabbitMQ deletes a message that has reached it"
	}
	if price != "" {
		why = f.pay(r, w.Queue, price)
	}
	return depth, why, err
}

// pay says the price of a look, or why there is none.
func (f *placeFlags) pay(r *root, queue, price string) (why string) {
	if !f.charge {
		return price + "; --accept-charge looks anyway"
	}
	r.warn("looking at the messages of %s has a price: %s", queue, price)
	f.priced[queue] = true
	return ""
}

func missingHint(queue string, err error) string {
	source, twice := strings.CutSuffix(queue, ".parked.parked")
	switch {
	case !is(err, broker.ErrMissing):
		return ""
	case twice:
		return fmt.Sprintf("\n%s.parked is where the messages of %s wait: name %s", source, source, source)
	}
	return "\nnothing was parked there yet, or it has another name: see --from, --shared and --namespace"
}

// unnamed are the queues of a command that names no source: that of --from or --shared, or all that
// the broker and the failure store know.
func (f *placeFlags) unnamed(ctx context.Context, r *root) ([]app.Waiting, error) {
	if f.from != "" {
		return []app.Waiting{{Queue: f.from}}, nil
	}
	if name, shared := f.drained.ParkedPlace(""); f.shared && shared {
		return []app.Waiting{{Queue: name}}, nil
	}
	if f.all == nil {
		listed, err := f.everywhere(ctx, r)
		if f.all = f.drained.complete(listed); len(f.all) == 0 {
			return nil, err
		}
		if err != nil {
			r.warn("this covers only the queues of the failure store: %s", firstLine(err.Error()))
			f.missed = true
		}
	}
	return f.all, nil
}

// everywhere are all queues in which messages wait, also those that have none now.
func (f *placeFlags) everywhere(ctx context.Context, r *root) ([]app.Waiting, error) {
	const names = "name the queues, as in: holdfast parked orders billing"
	at := r.urlFrom(r.url, brokerVariables)
	if at != "" && app.VHostOf(at) == "" { // a management API would be that of another broker
		return nil, usagef("only RabbitMQ can list its queues, through its management API: %s", names)
	}
	url, vhost, err := f.management.address(r, at)
	if err != nil {
		return nil, err
	}
	f.asked = true
	all, err := r.FindWaiting(ctx, url, vhost, r.namespace)
	if err != nil {
		return nil, fmt.Errorf("%w\nor %s", err, names)
	}
	f.free, f.found, f.priced = map[string]bool{}, map[string]app.Waiting{}, map[string]bool{}
	for _, w := range all {
		f.found[w.Queue] = w
		f.free[w.Queue] = w.Free || w.Role != doctor.RoleDead // ours have no delivery limit
	}
	return all, nil
}

func oneQueue(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s needs the name of one queue: holdfast %s", cmd.Name(), cmd.Use)
	}
	return nil
}

func queueAndID(cmd *cobra.Command, args []string) error {
	if err := strayWait(cmd, args); err != nil {
		return err
	}
	if len(args) != 2 {
		return fmt.Errorf("%s needs a queue and a message's id, or its place as '#1': holdfast %s", cmd.Name(), cmd.Use)
	}
	return nil
}

// someQueues is for a verb that acts in several queues: those that are named, or all that
// have messages of a group.
func someQueues(cmd *cobra.Command, args []string) error {
	if err := strayWait(cmd, args); err != nil {
		return err
	}
	if slices.Contains(args, "") { // with --from it would stand for every queue
		return errors.New("the name of a queue is empty")
	}
	if len(args) == 0 && !cmd.Flags().Changed("group") && !cmd.Flags().Changed("from") {
		return errors.New(cmd.Name() + " needs the name of a queue, or several: holdfast " + cmd.Use + "; or --group, which acts on every queue with that cause")
	}
	return nil
}

// command is one to copy, about messages that lie at where.
func (r *root) command(verb string, where *placeFlags, operands ...string) string {
	text := "holdfast " + verb
	if where.shared {
		text += " --shared"
	}
	if where.from != "" {
		text += " --from " + shell.Word(where.from)
	}
	if where.charge {
		text += " --accept-charge"
	}
	if r.namespace != app.DefaultNamespace {
		text += " --namespace " + shell.Word(r.namespace)
	}
	return strings.TrimSpace(text + " " + shell.Operands(operands...))
}
