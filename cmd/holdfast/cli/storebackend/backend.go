package storebackend

import (
	"context"
	"io"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/triage"
)

// Backend is the failure store as commands use it: either its database, or the HTTP API of the web console. A method
// without a comment works like the one with the same name in package failures. A console ignores the actor's name in a
// [failures.Act], and records the owner of the user's token instead.
type Backend struct {
	Records
	Messages Messages
	Groups   Groups
	Plans    Plans
	Payloads Payloads
	Holds    *Holds // for held messages, which are on a broker; nil for a database, which has no connection to one
	Sources  Sources

	findUnstored failed.Finder // see [Backend.Failed]
	withTracker  func(failures.Tracker) Backend
}

// WithTracker returns a backend whose searches report to t: see [failures.Store.WithTracker]. A console reports no
// progress.
func (b Backend) WithTracker(t failures.Tracker) Backend { return b.withTracker(t) }

// Records has the operations on the store as a whole.
type Records interface {
	Status(ctx context.Context) (Snapshot, error)
	Audit(ctx context.Context, f failures.AuditFilter, p failures.Paging) (failures.Page[failures.Event], error)
	DeclareRestore(ctx context.Context, by failures.Act) error
	DismissRestore(ctx context.Context, by failures.Act) error
	PreviewErase(ctx context.Context, request failures.ErasureRequest) (failures.Erasure, error)
	Erase(ctx context.Context, request failures.ErasureRequest, hash string, by failures.Act) (failures.Erasure, error)
}

// Messages finds stored messages. A list or a count for people comes from [Backend.Failed].
type Messages interface {
	Search(ctx context.Context, f failures.Filter, p failures.Paging) (failures.Found, error)
	Count(ctx context.Context, f failures.Filter) (failures.Count, error)
	Numbers(ctx context.Context, f failures.Filter, limit int) ([]int64, error)

	// Fields returns the fields of the listed messages, such as body.customer.id, by message number and field name.
	Fields(ctx context.Context, listed []failures.Summary) (map[int64]map[string]string, error)

	// Compared returns, by message number, the listed messages' values in the fields that f compares.
	Compared(ctx context.Context, f failures.Filter, listed []failures.Summary) (map[int64]string, error)

	// Open returns one message. Its Entry has the first bodyBytes of the body, or all of it if bodyBytes is 0.
	Open(ctx context.Context, number int64, bodyBytes int) (Message, error)

	// OpenHeld is Open for a held message.
	OpenHeld(ctx context.Context, m failures.HeldMessage, bodyBytes int) (Message, error)

	// Export writes the messages with these numbers as JSON lines, and records that in the audit log. A console selects
	// them again by f, so they must be the oldest messages that match f. It refuses messages with hidden values,
	// unless withoutHidden lets it leave those values out.
	Export(ctx context.Context, w io.Writer, f failures.Filter, numbers []int64, withoutHidden bool, by failures.Act) (Exported, error)
}

// Groups lists and changes groups, which are the messages that failed for the same reason. A person can split a group
// by a field, such as body.currency. List and Get then put each part's value into its headline: see
// [failures.Groups.ShowValue].
type Groups interface {
	List(ctx context.Context, f failures.Filter, limit int) (failures.GroupList, error)
	Get(ctx context.Context, id string) (failures.Group, error)
	Annotate(ctx context.Context, id string, a failures.Annotation, by failures.Act) error
	Join(ctx context.Context, id, to string, by failures.Act) error
	Part(ctx context.Context, id string, by failures.Act) error // undoes Join

	// Split splits a group by the values at one # in its title, and SplitBy by those of a field.
	Split(ctx context.Context, id string, placeholder int, by failures.Act) error
	SplitBy(ctx context.Context, id, field string, by failures.Act) error

	// Common returns the fields that the failed messages of a group share, or nil if there is nothing to show.
	Common(ctx context.Context, id string) (*columns.Common, error)

	// Advice recommends the next step for the messages of a group that match f.
	Advice(ctx context.Context, s *Snapshot, f failures.Filter, id string) (advice.Advice, error)
}

