package queuesession

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/triage"
)

// Hold is what a selection finds in one hold queue, with the words for it.
type Hold contents.Hold

// holdQueues returns the holds of the named queues, or all that were discovered. Whoever gives --from means no other queue.
func (f *Location) holdQueues() []queues.FailureQueue {
	var all queues.Listing
	for _, l := range f.Named.Listings {
		all.Merge(l)
	}
	if len(f.Named.Listings) == 0 {
		all.Queues = slices.Clone(f.discovered)
	}
	return slices.DeleteFunc(all.Queues, func(q queues.FailureQueue) bool { return q.Role != queues.RoleHold })
}

// HoldsFor returns the holds in which s may select messages. A position names a message of one queue only, so it has none.
func (f *Location) HoldsFor(s triage.Selection) []queues.FailureQueue {
	if slices.ContainsFunc(s.IDs, IsPosition) {
		return nil
	}
	return f.holdQueues()
}

// ReadHold is [contents.Holds.Read]. It warns of a hold that cannot be read.
func (f *Location) ReadHold(ctx context.Context, r *cmdutil.Runtime, q queues.FailureQueue, query contents.HoldQuery) (_ Hold, wasRead bool) {
	query.Select.Exact = false
	query.Select.LeftOut = nil
	h, err := f.Holds.Read(ctx, q, query)
	if err != nil && !errors.Is(err, broker.ErrMissing) {
		r.Warnf("the held messages in %s could not be read: %s", q.Name, render.FirstLine(err.Error()))
		return Hold(h), false
	}
	return Hold(h), true
}

// findHeld counts the held messages that s selects.
func (f *Location) findHeld(ctx context.Context, r *cmdutil.Runtime, s triage.Selection) (all []Hold) {
	for _, q := range f.HoldsFor(s) {
		h, _ := f.ReadHold(ctx, r, q, contents.HoldQuery{Select: s})
		all = append(all, h)
	}
	return all
}

// NameHeld names the held messages that a command selects, but does not take. verb is the command that takes them.
func (f *Location) NameHeld(ctx context.Context, r *cmdutil.Runtime, pick *Selector, verb string) {
	s, err := pick.Selection()
	if err != nil { // the command reports it
		return
	}
	pick.held = map[string]bool{}
	s.Found = func(id string) { pick.held[id] = true }
	for _, h := range f.findHeld(ctx, r, s) {
		h.NoteLeft(r, pick, verb)
	}
}

// NoteHiddenHolds keeps the replay of a few parked samples from being taken for the end of an outage.
func (f *Location) NoteHiddenHolds(ctx context.Context, r *cmdutil.Runtime) {
	for _, l := range f.Named.Listings {
		if l.Source != "" && !l.IsFinal() && !f.newCounter().ShowsHold(ctx, l) {
			r.Notef("the held messages of %s could not be counted, and a replay leaves them. They come back by themselves", l.Source)
		}
	}
}

// NameHeldID is NameHeld for a command that takes one id, and has ended with err.
func (f *Location) NameHeldID(ctx context.Context, r *cmdutil.Runtime, err error, verb, id string) {
	if !errors.Is(err, triage.ErrNotFound) {
		return
	}
	for _, h := range f.findHeld(ctx, r, triage.Selection{IDs: []string{id}}) {
		if h.Left > 0 && h.Source != "" {
			r.Notef("that message is held, so name its queue:   %s", SuggestedCommand(r, verb, Flags{From: h.Queue}, h.Source, id))
		} else if h.Unsure {
			h.warnOfDoubt(r)
		}
	}
}

// NoteLeft names the messages that stay, and the command for them.
func (h Hold) NoteLeft(r *cmdutil.Runtime, pick *Selector, verb string) {
	var counts []string
	if h.Left > 0 {
		counts = append(counts, textfmt.Count(h.Left, "held message"))
	}
	if h.Unread > 0 {
		counts = append(counts, textfmt.Count(h.Unread, "held message")+" that it has not looked at")
	}
	if len(counts) > 0 {
		r.Notef("this leaves %s in %s. They come back by themselves while a consumer runs", strings.Join(counts, ", and "), h.Queue)
	}
	if h.Unsure {
		h.warnOfDoubt(r)
	}
	if len(counts) > 0 || h.Unsure {
		r.Notef("  for those:   %s", h.command(r, pick, verb))
	}
}

func (h Hold) warnOfDoubt(r *cmdutil.Runtime) {
	r.Warnf("%s may have more held messages that match: it was changing, or its consumer had some of them", h.Queue)
}

