package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// growth is over how long a queue's growth is told. It comes from the times of the
	// failures, so that one look is enough.
	growth = 10 * time.Minute
)

// listing is one run of parked: what waits where, and the causes over all of it.
type listing struct {
	*root
	place  placeFlags
	pick   selectFlags
	each   bool // list single messages, however many
	queues []string
	places broker.Places

	selection   triage.Selection
	seen        int
	shares      []*share
	groups      triage.Groups
	reasons     map[string]map[string]int  // of each group
	examples    map[string]string          // of each group: how to see its first message
	whereabouts map[string]map[string]bool // in which queues each group is
	claimed     map[string]bool            // groups in which only its own headers name the queue of a message
	doubts      map[string]replayDoubts    // of each group
	messages    messageTable
	notes       []string
	closed      []closed // messages that were not looked at
	unfit       int      // do not match
	unseen      int      // were not looked at
}

// spot is a place to look at. What was found and not named has a role.
type spot struct {
	triage.Place
	found app.Waiting
}

// closed is a place that was not looked at, or not whole.
type closed struct {
	spot
	messages int
	why      string
}

// share is what waits in one place and belongs to one queue.
type share struct {
	Source string `json:"queue,omitempty"` // empty where the messages do not say it
	triage.Summary
	Growth int `json:"last_10_minutes"`

	at spot
}

func newParked(r *root) *cobra.Command {
	l := &listing{root: r, groups: triage.Groups{}, reasons: map[string]map[string]int{}, examples: map[string]string{}, whereabouts: map[string]map[string]bool{}}
	l.claimed = map[string]bool{}
	cmd := &cobra.Command{
		Use:   "parked [Q…]",
		Short: "Show which messages failed and why, in all queues or in some",
		Long: "Parked shows which queues have parked, held or dead-lettered messages. It groups failures with\n" +
			"the same cause, across all queues. Looking changes nothing.\n\n" +
			"Without a name it finds the queues through RabbitMQ's management API.",
		Example: "  holdfast parked\n  holdfast parked orders billing --messages\n  holdfast parked --field customer.id=42",
		RunE: func(cmd *cobra.Command, queues []string) error {
			var err error
			if l.selection, err = l.pick.selection(); err != nil {
				return err
			}
			if len(queues) == 0 && l.selection.Empty() && l.place.from == "" && !l.place.noStore && r.urlFrom(r.url, brokerVariables) == "" {
				if d, err := l.place.store.open(cmd.Context(), r); err == nil {
					defer d.close()
					r.say("no broker is named, so this is the failure store, as holdfast groups shows it")
					return d.showOverview(cmd.Context())
				}
			}
			return l.place.withBroker(cmd.Context(), r, func(b app.Broker) error {
				l.queues, l.places = queues, b
				return l.run(cmd.Context(), l.place.drained)
			})
		},
	}
	l.place.addMany(cmd)
	l.pick.add(cmd, defaultLook, "look at the first `N` messages of each queue; 0 looks at all")
	cmd.Flags().BoolVar(&l.each, "messages", false, fmt.Sprintf("list each message, even if there are more than %d", few))
	return cmd
}

func (l *listing) run(ctx context.Context, b app.Broker) error {
	spots, err := l.spots(ctx, b)
	if err != nil {
		return err
	}
	var errs []error
	var looked []spot
	for _, s := range spots {
		if err := l.look(ctx, b, s); err != nil {
			errs = append(errs, err)
			continue
		}
		looked = append(looked, s)
	}
	if l.seen == 0 && (len(looked) == 0 && len(errs) > 0 || slices.ContainsFunc(errs, isTaken) && len(l.closed) == 0) {
		return errors.Join(errs...) // that nothing waits is more than anybody knows
	}
	l.warnOfRemovals(ctx, looked)
	if l.seen == 0 {
		defer l.place.drained.regrouped(ctx, l.selection.Groups)
	}
	return errors.Join(append(errs, l.print(looked))...)
}

// spots are the places of the queues that were named, or all that there are.
func (l *listing) spots(ctx context.Context, b app.Broker) (spots []spot, err error) {
	switch {
	case len(l.queues) > 0:
		for _, at := range l.place.named(b, l.queues) {
			spots = append(spots, spot{Place: at.Place})
		}
		for _, q := range l.queues {
			hold := b.HoldPlace(q)
			if depth, err := l.place.drained.Broker.Depth(ctx, hold); err == nil && depth.Messages > 0 && l.place.from == "" {
				spots = append(spots, spot{triage.Place{Queue: hold}, app.Waiting{Queue: hold, Role: doctor.RoleHold}})
			}
		}
		return spots, nil
	case l.place.from != "":
		return []spot{{Place: triage.Place{Queue: l.place.from}}}, nil
	}
	waiting, err := l.place.unnamed(ctx, l.root)
	for _, w := range waiting {
		spots = append(spots, spot{triage.Place{Queue: w.Queue}, w})
	}
	return spots, err
}

