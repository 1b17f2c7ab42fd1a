package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file has the [Status] of the store, and the warnings that follow from it.

// Books holds the counters that account for every message that has ever arrived.
type Books struct {
	Arrived int64           `json:"arrived"`
	Unread  int64           `json:"unread"` // stored, but not grouped yet
	States  map[State]int64 `json:"states"`
	Removed int64           `json:"removed"` // by retention, an erasure, or a team's size limit
}

// Balanced reports whether Arrived is the sum of the other numbers. It always is, unless
// somebody has changed the tables by hand.
func (b Books) Balanced() bool { return b.Arrived == b.Unread+sum(b.States)+b.Removed }

// Status describes a store at one moment.
type Status struct {
	At     time.Time `json:"at"` // by the database's clock
	Books  Books     `json:"books"`
	Policy Policy    `json:"policy"`

	// UnreadSince is when the oldest message that is not grouped yet has arrived.
	UnreadSince time.Time `json:"unread_since,omitzero"`

	// Served is true if a server is at work. ServedAt is the last heartbeat of any server.
	Served   bool      `json:"served"`
	ServedAt time.Time `json:"served_at,omitzero"`

	// Expiring is how many waiting messages retention will remove within [Warning]. It is counted once an hour, and
	// every minute while there are some.
	Expiring int64 `json:"expiring,omitempty"`

	// SecretsDropped is how many messages matched [Policy].SensitiveKeys and were not stored. It is 0 in a view from
	// [Store.Within].
	SecretsDropped int64 `json:"secrets_dropped,omitempty"`

	// LeftOut has warnings of failed messages that no search finds: those in queues that no server takes, and those
	// that were lost when the database was recently restored from a backup. RestoredAt is when a server noticed the
	// latest restore, unless a person has dismissed it.
	LeftOut    []string  `json:"left_out,omitempty"`
	RestoredAt time.Time `json:"restored_at,omitzero"`

	// RestoreSuspected is true if a crash may explain RestoredAt as well. See [Store.DeclareRestore].
	RestoreSuspected bool `json:"restore_suspected,omitempty"`

	// QueueIncidents has a sentence for each queue that a server has last found in trouble, and for each lost broker.
	QueueIncidents []string `json:"queue_incidents,omitempty"`

	Places   []Place   `json:"places"`
	Backlogs []Backlog `json:"backlogs"`
	Plans    []Plan    `json:"open_plans"`

	// ReplaysHeld is true if a server has lately offered to carry out [Request].IncludeHeld.
	ReplaysHeld bool `json:"replays_held,omitempty"`

	mirrored bool // the store is the temporary one of a [Mirror]
}

// Status returns the status. Its cost depends on the number of groups, not of messages.
func (s *Store) Status(ctx context.Context) (Status, error) {
	const withQueues = true
	return s.status(ctx, withQueues)
}

// BriefStatus is [Store.Status] without Places, Backlogs, QueueIncidents and LeftOut. So the warnings that come from it
// lack those about queues.
func (s *Store) BriefStatus(ctx context.Context) (Status, error) {
	const withQueues = false
	return s.status(ctx, withQueues)
}

func (s *Store) status(ctx context.Context, withQueues bool) (status Status, err error) {
	err = s.db.read(ctx, "reading the status", func(t *tx) error {
		status = Status{
			At: t.Now, ServedAt: timeOf(t.Counters[counterServedAt]), RestoredAt: restoredAt(t),
			mirrored: t.mirrored(), Expiring: t.Counters[counterExpiring],
			RestoreSuspected: restoreSuspected(t),
		}
		status.ReplaysHeld = t.hasHoldReader()
		var open []*planRecord
		loads := []func(){
			func() { status.Books = loadCounts(t) },
			func() { status.Policy = loadPolicy(t) },
			func() { status.UnreadSince = oldestUngroupedArrival(t) },
			func() { open = openPlans(t) },
		}
		if withQueues {
			loads = append(loads,
				func() { status.Places = withBrokerIDs(t, loadDrainedQueues(t)) },
				func() { status.Backlogs = loadBacklogs(t) },
				func() { status.QueueIncidents = queueIncidentTexts(t) },
				func() { status.LeftOut = slices.Concat(untakenWarnings(t), restoreWarnings(t)) })
		}
		t.Together(loads...)
		addOwners(t, status.Backlogs)
		status.Expiring = min(status.Expiring, status.Books.States[Waiting]) // some may have left since they were counted
		status.Served = t.Now.Sub(status.ServedAt) < heartbeatTimeout
		for _, p := range open {
			if t.scope.hasPlan(t, p) {
				status.Plans = append(status.Plans, p.public(t))
			}
		}
		if t.scope == nil {
			status.SecretsDropped = t.Counters[counterSecretsDropped]
		}
		t.scope.filterStatus(t, &status)
		return nil
	})
	return status, err
}

