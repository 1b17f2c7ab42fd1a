package failures

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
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
		Arrived: t.Counters[counterArrived], Unread: t.Counters[counterArrived] - t.Counters[counterGrouped], Removed: t.Counters[counterRemoved],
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
