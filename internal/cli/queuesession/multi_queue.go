package queuesession

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Target is a queue on which a command acts, with the source queues whose messages are selected.
type Target struct {
	triage.Place
	Sources []string
	Further bool // the source has another failure queue, which other commands take
}

// WithSources returns s for these sources. There must be at least one.
func (s Target) WithSources(sources []string) Target {
	s.Sources = sources
	if s.Of != "" {
		s.Of = sources[0]
		s.Also = sources[1:]
	}
	return s
}

// addSource adds the queue that holds a source's messages. Sources that share a queue get one entry:
// each scan may count towards a delivery limit, and shifts the positions of the remaining messages.
func addSource(all []Target, p triage.Place, source string) []Target {
	i := slices.IndexFunc(all, func(s Target) bool { return s.Queue == p.Queue && (s.Of == "") == (p.Of == "") })
	if i < 0 {
		return append(all, Target{Place: p, Sources: []string{source}})
	}
	if !slices.Contains(all[i].Sources, source) {
		all[i] = all[i].WithSources(append(all[i].Sources, source))
	}
	return all
}

// NamedTargets returns the queues that hold the failed messages of these sources.
func (f *Location) NamedTargets(b broker.Places, queues []string) (all []Target) {
	for _, q := range queues {
		all = addSource(all, f.QueueFor(b, q), q)
	}
	return f.withFurtherPlaces(all, queues)
}

// findMatching scans all queues, or that of --from, and counts the selected messages by source: a
// group may span queues. It skips holds and retries, which come back by themselves.
func (f *Location) findMatching(ctx context.Context, r *cmdutil.Runtime, b app.Broker, pick triage.Selection, each func(queue string, sources map[string]int)) error {
	waiting, err := f.DiscoverQueues(ctx, r)
	if err != nil {
		return err
	}
	found, closed := false, false
	for _, w := range waiting {
		if w.Role.Returns() {
			continue
		}
		sources, why, err := f.countBySource(ctx, r, b, w, pick)
		if err != nil {
			return err
		}
		if why != "" {
			r.Warnf("%s was not looked at: %s", w.Name, why)
			closed = true
		}
		if len(sources) > 0 {
			found = true
			each(w.Name, sources)
		}
	}
	switch {
	case found:
	case f.Coverage.Incomplete, closed, f.Broker.WarnIfGroupInStore(ctx, pick.Groups):
		f.Coverage.Incomplete = true // they may be there
		r.Notef("nothing was selected, but some messages were left out: see the warnings")
	default:
		r.Notef("%s; holdfast parked shows what has failed%s", f.Scope("the parked and dead-letter queues").Empty(coverage.Matches), NoMatchHint(pick))
		r.NoteEmbeddedFolder()
	}
	return nil
}

// countBySource counts the selected messages of a queue by source, or says why it was not browsed.
func (f *Location) countBySource(ctx context.Context, r *cmdutil.Runtime, b app.Broker, w queues.FailureQueue, pick triage.Selection) (sources map[string]int, why string, err error) {
	if _, reading := b.(*Broker); !reading && f.Broker.StoredQueues[w.Name] != nil { // RedirectToPlan has found none there
		return nil, "", nil
	}
	depth, why, err := f.DepthOfDiscovered(ctx, r, b, w)
	if isInStoreError(err) {
		f.Coverage.Incomplete = true
		return nil, err.Error(), nil
	}
	if err != nil || why != "" {
		return nil, why, err
	}
	sources = map[string]int{}
	var outcome triage.Outcome
	doubtful := 0
	if !depth.Empty() {
		outcome, err = triage.List(ctx, b, triage.Place{Queue: w.Name}, triage.ListOptions{Select: pick, Window: triage.WindowOf(depth)}, func(m *broker.Stored) error {
			sources[triage.Source(m)]++
			f.Claims.add(w.Name, m)
			if LacksFailureRecord(m) {
				doubtful++
			} else if f.Flags.From == "" {
				f.duplicates.Add(m)
			}
			return nil
		})
	}
	if len(sources) == 0 { // otherwise the command's own scan tells
		f.Coverage.WarnIfDoubtful(r, w.Name, outcome)
	}
	f.Coverage.WarnOfOtherReaders(r, w.Name, depth.Consumers+TakenByOthers(outcome))
	if BrowseForbidden(w, err) {
		return nil, NoPermission, nil
	}
	if f.skipsUnrecorded(r, w, doubtful) {
		return nil, "", err
	}
	return sources, "", err
}