func (l *listing) look(ctx context.Context, b app.Broker, s spot) error {
	depth, shut, err := l.enter(ctx, b, s)
	if err != nil {
		return err
	}
	shares := map[string]*share{}
	var outcome triage.Outcome
	var total triage.Summary
	if depth.Messages > 0 {
		outcome, err = triage.List(ctx, b, s.Place, triage.ListOptions{Select: l.selection, Look: l.pick.limit, Window: depth.Messages, Ambiguous: true},
			func(m *broker.Stored) error {
				total.Add(m)
				return l.add(shares, s, m)
			})
	}
	if closes(s.found, err) {
		shut, outcome, err = closed{s, depth.Messages + shut.messages, forbidden}, triage.Outcome{}, nil
		depth.Messages = 0
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.Queue, err)
	}
	if shut.messages > 0 {
		l.closed = append(l.closed, shut)
	} else if s.found.Role == "" || s.found.Role == doctor.RoleParked { // others have consumers of their own
		l.place.alone(l.root, s.Queue, depth.Consumers+outcome.Gone)
	}
	own := make([]*share, 0, len(shares))
	for _, of := range shares {
		own = append(own, of)
	}
	slices.SortFunc(own, func(a, b *share) int { return cmp.Or(b.Count-a.Count, strings.Compare(a.Source, b.Source)) })
	l.shares = append(l.shares, own...)
	l.note(s, depth, outcome)
	if l.json() {
		return l.emit(placeLine{Type: "summary", Queue: s.Queue, Role: s.found.Role, Of: s.Of, Also: s.Also, Waiting: depth.Messages, Closed: shut.messages, Why: shut.why, Consumers: depth.Consumers, Outcome: outcome, Sources: own, Summary: total})
	}
	return nil
}

// enter counts what can be looked at in s, and what cannot.
func (l *listing) enter(ctx context.Context, b app.Broker, s spot) (depth broker.Depth, shut closed, err error) {
	if s.found.Role == "" {
		depth, err = l.place.arrive(ctx, l.root, b, s.Place)
		if err == nil && (depth.Messages == 0 || depth.Consumers > 0) {
			shut = inHand(s, l.place.told(ctx, l.root, s.Queue), depth)
		}
		return depth, shut, err
	}
	depth, why, err := l.place.enter(ctx, l.root, b, s.found)
	shut = inHand(s, s.found, depth)
	if why != "" {
		shut = closed{s, depth.Messages + shut.messages, why}
		depth.Messages = 0
	}
	return depth, shut, err
}

// inHand are messages that somebody has taken and not settled, which the broker counts for
// nobody else. A hold's are always in the hand of its consumer.
func inHand(s spot, told app.Waiting, now broker.Depth) closed {
	n := min(told.Taken, told.Messages-now.Messages)
	if told.Role == doctor.RoleHold || n <= 0 {
		return closed{}
	}
	return closed{s, n, "another client, such as a replay, was holding them a few seconds ago; look again"}
}

// placeLine ends what --output json has of a place.
type placeLine struct {
	Type      string         `json:"type"`
	Queue     string         `json:"queue"`
	Role      doctor.Role    `json:"role,omitempty"`
	Of        string         `json:"of,omitempty"`
	Also      []string       `json:"also_of,omitempty"`
	Waiting   int            `json:"waiting"`
	Closed    int            `json:"not_looked_at,omitempty"` // messages beside those of Waiting
	Why       string         `json:"why,omitempty"`           // they were not
	Consumers int            `json:"consumers"`
	Outcome   triage.Outcome `json:"looked_at"`
	Sources   []*share       `json:"sources"`

	triage.Summary // of all sources
}

// causeLine is a cause in --output json.
type causeLine struct {
	Type string `json:"type"` // always "group"
	*triage.Group
}

func (l *listing) add(shares map[string]*share, at spot, m *broker.Stored) error {
	source := triage.Source(m)
	of := shares[source]
	if of == nil {
		of = &share{Source: source, at: at}
		shares[source] = of
	}
	of.Add(m)
	if l.Now().Sub(triage.FailedAt(m)) < growth {
		of.Growth++
	}
	l.seen++
	l.groups.Add(m)
	e := triage.NewEntry(m, triage.Detail{})
	if l.whereabouts[e.Group] == nil {
		l.whereabouts[e.Group] = map[string]bool{}
	}
	l.whereabouts[e.Group][at.Queue] = true
	diedThere := func(d triage.Death) bool { return d.Queue == e.OriginQueue } // that may be a delay queue
	if e.QueueHearsay && !slices.ContainsFunc(e.Deaths, diedThere) {
		l.claimed[e.Group] = true
	}
	if l.json() {
		return l.emit(e)
	}
	if l.reasons[e.Group] == nil {
		l.reasons[e.Group] = map[string]int{}
		l.examples[e.Group] = l.show(e)
	}
	l.reasons[e.Group][why(e)]++
	l.noteDoubts(m, e)
	if l.each || l.seen <= few {
		l.messages.add(l.root, source, e)
	}
	return nil
}

// note keeps what was left out of a place.
func (l *listing) note(s spot, depth broker.Depth, o triage.Outcome) {
	l.unfit += o.Unmatched
	l.unseen += depth.Messages - o.Total - o.MoreParts
	add := func(n int, text string) {
		if n > 0 {
			l.notes = append(l.notes, fmt.Sprintf("%s: %d %s: %s", s.Queue, n, text, l.command("parked --from "+shell.Word(s.Queue), nil)))
		}
	}
	add(o.Elsewhere, "belong to other queues")
	add(o.Unknown, "do not say whose they are")
}

// warnOfRemovals includes empty queues: the broker may have emptied them.
func (l *listing) warnOfRemovals(ctx context.Context, spots []spot) {
	known := map[string]string{}
	var others []string
	for _, s := range spots {
		if known[s.Queue] = s.found.Removals; s.found.Role == "" {
			others = append(others, s.Queue)
		}
	}
	found, _ := l.findRemovals(ctx, &l.place.management, others) // named queues can be listed without the API
	for _, sentence := range append(describeRemovals(known), found...) {
		l.warn("%s", sentence)
	}
}