// Plans makes, shows and controls plans. A plan is a bulk operation on stored messages, such as a replay or a discard.
type Plans interface {
	New(ctx context.Context, r failures.Request, by failures.Act) (failures.Plan, error)
	Get(ctx context.Context, id int64) (failures.Plan, error)
	List(ctx context.Context, p failures.Paging) (failures.Page[failures.Plan], error)
	Items(ctx context.Context, id int64, onlyTroubled bool, p failures.Paging) (failures.Page[failures.Item], error)
	Approve(ctx context.Context, id int64, hash string, by failures.Act) error
	ChangeEdit(ctx context.Context, id int64, changes []string, by failures.Act) (failures.Plan, error)
	Pause(ctx context.Context, id int64, by failures.Act) error
	Cancel(ctx context.Context, id int64, by failures.Act) error
	SetRate(ctx context.Context, id int64, rate float64, by failures.Act) error
	Undo(ctx context.Context, id int64, by failures.Act) (int64, error)
	AnnounceRelease(ctx context.Context, in failures.Source, release string, by failures.Act) (int64, error)

	// DryRun says what a plan would do. A console ignores brokers, because it has its own connections.
	DryRun(ctx context.Context, r failures.Request, brokers ...failures.DryRunBroker) (failures.DryRun, error)

	// Superseded says how many messages a replay that has not started would leave as superseded. A console ignores brokers.
	Superseded(ctx context.Context, id int64, brokers ...failures.DryRunBroker) (failures.Superseded, error)

	// Details returns what a preview shows in addition to p.
	Details(ctx context.Context, p *failures.Plan, s *Snapshot) (PlanDetails, error)

	// Start records the risks that the person accepts, and starts or schedules the plan.
	Start(ctx context.Context, id int64, o StartOptions, by failures.Act) error

	// FinishDiscard returns once a discard that was started is no longer active.
	FinishDiscard(ctx context.Context, id int64) error
}

// Snapshot is the status of the store, as far as the user may see it.
type Snapshot struct {
	failures.Status
	Troubles []string `json:"troubles"` // why the store may be incomplete, or will lose something

	// Whole is false for a person whose role covers only some queues. The counters in Books are then zero, except for
	// Unread.
	Whole bool `json:"whole"`

	// Newest is the highest message number that a search can find.
	Newest int64 `json:"newest"`

	// PlaceDetails has an entry for each of Places, the failure queues from which the store takes messages. It is empty
	// with a database.
	PlaceDetails []struct {
		BrokerID string `json:"broker_id"`
		// Own is true if the user's role covers the queue after which this one is named: orders for orders.parked.
		Own bool `json:"own"`
	} `json:"place_details,omitempty"`
}

// Message is a stored or a held message. Its Stored is nil if the user may not read headers and bodies.
type Message struct {
	failures.Message
	Entry  triage.Entry // its description for the output
	Hidden []string     // the values that the console has masked
	Page   string       // its path in the console, where those can be revealed
}

// OpenUnedited opens the message with this number. If that is an edited copy which has failed, it opens the original
// instead, because a replay starts from there.
func OpenUnedited(ctx context.Context, ms Messages, number int64) (Message, error) {
	const wholeBody = 0
	m, err := ms.Open(ctx, number, wholeBody)
	if err != nil || m.Original == 0 {
		return m, err
	}
	return ms.Open(ctx, m.Original, wholeBody)
}

// Exported counts the lines that an export has written. Masked is how many of them lack hidden values.
type Exported struct{ Written, Masked int }

// PlanDetails is what a preview shows in addition to the plan itself.
type PlanDetails struct {
	Warnings []string          `json:"warnings"`
	Changes  []string          `json:"changes"` // the lines of a diff for an edit, or the reply to a request
	Titles   map[string]string `json:"titles"`  // of the plan's groups, by id

	// These are set for a plan that has not started. Sample has its first few messages. Compared has, by message
	// number, their values in the fields that the filter compares.
	Sample   []failures.Summary `json:"sample"`
	Compared map[int64]string   `json:"compared"`

	FirstBody failures.FirstBody `json:"first_body"`
}

// StartOptions say how a plan starts, and what the person accepts.
type StartOptions struct {
	AcceptRisks     []string // the codes given with --accept-risk
	AcceptOverflow  bool     // the replay may push live messages out of a full queue
	DespiteFailures bool     // a stopped replay sends the rest, however many fail again
	Schedule
}

// Schedule says whether a replay waits for its consumer's next release, or keeps trying until its messages succeed.
// With the zero value, the replay starts at once, and is not repeated.
type Schedule struct {
	failures.RetryOptions
	KeepTrying bool
}

// Unattended reports whether holdfast serve starts or repeats the replay later, without a person.
func (s Schedule) Unattended() bool { return s.KeepTrying || s.AfterRelease }

// Unstarted reports whether p still waits for its start or its approval.
func Unstarted(p *failures.Plan) bool { return p.Stage == failures.Ready || p.Stage == failures.Asked }
