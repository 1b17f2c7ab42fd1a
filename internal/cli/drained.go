package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/triage"
)

// drained is a broker on which the messages that a failure store has taken still seem to wait in
// their queues, where they can be read but not moved. It alone decides whether a store has the
// messages of a queue, so that no command takes an emptied queue for good news.
type drained struct {
	app.Broker
	r     *root
	flags *placeFlags

	desk   *desk
	failed error                      // why there is no desk
	places map[string]*failures.Place // by queue; nil if its messages are on the broker
	noted  map[string]bool            // queues of which the person was told
	waited bool                       // longer than a glance
}

// glance is how long a command waits for a database server that it may not need.
const glance = 2 * time.Second

// withBroker opens the broker, and the failure store if there is one. do gets the broker itself.
// To read messages wherever they are, it uses f.drained.
func (f *placeFlags) withBroker(ctx context.Context, r *root, do func(app.Broker) error) error {
	defer survivePipe()()
	v := &drained{r: r, flags: f, places: map[string]*failures.Place{}, noted: map[string]bool{}}
	f.drained = v
	if !f.noStore {
		soon, cancel := context.WithTimeout(ctx, glance)
		if at, _ := f.store.address(r); isFile(at.URL) {
			soon = ctx
		}
		v.desk, v.failed = f.store.open(soon, r)
		cancel()
	}
	err := r.withBroker(ctx, f.shared, func(b app.Broker) error {
		v.Broker = b
		if url, vhost, err := f.management.address(r, r.urlFrom(r.url, brokerVariables)); err == nil { // whoever needs the API reports it
			app.FollowExpiries(b, url, vhost)
		}
		return do(b)
	})
	if v.desk == nil {
		return err
	}
	v.desk.close()
	if v.Broker == nil {
		err = fmt.Errorf("%w\nthe failure store can be read without a broker: %s", err, v.desk.command("groups", ""))
	}
	return err
}

func (v *drained) marked(ctx context.Context, queue string) bool {
	drainer, can := v.Broker.(broker.Drainer)
	if !can {
		return false
	}
	marked, err := drainer.Drained(ctx, queue)
	switch {
	case err == nil, is(err, broker.ErrMissing, broker.ErrUnsupported, broker.ErrConfig, broker.ErrUnreachable, broker.ErrCredentials, context.Canceled):
	case is(err, broker.ErrPermission) && v.flags.all != nil: // the queue of another team, which nobody has named
	default:
		v.r.warn("cannot tell whether a failure store has taken messages of %s: %v", queue, err)
	}
	return marked
}

// locate returns the place in the store that has the messages of a queue, or nil if the broker has
// them. If they are in a store that cannot be read, it returns an error that says so.
func (v *drained) locate(ctx context.Context, queue string) (*failures.Place, error) {
	if p, known := v.places[queue]; known {
		return p, nil
	}
	marked, taken := v.marked(ctx, queue), "a failure store has taken the messages of "+queue
	if marked && v.flags.noStore {
		v.r.warn("%s, and --no-store leaves them out", taken)
		marked = false
	}
	if marked && v.desk == nil && !v.waited { // now it is worth a longer wait
		v.waited = true
		v.desk, v.failed = v.flags.store.open(ctx, v.r)
	}
	found := slices.DeleteFunc(v.listed(marked), func(p failures.Place) bool { return p.Queue != queue })
	switch {
	case len(found) == 1:
		v.places[queue] = &found[0]
		v.doubt(found[0], marked)
	case len(found) > 1:
		return nil, usagef("%s, on %d brokers. Name one of them: %s", taken, len(found), v.desk.command("messages", placeFilter(&found[0])))
	case !marked:
		v.places[queue] = nil
	case v.desk != nil:
		return nil, incomplete(taken + ", but this store does not know that queue: " + nameTheStore)
	case errors.Is(v.failed, errWhichStore):
		return nil, incomplete(taken + ": " + nameTheStore)
	default:
		return nil, fmt.Errorf("%s, and cannot be read: check HOLDFAST_STORE (or --store): %w", taken, v.failed)
	}
	return v.places[queue], nil
}

// doubt warns if only the name of a queue connects it with the store. Staging has the same names as production.
func (v *drained) doubt(p failures.Place, marked bool) {
	if !marked && v.desk.status.WaitingIn(p) > 0 {
		v.r.warn("this broker does not show that a store drains %s. The stored messages are from %q, which may be another broker or virtual host; "+
			"--no-store works on this one", p.Queue, p.Broker)
	}
}

// listed returns the places of the store. Those that it has given back, or that serve refuses, only count with all.
func (v *drained) listed(all bool) []failures.Place {
	if v.desk == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(v.desk.status.Places), func(p failures.Place) bool {
		return !all && (!p.Drained || app.Refused(p)) && v.desk.status.WaitingIn(p) == 0 && (v.desk.status.Served || v.desk.status.Books.Unread == 0)
	})
}

