package storesession

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
)

// NoteHeldLeft names the held messages that match f, for a command that takes only stored ones. After the note on each
// queue it calls suggest, which may be nil. The queue's Place is empty if its hold was not read.
func (s *Session) NoteHeldLeft(ctx context.Context, f failures.Filter, suggest func(q failed.HeldQueue, severalBrokers bool)) HeldLeft {
	f, err := s.Scope.Limit(f) // to the broker of --broker
	if err != nil {
		return HeldLeft{} // the command reports it
	}
	left, err := s.Failed().Unstored(ctx, f)
	if err != nil {
		left = failed.Unknown(render.FirstLine(err.Error()))
	}
	several := s.HasSeveralBrokers(left)
	if suggest == nil {
		suggest = func(failed.HeldQueue, bool) {}
	}
	name := func(brokerName, queue string) string {
		if several && queue != "" {
			queue += " on " + brokerName
		}
		return render.Printable(queue)
	}
	for _, q := range left.HeldQueues {
		s.Notef("%s has %s, which this command leaves. They come back by themselves while a consumer runs",
			name(q.Broker, q.Queue), textfmt.Amount(q.Count, "held message"))
		suggest(q, several)
	}
	var uncounted failed.Unstored
	for _, n := range left.NotRead {
		switch {
		case n.Kind == failed.DeadLetters: // [Session.WarnIfIncomplete] names those
		case n.Failed < 0:
			uncounted.NotRead = append(uncounted.NotRead, n)
		default:
			q := failed.HeldQueue{Broker: n.Broker, Queue: n.Queue, Count: n.Failed}
			n.Queue = name(n.Broker, n.Queue)
			s.Notef("this command leaves what is held, and %s", render.Printable(n.String()))
			if n.Kind == failed.HeldMessages && !n.StaysHeld {
				suggest(q, several)
			}
		}
	}
	for _, gap := range uncounted.Gaps() {
		s.Notef("this command leaves what is held, and %s", render.Printable(gap))
	}
	return HeldLeft{f, left.Held}
}

// HeldLeft is what [Session.NoteHeldLeft] has found.
type HeldLeft struct {
	filter failures.Filter
	groups []failed.HeldGroup
}

// Explain corrects the store's error that there is no such group, where the group has only held messages. It returns
// other errors as they are.
func (h HeldLeft) Explain(err error) error {
	if !errors.Is(err, failures.ErrNotFound) {
		return err
	}
	for _, id := range h.filter.Values("group") {
		isHeld := slices.ContainsFunc(h.groups, func(g failed.HeldGroup) bool { return strings.HasPrefix(g.ID, id) })
		if isHeld && strings.Contains(err.Error(), "no group "+id) {
			return cmdutil.Incomplete("nothing was done: all messages of group " + id + " are held, and none is stored")
		}
	}
	return err
}

// HasSeveralBrokers reports whether the name of a queue in u needs that of its broker.
func (s *Session) HasSeveralBrokers(u failed.Unstored) bool {
	var names []string
	for _, p := range s.Snapshot.Places {
		names = append(names, p.Broker)
	}
	for _, q := range u.HeldQueues {
		names = append(names, q.Broker)
	}
	for _, n := range u.NotRead {
		names = append(names, n.Broker)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	return len(slices.Compact(names)) > 1
}
