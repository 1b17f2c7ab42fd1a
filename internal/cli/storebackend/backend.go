package storebackend

import (
	"context"
	"io"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/unstored"
	"github.com/holdfast-mq/holdfast/triage"
)

// Backend is the failure store as commands use it: a database, or the API of a console. Methods that package failures
// has too work as they do there. A console ignores the name in a [failures.Act], and uses that of the token.
type Backend struct {
	Records
	Messages Messages
	Groups   Groups
	Plans    Plans
	Payloads Payloads
	Holds    *Holds // only a console has brokers
	Sources  Sources
}

// Records has what concerns the whole store.
type Records interface {
	Status(ctx context.Context) (Snapshot, error)
	Audit(ctx context.Context, f failures.AuditFilter, p failures.Paging) (failures.Page[failures.Event], error)
	DeclareRestore(ctx context.Context, by failures.Act) error
	DismissRestore(ctx context.Context, by failures.Act) error
	PreviewEraseByField(ctx context.Context, field, value string) (failures.Erasure, error)
	EraseByField(ctx context.Context, field, value, hash string, by failures.Act) (failures.Erasure, error)
}

// Messages finds stored messages.
type Messages interface {
	Search(ctx context.Context, f failures.Filter, p failures.Paging) (failures.Found, error)
	Count(ctx context.Context, f failures.Filter) (failures.Count, error)
	Numbers(ctx context.Context, f failures.Filter, limit int) ([]int64, error)
	Fields(ctx context.Context, listed []failures.Summary) (map[int64]map[string]string, error)
	Compared(ctx context.Context, f failures.Filter, listed []failures.Summary) (map[int64]string, error)

	// Open returns a message with the first bytes of its body in its Entry. 0 means all.
	Open(ctx context.Context, number int64, bytes int) (Message, error)

	// Export logs an export, and writes the oldest messages of f, which have these numbers, as JSON lines.
	Export(ctx context.Context, w io.Writer, f failures.Filter, numbers []int64, by failures.Act) (Exported, error)
}

// Groups lists and changes groups. List and Get show the value of a split.
type Groups interface {
	List(ctx context.Context, f failures.Filter, limit int) (failures.GroupList, error)
	Get(ctx context.Context, id string) (failures.Group, error)
	Annotate(ctx context.Context, id string, a failures.Annotation, by failures.Act) error
	Join(ctx context.Context, id, to string, by failures.Act) error
	Part(ctx context.Context, id string, by failures.Act) error
	Split(ctx context.Context, id string, blank int, by failures.Act) error
	SplitBy(ctx context.Context, id, field string, by failures.Act) error

	// Unstored describes the failed messages of f that List lacks. It may have serve read their holds.
	Unstored(ctx context.Context, f failures.Filter) (unstored.Messages, error)

	// Common compares the waiting messages of a group. It may be nil.
	Common(ctx context.Context, id string) (*columns.Common, error)

	// Advice is for the messages of a group that match f.
	Advice(ctx context.Context, s *Snapshot, f failures.Filter, id string) (advice.Advice, error)
}

// Plans makes, shows and steers plans.
type Plans interface {
	New(ctx context.Context, r failures.Request, by failures.Act) (failures.Plan, error)
	Get(ctx context.Context, id int64) (failures.Plan, error)
	List(ctx context.Context, p failures.Paging) (failures.Page[failures.Plan], error)
	Items(ctx context.Context, id int64, troubled bool, p failures.Paging) (failures.Page[failures.Item], error)
	Approve(ctx context.Context, id int64, hash string, by failures.Act) error
	ChangeEdit(ctx context.Context, id int64, changes []string, by failures.Act) (failures.Plan, error)
	Pause(ctx context.Context, id int64, by failures.Act) error
	Cancel(ctx context.Context, id int64, by failures.Act) error
	SetRate(ctx context.Context, id int64, rate float64, by failures.Act) error
	Undo(ctx context.Context, id int64, by failures.Act) (int64, error)
	AnnounceReleaseIn(ctx context.Context, in failures.Source, release string, by failures.Act) (int64, error)

	// DryRun needs no brokers on a console, which has its own.
	DryRun(ctx context.Context, r failures.Request, brokers ...failures.DryRunBroker) (failures.DryRun, error)

	Details(ctx context.Context, p *failures.Plan, s *Snapshot) (PlanDetails, error)
	Start(ctx context.Context, id int64, o StartOptions, by failures.Act) error

	// FinishDiscard returns once a discard that was started is no longer active.
	FinishDiscard(ctx context.Context, id int64) error
}

// Snapshot is the status of the store, as far as the user may see it.
type Snapshot struct {
	failures.Status
	Troubles []string `json:"troubles"`

	// Whole is false for a person who has only some queues. The counters then say nothing, except for Unread.
	Whole bool `json:"whole"`

	// Newest is the highest number that a search can find.
	Newest int64 `json:"newest"`

	// PlaceDetails has an entry for each of Places. The database and an older console give none.
	PlaceDetails []struct {
		BrokerID string `json:"broker_id"`
		Own      bool   `json:"own"`
	} `json:"place_details,omitempty"`
}

// Message is a stored message. Its Stored is nil if the user may not read headers and bodies.
type Message struct {
	failures.Message
	Entry  triage.Entry
	Hidden []string // the values that the console has masked
}

// OpenUnedited opens the message from which a replay of this number starts: see [failures.Message].Original.
func OpenUnedited(ctx context.Context, ms Messages, number int64) (Message, error) {
	m, err := ms.Open(ctx, number, 0)
	if err != nil || m.Original == 0 {
		return m, err
	}
	return ms.Open(ctx, m.Original, 0)
}

// Exported counts the lines of an export. Masked ones lack hidden values.
type Exported struct{ Written, Masked int }

// PlanDetails is what a preview shows beside the plan itself.
type PlanDetails struct {
	Warnings []string          `json:"warnings"`
	Changes  []string          `json:"changes"` // of an edit or an answer
	Titles   map[string]string `json:"titles"`  // of its groups

	// These are set for a plan that has not started.
	Sample   []failures.Summary `json:"sample"`
	Compared map[int64]string   `json:"compared"`

	FirstBody failures.FirstBody `json:"first_body"`
}

// StartOptions say how a plan starts, and what the person accepts.
type StartOptions struct {
	AcceptRisks     []string
	AcceptOverflow  bool
	DespiteFailures bool
	Schedule
}

// Schedule says whether a replay goes on without a person.
type Schedule struct {
	failures.RetryOptions
	KeepTrying bool
}

// Unattended reports whether it needs holdfast serve to go on.
func (s Schedule) Unattended() bool { return s.KeepTrying || s.AfterRelease }

// Unstarted reports whether p still waits for its start or its approval.
func Unstarted(p *failures.Plan) bool { return p.Stage == failures.Ready || p.Stage == failures.Asked }