func (h Hold) command(r *cmdutil.Runtime, pick *Selector, verb string) string {
	if verb == "resume" && h.Source == "" {
		verb = "replay"
	}
	words := append([]string{verb}, pick.Args()...)
	words = append(words, cmdutil.FlagArgs("limit", render.UnlessZero("", pick.Limit))...)
	if r.BrokerURL != "" { // it may have a password
		words = append(words, "--broker URL")
	}
	if verb != "resume" {
		return SuggestedCommand(r, strings.Join(words, " "), Flags{From: h.Queue}, slices.DeleteFunc([]string{h.Source}, func(s string) bool { return s == "" })...)
	}
	if r.Namespace != app.DefaultNamespace {
		words = append(words, "--namespace "+textfmt.ShellWord(r.Namespace))
	}
	return "holdfast " + strings.Join(words, " ") + " " + textfmt.ShellOperands(h.Source)
}

// heldVerb is the command that does the work of a plan for held messages, as far as one can.
func (w MoveRequest) heldVerb() string {
	switch {
	case w.ExportFile != "":
		return "export --remove --file FILE"
	case w.Action.Kind == failures.Discard:
		return "discard"
	}
	return "resume"
}

// nameHeldInStore is NameHeld for a command that has not opened the broker. It goes by the counts of serve.
func (w MoveRequest) nameHeldInStore(ctx context.Context, d *storesession.Session, selected failures.Filter) {
	root, err := filter.Parse(string(selected), time.Now())
	if err != nil || selected.Has("number") {
		return
	}
	all, _ := d.Sources.List(ctx)                       // an older console has no counts
	names, _ := storebackend.QueueNames(ctx, d.Sources) // it is only for a note
	for _, s := range all {
		if s.Held <= 0 || !concerns(ctx, d, root, names, selected, s) {
			continue
		}
		d.Notef("%s also has %s, which this plan does not take. They come back by themselves while a consumer runs", s.Queue, textfmt.Amount(s.Held, "held message"))
		verb := w.heldVerb()
		operands := textfmt.ShellOperands(s.Queue)
		if verb != "resume" {
			operands = strings.Join(append(w.Selector.Args(), "--from", holdQueueOf(ctx, d.Runtime, s.Queue)), " ")
		}
		d.NoteObstacles([]queuestate.Obstacle{{Text: "  for those", Verb: verb, Operands: operands}}, "")
	}
}

// concerns reports whether a filter names the queue, or selects some of its stored messages.
func concerns(ctx context.Context, d *storesession.Session, root *filter.Node, names resolve.Table, selected failures.Filter, s queuestate.Status) bool {
	allowed := root.Eval(func(c *filter.Node) filter.Result {
		switch {
		case c.Is("queue"):
			return filter.If(c.MatchesSource(names, s.Broker, s.Queue) || c.SparesList(s.Queue))
		case c.Is("broker"):
			return filter.If(c.Matches(s.Broker))
		}
		return filter.Unknown
	})
	if allowed == filter.No || selected.Has("queue") {
		return allowed != filter.No
	}
	n, err := d.Messages.Count(ctx, selected.And("queue", s.Queue))
	return err != nil || n.N > 0
}

// holdQueueOf returns a placeholder if there is no broker to ask.
func holdQueueOf(ctx context.Context, r *cmdutil.Runtime, source string) string {
	name := "HOLD_QUEUE"
	_ = r.WithBroker(ctx, false, func(b app.Broker) error {
		name = textfmt.ShellWord(b.HoldPlace(source))
		return nil
	})
	return name
}

// depthOfHold calls a hold empty unless it is known to have messages, because a scan may have to recall them from their consumer.
func (f *Location) depthOfHold(ctx context.Context, r *cmdutil.Runtime, q queues.FailureQueue) (broker.Depth, error) {
	depth, err := f.inspectFound(ctx, r, f.Broker.Broker, q)
	if err != nil || depth.Messages == 0 && !contents.IsShort(depth) || !depth.Cost(ctx, readcost.OwnQueue).AllowsExtraRead() {
		return broker.Depth{}, ctx.Err() // NotBrowsed names it
	}
	f.Coverage.warnOfCost(r, q.Name, depth.Cost(ctx, readcost.OwnQueue))
	f.Coverage.readOf(q.Name).browsed = true
	f.notePlace(r, "held in "+q.Name)
	return depth.Depth, nil
}