// complete adds the places of the store to the queues that a broker lists. There, a dead-letter
// queue that is drained looks like any queue with a consumer.
func (v *drained) complete(all []app.Waiting) []app.Waiting {
	for _, p := range v.listed(false) {
		if !slices.ContainsFunc(all, func(w app.Waiting) bool { return w.Queue == p.Queue }) {
			all = append(all, app.Waiting{Queue: p.Queue, Role: doctor.RoleParked})
		}
	}
	return all
}

// regrouped is for a command whose --group has found nothing. The flag goes by the error's text,
// so it does not know the groups that were split or joined in the store.
func (v *drained) regrouped(ctx context.Context, groups []string) (found bool) {
	if v.desk == nil {
		return false
	}
	for _, id := range groups {
		f := failures.Filter("").And("group", id)
		if n, err := v.desk.Messages.Count(ctx, f); err == nil && n.N > 0 {
			v.r.warn("the failure store has %s in group %s: %s", english.Amount(n.N, "waiting message"), id, v.desk.command("messages", f))
			found = true
		}
	}
	return found
}

// Depth counts the messages of a queue wherever they wait.
func (v *drained) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, failed := v.Broker.Depth(ctx, queue)
	if is(failed, broker.ErrUnreachable, broker.ErrCredentials) && v.desk == nil {
		return depth, failed
	}
	p, err := v.locate(ctx, queue)
	if err != nil {
		return depth, &takenError{err}
	}
	if p == nil {
		return depth, failed
	}
	waiting := v.desk.status.WaitingIn(*p)
	if !v.noted[queue] {
		if len(v.noted) == 0 {
			v.desk.caveats()
		}
		v.noted[queue] = true
		v.note(p, waiting, depth.Messages)
	}
	return broker.Depth{Messages: int(waiting)}, v.pending(p, waiting, depth.Messages)
}

func (v *drained) note(p *failures.Place, waiting int64, left int) {
	if waiting > 0 || v.flags.all == nil {
		v.r.say("%s: its messages are in the failure store", p.Queue)
	}
	if left > 0 {
		v.r.warn("%s: this leaves out %s that the store has not taken yet; --no-store works on those", p.Queue, english.Count(left, "message"))
		v.flags.missed = true
	}
}

// pending is an error where a count of zero would be a lie.
func (v *drained) pending(p *failures.Place, waiting int64, left int) error {
	if waiting == 0 && left > 0 && app.Refused(*p) {
		return &takenError{incomplete("serve refuses " + p.Queue + ", which seems to have live work: --no-store works on its messages")}
	}
	books := v.desk.status.Books // they do not say where unread messages came from
	if waiting == 0 && (left > 0 || books.Unread > 0 && (v.flags.all == nil || books.States[failures.Waiting] == 0)) {
		return &takenError{incomplete("messages of " + p.Queue + " may be on their way into the failure store: run the same command again")}
	}
	return nil
}

// takenError says where the messages of a queue are. It names the queue itself.
type takenError struct{ error }

func (e *takenError) Unwrap() error { return e.error }

func isTaken(err error) bool {
	_, taken := errors.AsType[*takenError](err)
	return taken
}

var errEnough = errors.New("enough messages")

