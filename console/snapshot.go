package console

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// snapshot is what one request knows about the user's queues: the store's counts, and each queue's state, such as "stuck"
// or "failing", from serve's records.
type snapshot struct {
	queues         []queueStatus
	advisor        *advice.Advisor // says what to do about a group of failed messages, such as to replay it
	storedFailures *contents.Kept  // the failed messages that the store has now
	policy         failures.Policy // the store's settings, such as the values to hide

	// Both queues and incidents begin with those of the user's own teams, and then with the most urgent.
	incidents []overviewIncident
}

// loadSnapshot returns a snapshot of all the user's queues, and the store's status from which it is built.
func (rc *requestContext) loadSnapshot() (*snapshot, failures.Status, error) {
	status, err := rc.statusAfterPoll()
	if err != nil {
		return nil, status, err
	}
	s, err := newSnapshot(rc, &status, rc.listQueues(status.Backlogs, rc.scopedStore))
	return s, status, err
}

// statusAfterPoll returns the store's status. It first waits for a poll that is due, so that this wait does not come
// between the status and the page's other numbers.
func (rc *requestContext) statusAfterPoll() (failures.Status, error) {
	rc.askForPoll(rc.ctx, maxRecordAge, pollWait)
	return rc.scopedStore.Status(rc.ctx)
}

// snapshotOfQueue returns a snapshot with only the queue in which one message has failed, for the advice on that
// message's page. status need not have its Backlogs.
func (rc *requestContext) snapshotOfQueue(status *failures.Status, m *failures.Summary) (*snapshot, error) {
	if m.State != failures.Waiting { // a plan has dealt with it, so it gets no advice
		s := &snapshot{storedFailures: rc.failedInStore(status.Backlogs), policy: status.Policy}
		return s, s.loadAdvisor(rc, status)
	}
	rc.askForPoll(rc.ctx, maxRecordAge, pollWait)
	ofQueue := rc.scopedStore.WithinSources(func(source failures.Source) bool { return source.Broker == m.Broker && source.Queue == m.Queue })
	// The empty backlog lists the queue, even if it is not a known source queue.
	return newSnapshot(rc, status, rc.listQueues([]failures.Backlog{{Broker: m.Broker, Queue: m.Queue}}, ofQueue), m.Queue)
}

// newSnapshot adds the states to the listed queues. If there are names, it loads only those of the queues with these
// names.
func newSnapshot(rc *requestContext, status *failures.Status, listed []queueStatus, names ...string) (*snapshot, error) {
	s := &snapshot{queues: listed, storedFailures: rc.failedInStore(status.Backlogs), policy: status.Policy}
	if err := s.loadStates(rc, status, names); err != nil {
		return nil, err
	}
	return s, s.loadAdvisor(rc, status)
}

func (s *snapshot) loadAdvisor(rc *requestContext, status *failures.Status) error {
	advisor, err := advice.Load(rc.ctx, rc.scopedStore, status)
	advisor.Queues = adviceQueues(s.queues)
	s.advisor = &advisor
	return err
}

func adviceQueues(queues []queueStatus) []advice.Queue {
	all := make([]advice.Queue, len(queues))
	for i, q := range queues {
		all[i] = advice.Queue{
			Broker: q.Broker, Name: q.Name, Consumers: q.Consumers, Ready: q.Ready, Braked: q.BrakedBy != "", PausedBy: q.pausedBy(),
			Releases: q.Releases, ReleasesAt: q.releasesAt, HoldEndsAt: q.Hold.Returns, Held: q.Hold.Held,
		}
	}
	return all
}

