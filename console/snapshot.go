package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// snapshot is what one request knows about the user's queues. It begins with the brokers' numbers and the store's
// counts. [snapshot.loadStates] adds each queue's state, such as "stuck" or "failing".
type snapshot struct {
	queues         []queueStatus
	advisor        *advice.Advisor // says what to do about a group of failed messages, such as to replay it
	storedFailures *contents.Kept  // the failed messages that the store has now
	policy         failures.Policy // the store's settings, such as the values to hide

	incidents []overviewIncident // set by loadStates
}

// loadSnapshot returns a snapshot of all the user's queues, and the store's status from which it is built.
func (rc *requestContext) loadSnapshot() (*snapshot, failures.Status, error) {
	status, err := rc.scopedStore.Status(rc.ctx)
	if err != nil {
		return nil, status, err
	}
	s, err := newSnapshot(rc, &status, rc.poller.queues(status.Backlogs, rc.scopedStore))
	return s, status, err
}

// snapshotOfQueue returns a snapshot with only the queue in which one message has failed, for the advice on that
// message's page. status need not have its Backlogs.
func (rc *requestContext) snapshotOfQueue(status *failures.Status, m *failures.Summary) (*snapshot, error) {
	if m.State != failures.Waiting { // a plan has dealt with it, so it gets no advice
		return newSnapshot(rc, status, nil)
	}
	ofQueue := rc.scopedStore.WithinSources(func(source failures.Source) bool { return source.Broker == m.Broker && source.Queue == m.Queue })
	// The empty backlog makes the poller list the queue, even if it is not a known source queue.
	return newSnapshot(rc, status, rc.poller.queues([]failures.Backlog{{Broker: m.Broker, Queue: m.Queue}}, ofQueue))
}

func newSnapshot(rc *requestContext, status *failures.Status, queues []queueStatus) (*snapshot, error) {
	s := &snapshot{queues: queues, storedFailures: rc.failedInStore(status.Backlogs), policy: status.Policy}
	if err := s.loadStatesOfBackloggedQueues(rc); err != nil {
		return nil, err
	}
	advisor, err := advice.Load(rc.ctx, rc.scopedStore, status)
	advisor.Queues = adviceQueues(s.queues)
	s.advisor = &advisor
	return s, err
}

func adviceQueues(queues []queueStatus) []advice.Queue {
	all := make([]advice.Queue, len(queues))
	for i, q := range queues {
		all[i] = advice.Queue{
			Broker: q.Broker, Name: q.Name, Consumers: q.Consumers, Ready: q.Ready, Braked: q.BrakedBy != "",
			Releases: q.Releases, ReleasesAt: q.releasesAt, HoldEndsAt: q.Hold.Returns, Held: q.Hold.Held,
		}
	}
	return all
}

// The store judges each queue's state, such as "stuck" or "failing". It uses the records of holdfast serve, and what
// this console has just heard from the brokers.
//
// This section adds the states and the incidents to a [snapshot]. Start with [snapshot.loadStates].

// survey collects, for the store, what this console has just heard from the brokers and the doctor. Outdated numbers
// count as unknown.
func (p *queuePoller) survey(polled []queueStatus) incident.Survey {
	survey := incident.Survey{Findings: map[string][]incident.DoctorFinding{}}
	for _, q := range polled {
		if q.Name == "" { // the row for the messages that do not say in which queue they have failed
			continue
		}
		if time.Since(q.AnsweredAt) <= pollStaleAge {
			survey.Queues = append(survey.Queues, q.asIncidentQueue())
		} else {
			unknown := unknownQueue(queueKey{q.Broker, q.Name})
			unknown.isKnownSource = q.isKnownSource
			survey.Queues = append(survey.Queues, unknown.asIncidentQueue())
		}
	}
	for _, poll := range p.doctorPolls() {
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

// loadStates gives the snapshot's queues their states, adds the queues that only serve knows, and returns the
// incidents. If there are names, it covers only those queues. Afterwards, the queues and the returned incidents both
// begin with those of the user's own teams.
func (s *snapshot) loadStates(rc *requestContext, names ...string) ([]incident.Incident, error) {
	overview, err := rc.scopedStore.SourceQueues().Overview(rc.ctx, rc.poller.survey(s.queues), names...)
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
		q := &s.queues[i]
		// Where this console has no numbers from the broker, it uses those that serve has stored.
		if q.AnsweredAt.IsZero() {
			q.Consumers = state.Consumers
			q.Ready = state.Backlog
		}
		if !q.Hold.counted {
			q.Hold.Held = max(state.Held, state.HeldAfterLastAttempt(), 0)
		}
		rc.withdrawGoodState(&state)
		s.storedFailures.Count(&state) // updates state.FailedCount, which may be older than a replay
		q.FailedCount = state.FailedCount
		rc.poller.noteHolding(&state) // so that the next poll prefers a queue with held messages
		q.incidents = nil             // an earlier call may have set them
		q.Status = &state
		q.BrakedBy = state.BrakedBy
		q.useReportedReleases(&state)
	}
	if rc.cannotWrite != nil {
		overview.Incidents = slices.Insert(overview.Incidents, 0, *rc.cannotWrite)
	}
	s.assignIncidents(overview.Incidents, position)
	teamRank := ownTeamsFirst(rc)
	slices.SortStableFunc(s.queues, func(a, b queueStatus) int {
		return cmp.Or(teamRank(a.source())-teamRank(b.source()), compareUrgency(&a, &b))
	})
	slices.SortStableFunc(overview.Incidents, func(a, b incident.Incident) int { return teamRank(a.Sources...) - teamRank(b.Sources...) })
	return overview.Incidents, err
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
				shown.Due = needsPerson(q.Status)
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

// useReportedReleases sets the releases, or versions, of the queue's service from its consumers' reports. It does
// nothing unless all consumers report, since a silent one may still run the release that fails.
func (q *queueStatus) useReportedReleases(state *queuestate.Status) {
	if len(state.Releases) > 0 && int64(state.Reporting) >= state.Consumers {
		q.Releases = state.Releases
		q.releasesAt = time.Now().Add(-queuestate.SilentAfter) // a report may be that old
	}
}

// loadStatesOfBackloggedQueues loads the states of the queues that have a backlog. The advice on failed messages needs
// to know whether the brake has stopped such a queue. The brake pauses a consumer when most messages fail.
func (s *snapshot) loadStatesOfBackloggedQueues(rc *requestContext) (err error) {
	var names []string
	for _, q := range s.queues {
		if q.Ready > 0 {
			names = append(names, q.Name)
		}
	}
	if len(names) > 0 {
		_, err = s.loadStates(rc, names...)
	}
	return err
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
// take. Call it after [snapshot.loadStates].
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