// Sift reads the messages of a queue wherever they wait. The place of a stored message is its number.
func (v *drained) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (sum broker.Sifted, err error) {
	p, err := v.locate(ctx, queue)
	if err != nil {
		return sum, err
	}
	if p == nil {
		return v.Broker.Sift(ctx, queue, o, pick)
	}
	err = v.desk.Messages.Each(ctx, placeFilter(p), func(number int64, m *broker.Stored) error {
		if m.Queue != queue && m.Queue != "" { // the name has a wildcard
			return nil
		}
		m.Position = int(number) - 1
		sum.Seen, sum.Kept = sum.Seen+1, sum.Kept+1
		switch a, err := pick(ctx, m); {
		case err != nil:
			return err
		case a.Verb != broker.VerbKeep && a.Verb != broker.VerbStop:
			return usagef("only a plan can move messages of the failure store: see holdfast plan")
		case a.Verb == broker.VerbStop || sum.Seen == o.Limit:
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		err = nil
	}
	return sum, err
}

// wish is what a verb that moves messages was asked to do.
type wish struct {
	queues []string
	pick   selectFlags
	own    bool     // it would refuse the messages of other queues than the named ones
	flags  []string // of the plan that does the same
	cannot string   // why no plan does
}

// divert returns nil if a verb may go on at the broker. If a failure store has its messages, the
// error names the plan that does the same.
func (v *drained) divert(ctx context.Context, w wish) error {
	selection, err := w.pick.selection()
	if err != nil {
		return err
	}
	named := len(w.queues) > 0 || v.flags.from != ""
	places, others, err := v.placesOf(ctx, w.queues, named)
	if err != nil || len(places) == 0 {
		return err
	}
	numbers, err := v.numbers(ctx, places, selection, w)
	if err != nil || len(numbers) == 0 && !named {
		return err
	}
	text := "nothing was done: only a plan moves messages of the failure store.\n" + v.equivalent(ctx, places, numbers, w)
	if others {
		text += "\nfor messages that are still in a queue, run your command with --no-store"
	}
	return incomplete(text)
}

// placesOf returns the places of a verb that are in the store, and whether it has others.
func (v *drained) placesOf(ctx context.Context, queues []string, named bool) (places []triage.Place, others bool, err error) {
	stands := v.flags.named(v, queues)
	if len(queues) == 0 {
		waiting, err := v.flags.unnamed(ctx, v.r)
		if err != nil {
			return nil, false, err
		}
		for _, w := range waiting {
			stands = append(stands, stand{Place: triage.Place{Queue: w.Queue}})
		}
	}
	for _, at := range stands {
		switch p, err := v.locate(ctx, at.Queue); {
		case err != nil && named:
			return nil, false, err
		case err != nil: // another team's store does not keep people from their own queues
			v.r.warn("%v", err)
			v.flags.missed = true
		case p == nil:
			others = true
		default:
			places = append(places, at.Place)
		}
	}
	return places, others, nil
}

// numbers returns the stored messages that a verb would have picked, in order.
func (v *drained) numbers(ctx context.Context, places []triage.Place, s triage.Selection, w wish) (numbers []int64, err error) {
	for _, p := range places {
		outcome, err := triage.List(ctx, v, p, triage.ListOptions{Select: s, Limit: w.pick.limit}, func(m *broker.Stored) error {
			if !w.own || slices.Contains(w.queues, triage.Source(m)) {
				numbers = append(numbers, int64(m.Position)+1)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		if outcome.Refused > 0 { // the plan would have the first with that id, which may be the wrong one
			return nil, sameID("done", p.Queue)
		}
	}
	slices.Sort(numbers)
	return numbers[:limited(len(numbers), w.pick.limit)], nil
}

// mostNumbers is how many messages a suggested command names one by one.
const mostNumbers = 100

// equivalent names the plan for exactly these messages. Filters and flags differ in many small
// ways, so it tries a filter out before it suggests it.
func (v *drained) equivalent(ctx context.Context, places []triage.Place, numbers []int64, w wish) string {
	d, within := v.desk, failures.Filter("")
	for _, p := range places {
		within = within.And("place", p.Queue)
	}
	switch {
	case w.cannot != "":
		return w.cannot
	case len(numbers) == 0:
		return "no waiting message fits. To see what the store has: " + d.command("messages", within.And("state", "all"))
	}
	same := fmt.Sprintf("this plans the same for %s: ", english.Count(len(numbers), "message"))
	var own []string // a plan believes an unproven origin only if its filter names that queue
	if w.own {
		own = w.queues
	}
	if len(numbers) > 1 {
		guess := w.pick.filter(within)
		for _, f := range []failures.Filter{anyOf(guess, "queue", own...), anyOf(guess, "queue", w.queues...)} {
			if f = f.Pinned(d.status.At, slices.Max(numbers)); d.selects(ctx, f, numbers) {
				return same + d.planCommand(f, w.flags...)
			}
		}
	}
	if len(numbers) <= mostNumbers {
		return same + d.planCommand(anyOf(byNumber(numbers...), "queue", own...), w.flags...)
	}
	return fmt.Sprintf("no filter selects exactly these %d messages. Take them with --limit %d at a time, or add words to this search: %s",
		len(numbers), mostNumbers, d.command("messages", within))
}

// filter adds what comes closest to the flags.
func (f *selectFlags) filter(to failures.Filter) failures.Filter {
	to = anyOf(anyOf(anyOf(to, "reason", f.reasons...), "group", f.groups...), "", f.err)
	if len(f.keys) == 1 && !strings.ContainsAny(f.keys[0], "*?") {
		to = to.And("key", f.keys[0])
	}
	return anyOf(anyOf(to, "before", unlessZero("", f.older)), "since", unlessZero("", f.newer))
}

// logExport tells the audit log which stored messages are about to leave.
func (v *drained) logExport(ctx context.Context, steps []step) error {
	for _, s := range steps {
		if p := v.places[s.Queue]; p != nil && s.goal > 0 {
			if err := v.desk.Messages.LogExport(ctx, placeFilter(p), int64(s.goal), v.r.act("")); err != nil {
				return err
			}
		}
	}
	return nil
}