// ChangeCount returns a number that changes whenever messages, plans or the audit log change. It costs one small query.
func (s *Store) ChangeCount(ctx context.Context) (n int64, err error) {
	err = s.db.read(ctx, "looking for changes", func(t *tx) error {
		n = t.Counters[counterGrouped] + t.Counters[counterReread] + t.Counters[counterPlanSaves] +
			t.Counters[counterSourceChanges] + t.Counters[failuredb.CounterAudit]
		return nil
	})
	// For the temporary store of a [Mirror], changes in its server's lasting store count too.
	if lasting := s.Durable(); err == nil && lasting != s {
		more, err := lasting.ChangeCount(ctx)
		return n + more, err
	}
	return n, err
}

func loadCounts(t *tx) Books {
	return Books{
		Arrived: t.Counters[counterArrived] - t.Counters[counterSkipped],
		Unread:  t.Counters[counterArrived] - t.Counters[counterGrouped], Removed: t.Counters[counterRemoved],
		States: countByState(t, `SELECT state, CAST(sum(n) AS bigint) FROM {tallies} WHERE n <> 0 GROUP BY state`),
	}
}

func countByState(t *tx, query string) map[State]int64 {
	counts := map[State]int64{}
	var state string
	var n int64
	t.Each(query, nil, sqlArgs{&state, &n}, func() { counts[State(state)] += n })
	return counts
}

// oldestUngroupedArrival returns when the oldest message that is not grouped yet has arrived, or zero if there is none.
func oldestUngroupedArrival(t *tx) time.Time {
	if t.Counters[counterGrouped] == t.Counters[counterArrived] {
		return time.Time{}
	}
	return timeOf(arrivalMicros(t, t.Counters[counterGrouped]+1))
}

// Recount counts the rows of the store, and says where they differ from the counters. It reads an index entry for each
// message, so it takes about a second for a million.
func (s *Store) Recount(ctx context.Context) (differences []string, err error) {
	err = s.db.read(ctx, "counting the store", func(t *tx) error {
		books := loadCounts(t)
		compare := func(what string, rows, counted int64) {
			if rows != counted {
				differences = append(differences, fmt.Sprintf("the counters say %d %s, but there are %d", counted, what, rows))
			}
		}
		compare("stored messages", queryValue[int64](t, `SELECT count(*) FROM {messages}`), books.Arrived-books.Removed)
		compare("grouped messages", queryValue[int64](t, `SELECT count(*) FROM {facts}`), books.Arrived-books.Removed-books.Unread)
		rows := countByState(t, `SELECT state, count(*) FROM {states} GROUP BY bin, state`)
		compare("messages with a state", sum(rows), books.Arrived-books.Removed-books.Unread)
		for _, state := range slices.Sorted(maps.Keys(books.States)) {
			compare("messages in the state "+string(state), rows[state], books.States[state])
		}
		return nil
	})
	return differences, err
}

// This section has the parts of a [Status] that are about queues.

// Place is a parked or dead-letter queue from which the store takes messages, or once did.
type Place struct {
	Broker string `json:"broker"`
	Queue  string `json:"queue"`

	// Drained is true if a server takes its messages now, or tries to. Trouble says why that fails.
	Drained bool   `json:"drained"`
	Trouble string `json:"trouble,omitempty"`

	// BrokerID is the last [Broker].ID with which a server has started.
	BrokerID string `json:"-"`

	// Refused is true if the server leaves the queue alone, because it seems to have live work and not failed messages.
	Refused bool `json:"refused,omitempty"`

	id int64
}

// refusedCode is put before the stored error of a queue, to record [Place].Refused.
const refusedCode = string(queues.LiveWork) + ": "

// storedTrouble returns the text that the store keeps for the error of a drain.
func storedTrouble(err error) string {
	if err == nil {
		return ""
	}
	if _, refused := errors.AsType[*queues.LiveWorkError](err); refused {
		return refusedCode + err.Error()
	}
	return err.Error()
}

// loadDrainedQueues returns all queues from which the store takes messages or once did, whatever the scope.
func loadDrainedQueues(t *tx) (all []Place) {
	var p Place
	var lastHeartbeat time.Time
	t.Each(`SELECT id, broker, queue, seen_at, trouble FROM {places} ORDER BY id`, nil, sqlArgs{&p.id, &p.Broker, &p.Queue, (*micros)(&lastHeartbeat), &p.Trouble}, func() {
		p.Trouble, p.Refused = strings.CutPrefix(p.Trouble, refusedCode)
		p.Drained = t.Now.Sub(lastHeartbeat) < heartbeatTimeout
		all = append(all, p)
	})
	return all
}

func withBrokerIDs(t *tx, places []Place) []Place {
	var keys []string
	for _, p := range places {
		keys = append(keys, brokerIDKey(p.Broker))
	}
	slices.Sort(keys)
	ids := t.SettingTexts(slices.Compact(keys)...)
	for i, p := range places {
		places[i].BrokerID = ids[brokerIDKey(p.Broker)]
	}
	return places
}

