package failures

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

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