// findReplayTargets returns the places of the named sources. Without any, it returns all queues with
// selected messages: restricted to the known sources unless whole is set.
func (f *Location) findReplayTargets(ctx context.Context, r *cmdutil.Runtime, b app.Broker, queues []string, pick triage.Selection, whole bool) (all []Target, err error) {
	if len(queues) > 0 {
		return f.NamedTargets(b, queues), nil
	}
	if whole && f.Flags.From != "" {
		if depth, err := broker.DescribeQueue(ctx, b, f.Flags.From); err == nil && depth.Approximate { // each scan is paid for
			return []Target{{Place: triage.Place{Queue: f.Flags.From}}}, nil
		}
	}
	err = f.findMatching(ctx, r, b, pick, func(queue string, sources map[string]int) {
		if whole {
			all = append(all, Target{Place: triage.Place{Queue: queue}, Sources: slices.Collect(maps.Keys(sources))})
			return
		}
		for _, q := range slices.Sorted(maps.Keys(sources)) {
			if q == "" {
				f.Coverage.Incomplete = true
				r.Warnf("%s: %s left out, since their queue is not known: --to-queue says where to send them, and --to origin needs a queue's name",
					queue, textfmt.Count(sources[q], "message"))
				continue
			}
			all = addSource(all, triage.Place{Queue: queue, Of: q, Strict: true}, q)
		}
	})
	return all, err
}

// ReplayTargets returns the queues to replay from, and tells the checker what the search for them has seen.
func (f *Location) ReplayTargets(ctx context.Context, r *cmdutil.Runtime, b app.Broker, checker *moves.Checker, queues []string, o triage.ReplayOptions) ([]Target, error) {
	targets, err := f.findReplayTargets(ctx, r, b, queues, o.Select, o.Force)
	byPosition := slices.ContainsFunc(o.Select.IDs, IsPosition) // it names a message of one queue only
	targets = slices.DeleteFunc(targets, func(at Target) bool { return at.Further && (byPosition || at.Queue == o.Queue) })
	targets = slices.DeleteFunc(targets, func(at Target) bool { return f.Broker.StoredQueues[at.Queue] != nil }) // a plan takes those
	f.announce(ctx, checker, targets, o.Queue)
	return targets, err
}

// QueuesToScan returns the queues of the named sources, or all that have selected messages.
func (f *Location) QueuesToScan(ctx context.Context, r *cmdutil.Runtime, b app.Broker, queues []string, pick triage.Selection) (places []triage.Place, err error) {
	for _, at := range f.NamedTargets(b, queues) {
		places = append(places, at.Place)
	}
	if len(queues) == 0 {
		err = f.findMatching(ctx, r, b, pick, func(queue string, _ map[string]int) { places = append(places, triage.Place{Queue: queue}) })
	}
	return places, err
}

// AmbiguousIDError refuses an id that different messages have. done is a verb such as "replayed".
func AmbiguousIDError(done, queue string) error {
	return cmdutil.Incomplete("nothing was " + done + ": different messages in " + queue + " have the same id. " +
		"Name the one that you mean by its position, which peek shows, or add a filter such as --header")
}

// NoSuchMessage is the error for ids that have selected nothing.
func NoSuchMessage(pick triage.Selection) error {
	return cmdutil.Incomplete("no such message: " + strings.Join(pick.IDs, ", "))
}

// LacksFailureRecord reports whether nothing but its queue suggests that m has failed. It may be live work, as in
// payment.failed, and it shares its group with such messages of every other service.
func LacksFailureRecord(m *broker.Stored) bool {
	return m.Capture == nil && m.CaptureErr == nil && !app.HasFailureRecord(m)
}

// skipsUnrecorded reports whether a command must leave a queue alone in which it has picked n unrecorded messages.
func (f *Location) skipsUnrecorded(r *cmdutil.Runtime, w queues.FailureQueue, n int) bool {
	from := f.Describe(w.Name)
	if w.Role != "" { // a group of such messages spans services, so nobody has vouched for this queue
		from.Evidence = queues.EvidenceNone
	}
	if f.Purpose.ReadOnly || queues.CheckTaking(from, n == 0) == nil {
		return false
	}
	r.Warnf("%s was left alone: it has %s with no record of a failure, which may be live work. If they have failed, name the queue with --from %s",
		w.Name, textfmt.Count(n, "matching message"), textfmt.ShellWord(w.Name))
	f.Coverage.Incomplete = true
	return true
}

// NoteSkipped makes a command incomplete if it has passed over every message because of its queue.
// In the shared parked queue, those of other queues are expected.
func (f *Location) NoteSkipped(r *cmdutil.Runtime, queue string, o triage.Outcome) {
	skipped := o.Unknown
	if f.Flags.From != "" {
		skipped += o.Elsewhere
	}
	if skipped > 0 && o.Moved+o.Refused+o.Failed+o.Unmatched == 0 {
		r.Warnf("%s: every message was skipped, because none is known to belong to a queue that you named. To see their queues: %s",
			queue, SuggestedCommand(r, "parked --from "+textfmt.ShellWord(queue), Flags{}))
		f.Coverage.Incomplete = true
	}
}
