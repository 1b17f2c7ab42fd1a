package failures

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This section has the warnings about the store and about a plan, which the command line and the console share.

// UnknownRelease is the release, or version, of a service that has not named one. Two messages with this value may come
// from different releases.
const UnknownRelease = "unknown"

const noServerWarning = "no holdfast serve runs on this store"

// WaitingIn counts the waiting messages that the store has taken from a parked or dead-letter queue.
func (s *Status) WaitingIn(p Place) (n int64) {
	for _, b := range s.Backlogs {
		if b.Broker == p.Broker && b.Place == p.Queue {
			n += b.Waiting
		}
	}
	return n
}

// Troubles returns warnings that the store may be incomplete, or will lose something.
func (s *Status) Troubles() (all []string) {
	if s.mirrored { // a mirror reports its problems in [Mirror.Status]
		return nil
	}
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	if !s.Served {
		// A server that runs looks absent if a full or locked database refuses its heartbeat.
		add("%s, or it cannot write to the database: new failures stay in their queues, and replays do not run", noServerWarning)
	}
	for _, p := range s.Places {
		switch {
		case p.Drained && p.Trouble != "":
			add("new failures in %s on %s do not reach the store: %s", p.Queue, p.Broker, p.Trouble)
		case s.Served && !p.Drained && s.WaitingIn(p) > 0:
			add("no serve takes new failures out of %s on %s any more", p.Queue, p.Broker)
		}
	}
	if s.Books.Unread > 0 && s.At.Sub(s.UnreadSince) > time.Minute {
		add("grouping is %s behind", textfmt.Age(s.At.Sub(s.UnreadSince)))
	}
	if s.Expiring > 0 {
		add("retention will remove %s within %s: replay or export them", textfmt.Amount(s.Expiring, "failed message"), textfmt.Age(Warning))
	}
	if !s.Books.Balanced() {
		add("the counters do not add up: holdfast store status --recount says where")
	}
	return all
}

// Observed reports whether t.Seen, the polled status of one of the plan's target queues, is current. Servers do not poll
// for a plan that has ended, and usually not for one that is [Running].
func (p *Plan) Observed(t Target, s *Status) bool {
	isPolled := s.Served && !p.Stage.Final() && p.Stage != Running
	return isPolled && !t.Seen.At.Before(p.MadeAt)
}

// Warnings says what may keep a plan from working. The plan must come from [Plans.Get].
func (p *Plan) Warnings(s *Status) (all []string) {
	all = p.executionWarnings(s)
	if p.Unchecked.Count > 0 {
		all = slices.Insert(all, 0, p.Unchecked.String())
	}
	return all
}

// executionWarnings returns the warnings about carrying the plan out, as opposed to selecting its messages.
func (p *Plan) executionWarnings(s *Status) (all []string) {
	isInactiveDiscard := p.Kind == Discard && !p.Stage.Active()
	isOver := p.Stage.Final() && p.Awaited() == 0
	switch {
	case isInactiveDiscard, isOver:
		return nil
	case p.Kind == GiveBack:
		return []string{"only holdfast store give-back carries this plan out: if that has ended, run it again with the same filter, or cancel the plan"}
	case !s.Served:
		all = append(all, noServerWarning+": the plan does nothing and hears nothing until you start one")
	}
	if p.Kind == Answer && p.Twins > 0 { // Twins counts the messages that may arrive twice
		all = append(all, "its caller may have an answer already, because of an earlier plan or crash")
	}
	if p.Kind != Replay || p.Stage.Final() {
		return all
	}
	all = append(all, p.wrapperWarnings()...)
	all = append(all, moves.LostPlaceWarnings(p.Groups)...)
	all = append(all, p.earlierEditWarnings()...)
	if p.LargeHeaders {
		all = append(all, triage.LargeHeadersWarning)
	}
	return append(all, p.replayWarnings(s)...)
}

func (p *Plan) replayWarnings(s *Status) (all []string) {
	shouldRun := s.Served && p.Stage.Active() && !p.blocked // blocked: it waits for another plan
	sinceLastWork := min(s.At.Sub(p.SeenAt), s.At.Sub(p.ChangedAt))
	if shouldRun && sinceLastWork > heartbeatTimeout {
		all = append(all, fmt.Sprintf("no serve has worked on this plan for %s: check that one has all its brokers, and that the database has room", textfmt.Age(sinceLastWork)))
	}
	if p.Twins > 0 {
		all = append(all, fmt.Sprintf("%s of its messages may be second copies of others: their consumer gets both", textfmt.Number(p.Twins)))
	}
	for _, target := range p.Targets {
		if p.Observed(target, s) {
			all = append(all, p.targetWarnings(target, s.At)...)
		} else if s.Served && !p.Stage.Active() && s.At.Sub(p.MadeAt) > heartbeatInterval {
			all = append(all, fmt.Sprintf("no serve has looked at %s yet: check that one has the broker %s", target.Queue, target.Broker))
		}
	}
	// The console folds away all but the first two warnings, so grave risks come first, and routine ones last.
	var grave, routine []string
	for _, r := range p.Risks(s) {
		switch r.Level {
		case queues.Info:
			routine = append(routine, r.String())
		case queues.Note:
			all = append(all, r.String())
		default:
			grave = append(grave, r.String())
		}
	}
	return slices.Concat(grave, all, routine)
}

// targetName returns the name of a target queue. It adds the broker if the plan has that name on two brokers.
func (p *Plan) targetName(target Target) string {
	for _, other := range p.Targets {
		if other.Queue == target.Queue && other.Broker != target.Broker {
			return target.Queue + " on " + target.Broker
		}
	}
	return target.Queue
}

func (p *Plan) targetWarnings(target Target, now time.Time) []string {
	// A plan that keeps trying, or that changes its messages, does not count on a new release of the consumer.
	if p.Retry != nil || len(p.Changes) > 0 {
		target.FailedIn = ""
	}
	return target.warnings(p.targetName(target), now)
}

// warnings says if the queue could not be polled, or if its consumer still runs the release in which the messages
// failed.
func (t *Target) warnings(queue string, now time.Time) (all []string) {
	if t.Seen.pollFailed() {
		return []string{fmt.Sprintf("queue %s cannot take messages now: %s", queue, t.Seen.Trouble)}
	}
	if t.FailedIn != "" && t.FailedIn != UnknownRelease && t.FailedIn == t.Seen.Release {
		all = append(all, fmt.Sprintf("%s ago, a consumer of %s ran release %s, the same in which these messages failed",
			textfmt.Age(now.Sub(t.Seen.ReleaseAt)), queue, t.FailedIn))
	}
	return all
}