// survey has what the store needs beside its records to judge the queues: the listed ones, so that a queue which serve
// has not polled gets the state "unknown", and the doctor's minor findings, which serve does not store. It has no numbers.
func (c *console) survey(listed []queueStatus) incident.Survey {
	survey := incident.Survey{Findings: map[string][]incident.DoctorFinding{}}
	for _, q := range listed {
		if q.Name != "" { // that row is for the messages that do not say in which queue they have failed
			const unknown = incident.Unknown
			survey.Queues = append(survey.Queues, incident.Queue{Source: q.source(), Ready: unknown, Consumers: unknown, Held: unknown, Guessed: !q.isKnownSource})
		}
	}
	for _, poll := range c.doctorPolls() {
		survey.Listings = append(survey.Listings, poll.listing())
		if poll.Facts != nil && poll.Err == nil {
			survey.Findings[poll.Broker] = findings.Of(poll.Report, poll.VHost)
		}
	}
	return survey
}

// listing returns what the poll has found out about the broker's failure queues.
func (l Look) listing() incident.Listing {
	listing := incident.ListingOf(l.Broker, l.Untaken, l.Unlisted)
	listing.OnlyWatched = l.OnlyWatches
	listing.Refused = l.Refused
	return listing
}

// loadStates gives the snapshot's queues their states, adds the queues that only serve knows, and loads the incidents.
func (s *snapshot) loadStates(rc *requestContext, status *failures.Status, names []string) error {
	overview, err := rc.scopedStore.SourceQueues().Overview(rc.ctx, rc.survey(s.queues), names...)
	position := map[incident.Source]int{} // in s.queues
	for i, q := range s.queues {
		position[q.source()] = i
	}
	for _, state := range overview.Queues {
		i, isListed := position[state.Source]
		if !isListed {
			i = len(s.queues)
			s.queues = append(s.queues, queueStatus{Broker: state.Broker, Name: state.Queue})
			position[state.Source] = i
		}
		s.addState(rc, &s.queues[i], &state, status)
	}
	teamRank := ownTeamsFirst(rc)
	if rc.cannotWrite != nil {
		overview.Incidents = slices.Insert(overview.Incidents, 0, *rc.cannotWrite)
	}
	s.assignIncidents(overview.Incidents, position)
	slices.SortFunc(s.queues, func(a, b queueStatus) int {
		return cmp.Or(
			teamRank(a.source())-teamRank(b.source()), compareUrgency(&a, &b),
			cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(b.Hold.Held, a.Hold.Held), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Broker, b.Broker),
		)
	})
	slices.SortStableFunc(s.incidents, func(a, b overviewIncident) int { return teamRank(a.Sources...) - teamRank(b.Sources...) })
	return err
}

// addState brings a queue's recorded state up to date with the store, and gives it to q.
func (s *snapshot) addState(rc *requestContext, q *queueStatus, state *queuestate.Status, status *failures.Status) {
	rc.withdrawGoodState(state)
	s.storedFailures.Count(state) // updates state.FailedCount, which may be older than a replay
	q.takeState(state)
	if slices.Contains(state.DeadLetterQueues, q.Name) { // it is a dead-letter queue with a state of its own
		for _, b := range status.Backlogs {
			if b.Broker == q.Broker && b.Place == q.Name && b.Queue != "" && b.Queue != q.Name {
				q.ofOtherQueues += b.Waiting
			}
		}
	}
	if q.Hold.Held > 0 {
		q.Hold.Error = rc.heldErrorOf(state.Source, status)
	}
}

// overviewIncident is an incident as the overview shows it.
type overviewIncident struct {
	incident.Incident
	Due   bool // it needs a person now, so it is not grey
	inRow bool // it is about one queue, whose row stands for it
}