// Backlog counts the waiting messages of one source queue that came through one parked or dead-letter queue, its Place.
type Backlog struct {
	Broker  string `json:"broker"`
	Place   string `json:"place"`
	Queue   string `json:"queue"`
	Waiting int64  `json:"waiting"`

	// Oldest is when the oldest of them has failed. Only the first arrival of each group is considered.
	Oldest time.Time `json:"oldest"`

	// Undated is true if that message does not say when it failed. Oldest is then when the store got it.
	Undated bool `json:"undated,omitempty"`

	// Owner is set only if Queue is empty, because the messages do not say where they failed. It is the source queue
	// whose own dead-letter queue is Place. A replay that names Owner sends the messages there. It may be a topic, and
	// then means the only consumer group of that topic.
	Owner string `json:"owner,omitempty"`
}

func loadBacklogs(t *tx) (all []Backlog) {
	var b Backlog
	var arrived time.Time
	// "SELECT column" + ofFirst reads that column of the first message that a row t of the table tallies counts.
	const ofFirst = ` FROM {facts} WHERE seq = (SELECT seq FROM {states} s WHERE s.bin = t.bin AND s.state = t.state ORDER BY -seq DESC LIMIT 1)`
	t.Each(`SELECT p.broker, p.queue, b.queue, CAST(sum(n) AS bigint), min((SELECT failed_at`+ofFirst+`)), min((SELECT arrived_at`+ofFirst+`))
		FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {places} p ON p.id = b.place WHERE state = 'waiting' AND n > 0 GROUP BY 1, 2, 3`,
		nil, sqlArgs{&b.Broker, &b.Place, &b.Queue, &b.Waiting, (*micros)(&b.Oldest), (*micros)(&arrived)}, func() {
			b.Undated = b.Oldest.Equal(arrived)
			all = append(all, b)
		})
	slices.SortFunc(all, func(a, b Backlog) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(a.Broker+a.Place+a.Queue, b.Broker+b.Place+b.Queue))
	})
	return all
}

// queueIncidentTexts returns [Status].QueueIncidents. It leaves out the kind Untaken, which is about dead letters that
// stay on the broker: [Status].LeftOut reports those.
func queueIncidentTexts(t *tx) (all []string) {
	var list incident.List
	stored := cmp.Or(t.SettingText(failuredb.SettingIncidents), "{}")
	if json.Unmarshal([]byte(stored), &list) != nil { // each command needs the status, so this must not fail it
		return []string{"the list of incidents is damaged, so stalled queues are not shown"}
	}
	for _, e := range list.Entries() {
		if !e.OfQueue() || e.Kind == incident.Untaken {
			continue
		}
		stillAlarms := !e.Muted && e.ClearSince.IsZero()
		if stillAlarms && t.scope.has(Source(e.Sources[0])) {
			all = append(all, joinPresent(" on ", e.Where(), e.Sources[0].Broker)+": "+joinPresent(". ", e.Summary(), e.Remedy()))
		}
	}
	return all
}

// untakenWarnings warns of the failed messages that stay on their brokers, because the store does not take their
// queues. It goes by the servers' last scan of each broker, which is in a memo with the broker's name as its key.
func untakenWarnings(t *tx) (all []string) {
	var failed, mayBeLive untakenSum
	incomplete := false
	for _, memo := range queryMemos(t, storememo.Untaken, `ORDER BY name`) {
		var scan storememo.Scan
		decodeErr := json.Unmarshal([]byte(memo.Value), &scan)
		incomplete = incomplete || scan.Incomplete || decodeErr != nil
		for _, q := range scan.Queues {
			switch {
			case !t.scope.has(Source{memo.Key, cmp.Or(q.Source, q.Queue)}): // the caller may not see it
			case q.MayBeLive:
				mayBeLive.add(memo.Key, q)
			default:
				failed.add(memo.Key, q)
			}
		}
	}
	if failed.messages > 0 {
		all = append(all, fmt.Sprintf("this leaves out %s in queues that the store does not take: %s",
			textfmt.Amount(failed.messages, "failed message"), failed.names()))
	}
	if mayBeLive.messages > 0 {
		all = append(all, fmt.Sprintf("this leaves out %s in queues whose names suggest failures, but which may have live work: %s",
			textfmt.Amount(mayBeLive.messages, "message"), mayBeLive.names()))
	}
	if incomplete {
		all = append(all, "serve could not list all queues, so the failures of a new service may be missing")
	}
	return all
}

// untakenSum adds up some queues that the store does not take.
type untakenSum struct {
	messages int64
	places   []string
}

func (u *untakenSum) add(brokerName string, q storememo.Queue) {
	u.messages += q.Messages
	u.places = append(u.places, q.Queue+" on "+brokerName)
}

func (u *untakenSum) names() string {
	const maxNamed = 3
	places := slices.Sorted(slices.Values(u.places))
	if len(places) > maxNamed {
		places = append(places[:maxNamed], textfmt.Count(len(places)-maxNamed, "other queue"))
	}
	return strings.Join(places, ", ")
}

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
