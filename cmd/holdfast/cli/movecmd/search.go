package movecmd

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// queueSearch finds the failure queues in which a move has work. If the user has named sources, those are their queues.
// With only --group or --filter, it scans every failure queue, because one bug may have hit several services.
type queueSearch struct {
	*queuesession.Session

	sifter        broker.Sifter // what the move reads
	includesStore bool          // sifter also shows the messages of a failure store

	// The scans fill these.
	claims     originClaims
	duplicates queuesession.DuplicateQueues
}

// searchOnBroker leaves out the queues that a failure store has drained. Use it after [preparePlan] has dealt with
// those.
func searchOnBroker(session *queuesession.Session) *queueSearch {
	return &queueSearch{Session: session, sifter: session.Driver}
}

// searchWithStore also reads the messages of a failure store.
func searchWithStore(session *queuesession.Session) *queueSearch {
	return &queueSearch{Session: session, sifter: session.Broker, includesStore: true}
}

// queueMatches counts the selected messages of one failure queue by their source. The key "" counts those that name
// none.
type queueMatches struct {
	queue    string
	bySource map[string]int
}

// placesToScan returns the failure queues of the named sources, or else all that have selected messages.
func (s *queueSearch) placesToScan(ctx context.Context, selection triage.Selection, intent queuesession.Intent) (places []triage.Place, err error) {
	if sources := s.Queues.Named.Sources; len(sources) > 0 {
		for _, target := range s.Queues.TargetsOf(sources) {
			places = append(places, target.Place)
		}
		return places, nil
	}
	err = s.scanAll(ctx, selection, intent, func(matches queueMatches) {
		places = append(places, triage.Place{Queue: matches.queue})
	})
	return places, err
}

// replayTargets returns the queues on the broker from which a replay takes messages. With an error, it returns those
// that it has found until then.
func (s *queueSearch) replayTargets(ctx context.Context, options triage.ReplayOptions) ([]queuesession.Target, error) {
	targets, err := s.findReplayTargets(ctx, options)
	isByPosition := slices.ContainsFunc(options.Select.IDs, queuesession.IsPosition) // A position refers to the chosen queue alone.
	return slices.DeleteFunc(targets, func(target queuesession.Target) bool {
		// A further queue of the source is also left out if it is the replay's destination.
		if target.IsExtra && (isByPosition || target.Queue == options.Queue) {
			return true
		}
		return s.Broker.StoredPlace(target.Queue) != nil // A plan takes those.
	}), err
}

func (s *queueSearch) findReplayTargets(ctx context.Context, options triage.ReplayOptions) (targets []queuesession.Target, err error) {
	if len(options.Named) > 0 {
		return s.Queues.TargetsOf(options.Named), nil
	}
	hasToQueue := options.Force // With --to-queue, it does not matter where a message has failed.
	if from := s.Queues.Named.From; hasToQueue && from != "" {
		depth, err := broker.DescribeQueue(ctx, s.Driver, from)
		if err == nil && depth.Approximate { // Such brokers bill each scan, and this one is not needed.
			return []queuesession.Target{{Place: triage.Place{Queue: from}}}, nil
		}
	}
	err = s.scanAll(ctx, options.Select, queuesession.RemoveSome, func(matches queueMatches) {
		sources := slices.Sorted(maps.Keys(matches.bySource))
		if hasToQueue {
			targets = append(targets, queuesession.Target{Place: triage.Place{Queue: matches.queue}, Sources: sources})
			return
		}
		for _, source := range sources {
			if source != "" {
				targets = queuesession.AddTarget(targets, triage.Place{Queue: matches.queue, Of: source, Strict: true}, source)
				continue
			}
			s.Coverage.Incomplete = true
			s.Runtime.Warnf("%s: %s left out, since their queue is not known: --to-queue says where to send them, and --to origin needs a queue's name",
				matches.queue, textfmt.Count(matches.bySource[source], "message"))
		}
	})
	return targets, err
}

// scanAll scans all failure queues, or that of --from, and calls onMatches for each that has selected messages. It
// skips holds and delay queues, whose messages come back by themselves.
func (s *queueSearch) scanAll(ctx context.Context, selection triage.Selection, intent queuesession.Intent, onMatches func(queueMatches)) error {
	all, notices, err := s.Queues.Discover(ctx)
	notices.Print(s.Runtime)
	if err != nil {
		return err
	}
	hasFoundAny := false
	hasSkippedAny := false
	for _, q := range all {
		if q.Role.Returns() {
			continue
		}
		bySource, reasonToSkip, err := s.scanQueue(ctx, q, selection, intent)
		if err != nil {
			return err
		}
		if reasonToSkip != "" {
			s.Runtime.Warnf("%s was not looked at: %s", q.Name, reasonToSkip)
			hasSkippedAny = true
		}
		if len(bySource) > 0 {
			hasFoundAny = true
			onMatches(queueMatches{q.Name, bySource})
		}
	}
	if !hasFoundAny {
		s.reportNoMatch(ctx, selection, hasSkippedAny)
	}
	return nil
}

