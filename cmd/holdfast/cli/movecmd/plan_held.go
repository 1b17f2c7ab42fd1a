package movecmd

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/triage"
)

// Held messages stay on the broker, even if a failure store drains the other failure queues of their source. A replay's
// plan takes them along, so that they too wait for its approval. Other plans leave them, and the command says so.

// findHolds counts the selected messages in the command's hold queues, if its plan may take them.
func (s *storeSearch) findHolds(ctx context.Context) (warnings queuesession.Notices) {
	if !s.mayIncludeHeld() {
		return nil
	}
	for _, q := range s.Queues.HoldsFor(s.selection) {
		var ids []string
		query := contents.HoldQuery{Select: s.selection, Takes: func(m *broker.Stored) bool {
			if !contents.HasFailed(m) {
				return false
			}
			ids = append(ids, idsThatName(m, s.selection.IDs)...)
			return true
		}}
		query.Select.Found = nil // An --id counts as found only if the plan takes its message, which decideOnHeld decides.
		hold, wasRead, readWarnings := readHold(ctx, s.Session, q, query)
		warnings = append(warnings, readWarnings...)
		if !wasRead {
			s.Coverage.Incomplete = true
		}
		parked, _ := s.Driver.ParkedPlace(hold.Source)
		belongsToPlan := s.Broker.IsStored(parked) || slices.Contains(s.request.sources, hold.Source)
		if hold.Count > 0 && belongsToPlan {
			s.plannedHolds = append(s.plannedHolds, hold)
			s.plannedHeldIDs = append(s.plannedHeldIDs, ids...)
		} else {
			s.otherHolds = append(s.otherHolds, hold)
		}
	}
	return warnings
}

// whyRetryingStays explains a discard that selects no stored message, but a record that waits in place for a retry. It
// returns "" if there is none.
func (s *storeSearch) whyRetryingStays(ctx context.Context) (why string) {
	lister, can := resolve.Unwrap(s.Driver).(queues.InPlaceLister)
	if !can || s.request.action.Kind != failures.Discard {
		return ""
	}
	options := triage.ListOptions{Select: s.selection}
	options.Select.Found = nil // The record is not discarded, so its --id does not count as found.
	for _, source := range s.request.sources {
		_, retry := lister.InPlaceQueues(source)
		// An error is ignored, because this only improves the text of a refusal.
		_, _ = triage.List(ctx, s.Driver, triage.Place{Queue: retry}, options, func(m *broker.Stored) error {
			why = cmp.Or(why, m.InPlace)
			return nil
		})
		if why != "" {
			return "a selected message is not in the store: " + why
		}
	}
	return ""
}

// idsThatName returns those values of --id that select m.
func idsThatName(m *broker.Stored, ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		return !triage.Selection{IDs: []string{id}}.Match(m, time.Now())
	})
}

func (s *storeSearch) mayIncludeHeld() bool {
	return s.request.action.IncludeHeld && !s.Broker.StoredMayBeFromOtherBroker
}

// decideOnHeld decides whether the plan takes held messages, and returns notes on those that it leaves. namesHolds says
// that its filter can select them, which a list of numbers cannot.
func (s *storeSearch) decideOnHeld(ctx context.Context, namesHolds bool) (notices queuesession.Notices) {
	if !s.mayIncludeHeld() {
		s.request.action.IncludeHeld = false
		return notesOnHeld(ctx, s.Session, &s.request.selector, s.request.heldVerb)
	}
	hasHeld := len(s.plannedHolds) > 0
	serveSendsHeld := s.Broker.Store.Snapshot.ReplaysHeld
	if hasHeld && !serveSendsHeld {
		notices.Warnf("a plan takes held messages only while a holdfast serve of this release runs")
	}
	s.request.action.IncludeHeld = hasHeld && serveSendsHeld && namesHolds
	left := s.otherHolds
	if !s.request.action.IncludeHeld {
		left = slices.Concat(s.otherHolds, s.plannedHolds)
	} else if s.selection.Found != nil {
		for _, id := range s.plannedHeldIDs {
			s.selection.Found(id)
		}
	}
	for _, hold := range left {
		if hold.Unsure {
			s.Coverage.Incomplete = true
		}
		hold.Left += hold.Count // The messages that a plan could have taken stay too.
		notices = append(notices, describeHeldLeft(s.Runtime, hold, &s.request.selector, s.request.heldVerb)...)
	}
	return notices
}

// noteHeldInStore is [notesOnHeld] for a command that has not opened the broker. It goes by the counts that serve has
// stored.
func (req planRequest) noteHeldInStore(ctx context.Context, selected *queuesession.StoreSelection) {
	store := selected.Store
	root, err := filter.Parse(string(selected.Filter), time.Now())
	if err != nil || selected.Filter.Has("number") { // A held message has no number.
		return
	}
	// An error does not stop the plan, because these lists only serve a note.
	statuses, _ := store.Sources.List(ctx)
	names, _ := storebackend.QueueNames(ctx, store.Sources)
	for _, status := range statuses {
		if status.Held <= 0 || !filterConcernsQueue(ctx, selected, root, names, status) {
			continue
		}
		store.Notef("%s also has %s, which this plan does not take. They come back by themselves while a consumer runs", status.Queue, textfmt.Amount(status.Held, "held message"))
		where := textfmt.ShellOperands(status.Queue)
		if !strings.HasPrefix(req.heldVerb, "resume") {
			where = "--from " + holdQueueOf(ctx, store.Runtime, status.Queue)
		}
		limit := cmdutil.FlagArgs("limit", render.UnlessZero("", req.selector.Limit))
		operands := strings.Join(slices.Concat(req.selector.Args(), limit, []string{where}), " ")
		store.NoteObstacles([]queuestate.Obstacle{{Text: "  for those", Verb: req.heldVerb, Operands: operands}}, "")
	}
}

// filterConcernsQueue reports whether a filter names a queue, or selects some of its stored messages. root is the
// parsed filter.
func filterConcernsQueue(ctx context.Context, selected *queuesession.StoreSelection, root *filter.Node, names resolve.Table, status queuestate.Status) bool {
	byNameAlone := root.Eval(func(condition *filter.Node) filter.Result {
		switch {
		case condition.Is("queue"): // SparesList: a negated topic may be one of those in a Kafka queue */GROUP.
			return filter.If(condition.MatchesSource(names, status.Broker, status.Queue) || condition.SparesList(status.Queue))
		case condition.Is("broker"):
			return filter.If(condition.Matches(status.Broker))
		}
		return filter.Unknown
	})
	if byNameAlone == filter.No {
		return false
	}
	if selected.Filter.Has("queue") {
		return true
	}
	count, err := selected.Store.Messages.Count(ctx, selected.Filter.And("queue", status.Queue))
	return err != nil || count.N > 0 || count.More // In doubt, the user gets the note.
}

// holdQueueOf asks the broker for the name of a source's hold queue. It returns a placeholder if there is no broker to
// ask.
func holdQueueOf(ctx context.Context, r *cmdutil.Runtime, source string) string {
	name := "HOLD_QUEUE"
	_ = r.WithBroker(ctx, false, func(b app.Broker) error {
		name = textfmt.ShellWord(b.HoldPlace(source))
		return nil
	})
	return name
}
