package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

const (
	// The broker's last answer stays fresh for freshFor, or only for freshForAfterFailure if a later poll has failed.
	freshFor             = 75 * time.Second
	freshForAfterFailure = 20 * time.Second

	// maxPollGap is the longest time between two polls whose counters are compared.
	maxPollGap = 2 * time.Minute

	// minPollGap is the shortest. Several servers may poll the same queue, one just after another.
	minPollGap = 5 * time.Second

	// recentActivity is how long ago a delivery or a dead letter may have been, and still count as going on.
	recentActivity = 2 * maxPollGap

	// recentMinutes is the length of [Track.RecentWaits].
	recentMinutes = 60
)

// Track is what serve, the monitoring server, remembers of a queue from one poll of its broker to the next.
// [Queue.Observe] updates it. All servers of a failure store share it as JSON, so its fields cannot be renamed.
type Track struct {
	AskedAt time.Time // the last poll, even if that has failed

	// These are copied from the polls. See [incident.Queue].
	Trouble incident.Trouble `json:",omitempty"` // why the last poll has given no numbers
	Error   string           `json:",omitempty"` // the broker's words for Trouble
	Every   time.Duration    `json:",omitempty"` // the extra time between its polls, if one poll cannot ask all queues
	Limits  *queues.Rules    `json:",omitempty"` // such as its TTL; nil until they were looked up
	MaxWait time.Duration    `json:",omitempty"` // how long a message may wait, if serve's configuration says so
	Ignored bool             `json:",omitempty"` // serve's configuration excludes it

	// Serve also finds queues that may be abandoned. NeverConsumed is true for such a queue until it shows a sign of a
	// service. Its waiting messages raise no alarm meanwhile.
	NeverConsumed bool  `json:",omitempty"`
	FirstBacklog  int64 `json:",omitempty"` // at the first poll; 0 if the queue was created while serve watched
	presence

	// KeepsDeadLetters is true for a dead-letter queue that belongs to no single watched queue, and so has its own
	// state.
	KeepsDeadLetters bool `json:",omitempty"`

	// These are copied from the polls too.
	DelayQueues    []string                `json:",omitempty"`
	HasOtherGroups bool                    `json:",omitempty"` // other consumer groups read the same topic
	Unrouted       string                  `json:",omitempty"` // a warning that its retries could not return to it
	Findings       []incident.ShortFinding `json:",omitempty"` // the faults that a scan of the broker has found

	// MayHoldDelayedTasks says that the queue's library, such as Celery, keeps a delayed task unacknowledged until it
	// is due. Prompt is true once a task of such a queue was done as soon as it came.
	MayHoldDelayedTasks bool `json:",omitempty"`
	Prompt              bool `json:",omitempty"`

	// These are the broker's last answer. Held counts the messages that are still retried after their last attempt, or
	// that a handler has postponed.
	AnsweredAt             time.Time `json:",omitzero"`
	Ready, Consumers, Held int64
	HeldIsGuess            bool      `json:",omitempty"` // they may all be ordinary retries
	Passed                 int64     `json:",omitempty"` // old records in Ready that a Kafka group may have skipped
	Baseline               *baseline `json:",omitempty"` // the broker's counters, or nil

	HeldFailed heldCount           `json:",omitzero"` // the part of Held that has had its last attempt
	HoldDetail incident.HoldDetail `json:",omitzero"` // from the same count

	// MayHoldInPlace says that consumers which keep an order had messages at the last poll, or may have had.
	MayHoldInPlace bool `json:",omitempty"`

	DeadLetters       int64             `json:",omitempty"` // a running total, in the store and on the broker
	DeadLetterAt      time.Time         `json:",omitzero"`  // when that total last grew
	DeadLetterHistory deadLetterHistory `json:"Letters,omitzero"`
	Abandoned         int64             `json:",omitempty"` // messages that the broker has given up on since WellAt

	Progress     progress     // the recent successes and failures
	Unsuccessful unsuccessful `json:",omitzero"`
	MovedAfter   time.Time    `json:",omitzero"` // a delivery has last ended just after this poll, in success or failure

	Waits     waits     `json:",omitzero"` // how long its messages have waited
	Habit     habit     `json:",omitzero"` // which long waits are normal for it
	Hold      hold      `json:",omitzero"` // since when it has had held messages
	Alarm     alarm     `json:",omitzero"` // the current one, or else the last
	WellAt    time.Time `json:",omitzero"` // the last poll whose numbers showed no problem
	ExcusedAt time.Time `json:",omitzero"` // when it was last paused or muted; the wait until then does not count

	// These come from replicas, which are the consumers that send reports to serve.
	Reported   map[string][2]int64 `json:",omitempty"` // the totals of done and of failed attempts, by instance
	ReportedAt time.Time           `json:",omitzero"`  // the last poll at which a replica was reporting
	Releases   []string            `json:",omitempty"`

	Minute      Point   `json:",omitzero"`  // the current minute of the queue's history
	RecentWaits []int64 `json:",omitempty"` // the longest wait in each recent minute, in seconds, the oldest first

	// The failure store compares the status with these, to know when the console's open pages need an update.
	Shown       State    `json:",omitempty"`
	ShownFailed int64    `json:",omitempty"`
	ShownCounts [2]int64 `json:",omitzero"` // the consumers and the held messages

	Unwell bool `json:",omitempty"` // the queue may alarm, so serve should look up its Limits

	// These are only for the record of a command's watch.
	isBrief     bool
	clientsLeft int
}

// Queue is all that is stored of one source queue, which is a queue that a service consumes.
type Queue struct {
	incident.Source
	Track    Track
	Control  Control
	Replicas replicas
}

// fresh reports whether the broker's last answer is recent enough to judge the queue by.
func (t *Track) fresh(now time.Time) bool {
	age := now.Sub(t.AnsweredAt).Abs() - t.Every // a queue that is polled seldom gets that much more time
	if t.Trouble != "" {
		return age <= freshForAfterFailure
	}
	return age <= freshFor
}

// maxCountAge is how long a count stays current: serve's interval for the queue, plus the longest gap that is
// tolerated.
func (t *Track) maxCountAge() time.Duration { return maxPollGap + t.Every }

func (t *Track) isRecent(countedAt, now time.Time) bool { return now.Sub(countedAt) <= t.maxCountAge() }

// backlog counts the messages that are ready or unacknowledged, and the retries that should have returned by now.
func (t *Track) backlog() int64 {
	n := max(t.Ready-t.Passed, 0) // without the old records that a Kafka group may have skipped
	if t.Baseline != nil {
		n += t.Baseline.Unsettled + t.Baseline.Overdue
	}
	return n
}

// countsAcknowledgements reports whether the broker counts the queue's acknowledgements. If not, progress shows mainly
// in a shrinking backlog.
func (t *Track) countsAcknowledgements() bool {
	return t.Baseline != nil && t.Baseline.Finished.Known()
}

// holdsOnlyDelayedTasks reports whether the queue's unacknowledged messages are taken for tasks that are not due yet.
// It is false once the queue has run a task without a delay: if tasks begin to wait there, they may be retries.
func (t *Track) holdsOnlyDelayedTasks() bool { return t.MayHoldDelayedTasks && !t.Prompt }

// sample returns the broker's last sample, which is all zero if it gives only a depth.
func (t *Track) sample() *flow.Sample {
	if t.Baseline == nil {
		return &flow.Sample{}
	}
	return &t.Baseline.Sample
}
