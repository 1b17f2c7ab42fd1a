package queuestate

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// Detail is all that is known of one queue.
type Detail struct {
	Status
	Why      string    `json:"why,omitempty"`       // the reason that was given for the last change of Control
	PauseWhy string    `json:"pause_why,omitempty"` // the one for the pause that is in force
	Replicas []Replica `json:"replicas"`
	History  []Point   `json:"history"` // lacks the minutes in which nothing was seen

	Partitions []Partition `json:"partitions,omitempty"`

	// Findings are the faults that a scan of the broker has found in the queue. Only a command that reads the database
	// gets them. They may name other queues, so the console's API leaves them out.
	Findings []incident.ShortFinding `json:"-"`
}

// Partition is one partition of a queue. Offset is that of its first unfinished record, or -1 without a commit.
type Partition struct {
	Name        string `json:"name"`
	Offset      int64  `json:"offset"`
	Backlog     int64  `json:"backlog"`
	BehindKey   int64  `json:"behind_key,omitempty"`
	WaitSeconds int64  `json:"wait_seconds"`
}

// Point is one minute of a queue's history. Release is set if a consumer has reported a new release in that minute.
type Point struct {
	At      time.Time `json:"at"`
	Done    int64     `json:"done"`
	Failed  int64     `json:"failed"`
	Backlog int64     `json:"backlog"`
	Release string    `json:"release,omitempty"`
}

// HistoryLength is how long points are kept.
const HistoryLength = 24 * time.Hour

// Overview has the queues and the incidents that a person may see, each with the worst first.
type Overview struct {
	Queues    []Status
	Incidents []incident.Incident
}

// Store is how the console and the commands read and change the queues' records. The failure store implements it. In
// its methods, seen is what the caller has just heard from the brokers, and may be empty.
type Store interface {
	// Overview covers only the queues with these names, if there are any.
	Overview(ctx context.Context, seen incident.Survey, names ...string) (Overview, error)
	Detail(ctx context.Context, seen incident.Survey, in incident.Source, history time.Duration) (Detail, error)

	// Steer applies an operator's change to a queue, and records it in the audit log.
	Steer(ctx context.Context, in incident.Source, c Change) (warnings []string, err error)

	Directory(ctx context.Context) (Directory, error)

	// Record adds a poll to the queues' records, without the incidents that a server would raise.
	Record(ctx context.Context, seen incident.Survey) error

	// SaveReplicas stores consumers' reports, whose times must be by this machine's clock. If changed is true, the
	// console's open pages are updated.
	SaveReplicas(ctx context.Context, replicas []Replica, changed bool) error
}