// reportNoMatch says that nothing matches only if every message was seen. Otherwise the result is incomplete.
func (s *queueSearch) reportNoMatch(ctx context.Context, selection triage.Selection, hasSkippedAny bool) {
	mayHaveMissed := s.Coverage.Incomplete || hasSkippedAny
	if !mayHaveMissed {
		inStore := s.Broker.FindGroupsInStore(ctx, selection.Groups)
		inStore.Print(s.Runtime)
		mayHaveMissed = len(inStore) > 0
	}
	if mayHaveMissed {
		s.Coverage.Incomplete = true
		s.Runtime.Notef("nothing was selected, but some messages were left out: see the warnings")
		return
	}
	noMatch := s.Scope("the parked and dead-letter queues").Empty(coverage.Matches)
	s.Runtime.Notef("%s; holdfast parked shows what has failed%s", noMatch, queuesession.NoMatchHint(s.Runtime, selection))
	s.Runtime.NoteEmbeddedFolder()
}

// scanQueue counts the selected messages of q by their source, or returns why q was not read.
func (s *queueSearch) scanQueue(
	ctx context.Context, q queues.FailureQueue, selection triage.Selection, intent queuesession.Intent,
) (bySource map[string]int, reasonToSkip string, err error) {
	if !s.includesStore && s.Broker.StoredPlace(q.Name) != nil {
		return nil, "", nil
	}
	depth, reasonToSkip, err := s.Reader.CountDiscovered(ctx, s.sifter, q, intent)
	if queuesession.IsInStoreError(err) {
		s.Coverage.Incomplete = true
		return nil, err.Error(), nil
	}
	if err != nil || reasonToSkip != "" {
		return nil, reasonToSkip, err
	}
	bySource = map[string]int{}
	withoutFailureRecord := 0
	var outcome triage.Outcome
	if !depth.Empty() {
		options := triage.ListOptions{Select: selection, Window: triage.WindowOf(depth)}
		outcome, err = triage.List(ctx, s.sifter, triage.Place{Queue: q.Name}, options, func(m *broker.Stored) error {
			bySource[triage.Source(m)]++
			s.claims.add(q.Name, m)
			if queuesession.LacksFailureRecord(m) {
				withoutFailureRecord++
			} else if s.Queues.Named.From == "" { // One queue alone has no copies in others.
				s.duplicates.Add(m)
			}
			return nil
		})
	}
	if len(bySource) == 0 { // Otherwise the command scans this queue again, and that scan warns.
		s.Coverage.RecordScan(q.Name, outcome).Print(s.Runtime)
	}
	s.Coverage.RecordOtherReaders(q.Name, depth.Consumers+queuesession.TakenByOthers(outcome)).Print(s.Runtime)
	if queuesession.BrowseForbidden(q, err) {
		return nil, queuesession.NoPermission, nil
	}
	if intent != queuesession.Browse && s.mayHaveLiveWork(q, withoutFailureRecord) {
		s.Runtime.Warnf("%s was left alone: it has %s with no record of a failure, which may be live work. If they have failed, name the queue with --from %s",
			q.Name, textfmt.Count(withoutFailureRecord, "matching message"), textfmt.ShellWord(q.Name))
		s.Coverage.Incomplete = true
		return nil, "", err
	}
	return bySource, "", err
}

// mayHaveLiveWork reports whether a command that removes messages must leave q alone. unrecorded counts the selected
// messages there that have no record of a failure. Such messages share their group with those of other services, so
// selecting that group does not show that the user means this queue. Giving --from does.
func (s *queueSearch) mayHaveLiveWork(q queues.FailureQueue, unrecorded int) bool {
	described := s.Queues.Describe(q.Name)
	if isDiscovered := q.Role != ""; isDiscovered {
		described.Evidence = queues.EvidenceNone // Whatever suggests a failure queue, each message needs its own record.
	}
	allAreRecorded := unrecorded == 0
	return queues.CheckTaking(described, allAreRecorded) != nil
}

// recordIfAllSkipped makes the result incomplete if a scan has passed over every message because of its source. The
// user has then probably named the wrong source. In the shared parked queue, other sources' messages are to be
// expected, so those count only in the queue of Named.From: that of --from, or the dead-letter queue of a single name.
func recordIfAllSkipped(session *queuesession.Session, queue string, outcome triage.Outcome) (notices queuesession.Notices) {
	skipped := outcome.Unknown
	if session.Queues.Named.From != "" {
		skipped += outcome.Elsewhere
	}
	considered := outcome.Moved + outcome.Refused + outcome.Failed + outcome.Unmatched
	if skipped > 0 && considered == 0 {
		notices.Warnf("%s: every message was skipped, because none is known to belong to a queue that you named. To see their queues: %s",
			queue, queuesession.SuggestedCommand(session.Runtime, "parked --from "+textfmt.ShellWord(queue), queuesession.Flags{}))
		session.Coverage.Incomplete = true
	}
	return notices
}

// ambiguousIDError refuses an id that different messages have. pastVerb is a word such as "discarded".
func ambiguousIDError(pastVerb, queue string) error {
	return cmdutil.Incomplete("nothing was " + pastVerb + ": different messages in " + queue + " have the same id. " +
		"Name the one that you mean by its position, which peek shows, or add a filter such as --header")
}