// assignIncidents fills s.incidents, and gives each queue its due incidents other than its state.
func (s *snapshot) assignIncidents(all []incident.Incident, position map[incident.Source]int) {
	measuresWaits := slices.ContainsFunc(s.queues, func(q queueStatus) bool { return q.Status != nil && q.Status.WaitSeconds >= 0 })
	s.incidents = nil
	for _, inc := range all {
		// It takes a server to measure how long a problem lasts. Without one, an incident would never become due, so it
		// is due at once.
		hasNoServer := !measuresWaits && inc.Since.IsZero()
		shown := overviewIncident{Incident: inc, Due: !inc.Muted && (!inc.NotDue || hasNoServer)}
		if q := s.queueOf(&inc, position); q != nil {
			shown.inRow = true
			isCurrentState := inc.OfConsumer() && !inc.Unchecked // an Unchecked one is only the last known state
			if isCurrentState {
				shown.Due = q.Status.Due
			} else if shown.Due {
				q.incidents = append(q.incidents, inc)
			}
		}
		s.incidents = append(s.incidents, shown)
	}
}

// queueOf returns the queue whose row can show the incident. It returns nil unless the incident is about exactly one
// queue, and that queue has a state. A lost broker is not shown in a queue's row, even if it has only one queue.
func (s *snapshot) queueOf(inc *incident.Incident, position map[incident.Source]int) *queueStatus {
	if !inc.OfQueue() || inc.Kind == incident.BrokerLost || len(inc.Sources) != 1 {
		return nil
	}
	if i, listed := position[inc.Sources[0]]; listed && s.queues[i].Status != nil {
		return &s.queues[i]
	}
	return nil
}

// ownTeamsFirst returns a sort key that puts the user's own teams first. The key is 1 if the user has a team and all the
// sources are known to be outside their teams, and 0 otherwise.
func ownTeamsFirst(rc *requestContext) func(...incident.Source) int {
	ownTeams := rc.user.teams(Reader)
	return func(sources ...incident.Source) int {
		mayBeOwn := func(source incident.Source) bool {
			return source.Queue == "" || slices.Contains(ownTeams, rc.teamOf(source.Broker, source.Queue))
		}
		if len(ownTeams) == 0 || len(sources) == 0 || slices.ContainsFunc(sources, mayBeOwn) {
			return 0
		}
		return 1
	}
}

// A queue's state counts its failed messages as of the last poll of holdfast serve. A replay may have removed some
// since. So pages count again, with what the store has now. Package contents does the sums.

// failedInStore describes the failed messages that the store has at this moment. For a temporary copy, it also says
// what the copy lacks of each queue.
func (rc *requestContext) failedInStore(backlogs []failures.Backlog) *contents.Kept {
	kept := &contents.Kept{}
	for _, b := range backlogs {
		kept.Add(contents.Backlog(b))
	}
	if rc.Mirror != nil {
		kept.Copies = map[incident.Source]contents.Copy{}
		for _, q := range rc.Mirror.Status().Queues {
			copied := incident.Source{Broker: q.Broker, Queue: q.Queue}
			kept.Copies[copied] = contents.Copy{Unread: int64(countMissingFromCopy(q)), Live: int64(q.Live), ReadAt: q.ReadAt}
		}
	}
	return kept
}

// countMissingFromCopy counts the messages of a queue that the copy lacks: those that the last read has missed, and
// newer ones. It does not count the Live ones, which that read has left out because they may be ordinary work.
func countMissingFromCopy(q failures.MirrorQueue) int {
	return max(q.Messages-q.Read-q.Live, 0) + q.Newer
}

// failedInAll counts the failed messages of all the user's queues, also in the failure queues that the store does not
// take.
func (s *snapshot) failedInAll(untaken untakenQueues) queues.FailedCount {
	var states []*queuestate.Status
	for _, q := range s.queues {
		if q.Status != nil {
			states = append(states, q.Status)
		}
	}
	var inUntakenQueues []contents.Untaken
	for _, q := range untaken.Queues {
		inUntakenQueues = append(inUntakenQueues, contents.Untaken{Source: incident.Source{Broker: q.Broker, Queue: q.Queue}, Messages: q.Messages, MayBeLive: q.MayBeLive})
	}
	mayLackQueues := len(untaken.Uncounted) > 0
	return s.storedFailures.Total(states, inUntakenQueues, mayLackQueues)
}
