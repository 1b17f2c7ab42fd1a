package store

// The outbox is a table of messages to publish. A producer adds a row in the same transaction as its own changes
// ([OutboxTx]). A relay, which is a background worker, publishes the rows to the broker.
//
// Several relays can share the work. The rows are partitioned into [Lanes], and each lane is leased to one relay at a
// time ([Outbox.Beat], [Outbox.Take]). A relay polls its lanes ([Outbox.Look]), claims rows ([Outbox.Claim]), publishes
// them, and records the outcomes ([Outbox.Record]).
//
// More terms recur. Rows with the same destination and ordering key are published in order, and a row "holds" its key
// while the later ones must wait for it. A message is "confirmed" when the broker has answered that it accepts it, and
// "routed" if a queue has taken it. A "marked repetition" is a publication with a header which tells consumers that
// they may have had the message before.

import (
	"context"
	"time"
)

// Keep is the default retention of finished data: published rows of an outbox, and an inbox's records of
// messages that cannot come again.
const Keep = 7 * 24 * time.Hour

// Lanes is the number of lanes of an outbox. A lane is a partition of the rows, which one relay at a time leases and
// publishes. A row's lane follows from its ordering key, so all rows with one key are in one lane. More relays than
// lanes would have nothing to do.
const Lanes = 64

// MaxKeys is the most routing keys that one row may have. Each has a bit in [Row].Confirmed.
const MaxKeys = 16

// State is the state of a row in the outbox. The set is closed.
type State string

// The states.
const (
	// Pending: the producer has committed the row, and no relay has claimed it.
	Pending State = "pending"

	// Publishing: a relay has claimed the row and is publishing it. If that relay dies,
	// the relay that takes over its lane settles the row: see [Outbox.Look].
	Publishing State = "publishing"

	// Published: the message is confirmed and routed, under each of its keys.
	Published State = "published"

	// Failed: the row will not be published until a person decides so. Class and Error
	// say why.
	Failed State = "failed"
)

// Class is the kind of a row's last failure. The set is closed. The classes are
// separate because a missing confirm, a refused permission and a lost connection are
// three different incidents.
type Class string

// The classes.
const (
	ClassNone       Class = ""
	ClassUnrouted   Class = "unrouted"   // confirmed, but no queue took it
	ClassMissing    Class = "missing"    // the destination does not exist
	ClassPermission Class = "permission" // the relay may not write to the destination
	ClassRefused    Class = "refused"    // the broker refused this message
	ClassInvalid    Class = "invalid"    // this broker cannot carry the message as it is
	ClassUnknown    Class = "unknown"    // nobody knows whether the broker has the message
	ClassExpired    Class = "expired"    // it expired before it could be published
)

// AffectsOnlySome reports whether this class of failure may affect only some of a destination's rows. One routing key may have
// no queue, or be forbidden, or lead to a queue that is full, while the rows with other keys are accepted.
func (c Class) AffectsOnlySome() bool {
	return c == ClassUnrouted || c == ClassRefused || c == ClassPermission
}

// Doubt is the suffix of the error text for a row that failed with [ClassUnknown].
const Doubt = ": it may or may not have been delivered. A person must decide whether it may be published again"

// Entry is a message that a producer adds to an outbox.
type Entry struct {
	// ID is a UUID in its canonical form. It becomes the message id at the broker.
	ID string

	// Lane is 0 to [Lanes]-1.
	Lane int

	// Destination is the exchange, topic or stream. It may be empty if the broker needs
	// none.
	Destination string

	// Keys are the routing keys under which to publish: at least one and at most
	// [MaxKeys]. People see the first one.
	Keys []string

	// OrderingKey keeps rows for the same destination in order. It is empty for rows
	// that need no order.
	OrderingKey string

	// Type is the event's type, with its version where it has one.
	Type string

	// ContentType says how to read Payload.
	ContentType string

	// Headers are text, because every broker supports that.
	Headers map[string]string

	// CorrelationID and ReplyTo are the message's properties with these names.
	CorrelationID string
	ReplyTo       string

	// Payload is kept byte for byte.
	Payload []byte

	// NotBefore is the earliest time to publish the message; zero for at once. After
	// Expires it is no longer published; zero means that it never expires.
	NotBefore time.Time
	Expires   time.Time

	// Leave means "leave the row to a person if nobody knows whether the broker has the message": the row then fails.
	// Without Leave, it is published again, at the risk of a duplicate.
	Leave bool
}

// Row is an entry in the outbox, with its state.
type Row struct {
	Entry

	// Seq orders the rows of a lane. If a row was added after another one was
	// committed, it has a higher Seq.
	Seq int64

	State State

	// CreatedAt is when the row was written, PublishingSince when it was last claimed,
	// and PublishedAt when its outcome was recorded. DueAt is when a pending row can be
	// claimed, because its NotBefore has come or it may be tried again. Each is zero if
	// there is no such time.
	CreatedAt       time.Time
	PublishingSince time.Time
	PublishedAt     time.Time
	DueAt           time.Time

	// Relay is the relay that has claimed the row last, and Token is the [Lease].Token that it had then.
	Relay string
	Token int64

	// Confirmed has a bit for each of Keys that was confirmed and routed. The lowest
	// bit is for the first key. A repetition publishes only under the missing keys.
	Confirmed uint32

	// Refusals is how often the broker has refused the row. Unknowns is how often a try has not counted as a success,
	// although a queue may have the message. For example, the broker gave no answer, or it refused a message that goes
	// to several queues, some of which may have taken it, or the relay ended before it recorded the outcome.
	// [Outbox.Republish] adds one too, as does [Outbox.Rearm] for a row with a confirmed key. If Unknowns is not 0, the
	// next publication is a marked repetition.
	Refusals int
	Unknowns int

	// Holds is true if later rows of the ordering key wait for this one.
	Holds bool

	// More is set by [Outbox.Claim] if the row's lane may have more to claim, even though the claim took less than its
	// limit, for example because other rows were locked. It is not stored.
	More bool

	// Class and Error are the last failure, and ErrorAt is when it happened.
	Class   Class
	Error   string
	ErrorAt time.Time
}

// MaybeSent reports whether the broker has the row under one of its keys, or may have it. If it is retried
// ([Outbox.Rearm]), it may then arrive twice.
func (r *Row) MaybeSent() bool { return r.Unknowns > 0 || r.Confirmed != 0 }

// Place returns the destination and lane in which a pending row waits, and whether it was refused before.
func (r *Row) Place() Place { return Place{r.Destination, r.Lane, r.Refusals > 0} }

// OutboxTx is the caller's transaction, for the outbox to write in.
type OutboxTx interface {
	// AddOutbox writes the entries, and does not commit. If an entry can never be stored
	// ([Entry.Validate]), it returns [ErrConfig] before it sends anything, so the caller
	// can go on with the transaction.
	AddOutbox(ctx context.Context, entries []Entry) error
}

// Relay is a running relay, as all relays see it.
type Relay struct {
	// ID is new for each start of the relay. Name is for people.
	ID   string
	Name string

	// Broker is where it publishes. It is zero in a row that release 0.0.9 or an older one has left.
	Broker Broker

	// Beat is the heartbeat counter, which changes with each [Outbox.Beat] of the relay.
	Beat int64

	// Lease is how long the relay keeps its lanes without a heartbeat.
	Lease time.Duration

	// SeenAt is the time of its last heartbeat, by the database's clock. It is for people.
	SeenAt time.Time

	// Closed are the destinations to which it cannot publish now. It is for people.
	Closed []Closed
}

// Closed is a relay's report that it cannot publish to a destination at present, for example because the exchange is
// missing.
type Closed struct {
	Destination string    `json:"destination"`
	State       string    `json:"state"` // the relay's word, such as "missing"
	Since       time.Time `json:"since"` // by the relay's clock
}

// Lease says which relay may publish a lane. Token is a fencing token: it grows each time a relay takes the lane, so
// that an earlier holder can change no more rows.
type Lease struct {
	Lane  int
	Relay string // its id; empty for none
	Token int64
}

// Standing is a snapshot of all relays, the leases of all lanes, and the owners of the destinations.
type Standing struct {
	Relays []Relay
	Leases []Lease

	// Owners has the broker to which each destination belongs. Relays on another take none of its rows.
	Owners map[string]Broker

	// Started is when the server that answered was started, and zero for a store
	// without a server. It changes with a restart or a failover, and a failover may lose the last commits.
	Started time.Time
}

// Place is the outbox's rows of one destination in one lane. Rows that the destination has refused before form a place
// of their own, with Refused set, so that they do not delay new ones.
type Place struct {
	Destination string
	Lane        int
	Refused     bool
}

// Found is the result of a poll of a relay's lanes.
type Found struct {
	// Places may have rows to claim. Each one is reported at least once. The relay then
	// claims there until it finds nothing more.
	Places []Place

	// Orphans are rows whose relay ended before it could record the outcome, so nobody knows whether they were
	// published. They come without their payloads. Those with [Entry.Leave] are Failed now, so that a person decides,
	// and the others are Pending.
	Orphans []Row
}

// Claim says which rows of one destination a relay takes at once.
type Claim struct {
	Destination string
	Leases      []Lease // the lanes from which to take them, with the relay's leases
	Limit       int     // the most rows of each lane

	// Bytes ends the claim: once the payloads of its rows have this many bytes, no further row is taken. 0 means no
	// limit.
	Bytes int

	// Refused chooses between two kinds of rows. If it is set, the claim takes only rows that the broker has refused
	// before, those with the fewest refusals first. Otherwise it takes only rows without a refusal.
	Refused bool

	// Strict is for claimed rows with [Entry.Leave]. If this relay dies before it records their outcomes, they fail.
	// With Strict, the later rows of their ordering keys then wait for them. The claim must store that, because the
	// relay could no longer ask for it.
	Strict bool

	// Started is [Standing.Started] of the last heartbeat. If the database server has another start time, nothing is
	// claimed: a failover may have lost the outcomes of rows that were claimed under these leases, and those rows must
	// be settled first. Zero accepts any server.
	Started time.Time
}

// Outcome is the result that a relay records for a row that it has claimed.
type Outcome struct {
	ID string

	// State is Published, Failed, or Pending if the row can be claimed again.
	State State

	// Confirmed is the new value of [Row].Confirmed.
	Confirmed uint32

	// Refused adds one to the row's refusals, Unknown one to its unknowns.
	Refused bool
	Unknown bool

	// Class and Error say why. Error may contain any bytes. Those that are not text are
	// replaced.
	Class Class
	Error string

	// Wait is how long a pending row, and with it the later rows of its ordering key, must not be claimed. Holds makes
	// the later rows wait for a failed row, until it is retried ([Outbox.Rearm]) and published, or until
	// [Outbox.Release] lets them go on.
	Wait  time.Duration
	Holds bool
}

// Outbox is the outbox's table, for relays and operators. It is safe for concurrent use.
type Outbox interface {
	// Check makes sure that the tables are as the migrations create them, and that this user has the rights of a relay.
	// It returns [ErrSchema] or [ErrRefused] if not. It may also return [ErrFull] for a read-only server, and
	// [ErrConfig] for one whose settings stop a relay.
	Check(ctx context.Context) error

	// Beat is the heartbeat: it records that the relay is alive, by adding one to its Beat, and returns all
	// relays and leases. It adds the relay if it is new.
	//
	// The caller decides which other relays are dead, by its own monotonic clock: those
	// whose Beat has not changed for the length of a lease. So two relays never publish
	// the same lane, even if a clock jumps.
	Beat(ctx context.Context, self Relay) (Standing, error)

	// Standing returns what Beat does, and writes nothing.
	Standing(ctx context.Context) (Standing, error)

	// Assign gives a destination to a broker, unless it has an owner already. It returns the owner.
	Assign(ctx context.Context, destination string, to Broker) (Broker, error)

	// Move gives a destination to a broker, whether or not it has an owner. Relays follow with their next heartbeat.
	Move(ctx context.Context, destination string, to Broker) error

	// CommandFlags returns the flags and their values, unquoted, with which the command holdfast finds these tables. A
	// URL that may have a password is not among them.
	CommandFlags() []string

	// Take makes relay the holder of the leases in seen, which come from [Outbox.Beat]. It skips those that have
	// changed since or are locked, and returns the others with their new tokens. If two relays try to take the same
	// lease, only one gets it.
	Take(ctx context.Context, relay string, seen []Lease) ([]Lease, error)

	// Yield gives up these leases, if the relay still holds them. With gone, it also removes the relay from the list of
	// relays, as at its stop.
	Yield(ctx context.Context, relay string, held []Lease, gone bool) error

	// Forget removes dead relays that hold no lease.
	Forget(ctx context.Context, relays []string) error

	// Look is a relay's poll of the outbox. It returns the places ([Place]) in the held lanes that may have rows to
	// claim. For new leases it returns all of them. After that, a store may return only those with newly committed
	// rows, and all of them from time to time.
	//
	// It also settles the rows that earlier holders of these lanes have left as Publishing: see [Found].Orphans. The
	// Unknowns of each goes up by one.
	Look(ctx context.Context, relay string, held []Lease) (Found, error)

	// Claim changes pending rows of one destination to Publishing, and returns them in
	// the order of Seq. If the relay no longer holds the lease of a lane, Claim takes
	// nothing from that lane and returns no error.
	//
	// A row is not claimed while an earlier row of the same ordering key holds it back
	// ([Outcome]) or is locked. A row whose NotBefore has not come holds nothing back.
	//
	// Claim is one short transaction. It skips rows that another transaction has
	// locked. If it returns both rows and an error, the commit may or may not have happened. Do not publish those rows,
	// but give them back by recording them as Pending.
	Claim(ctx context.Context, c Claim) ([]Row, error)

	// Record writes the outcomes of rows that the relay has claimed, in one short
	// transaction, and returns the ids of the rows that it has written. It skips rows
	// that are not Publishing under a lease that the relay still holds, because another
	// relay decides about them now. It also skips locked rows and returns their ids in
	// busy, so that the caller can try again.
	Record(ctx context.Context, relay string, outcomes []Outcome) (written, busy []string, err error)

	// Status counts the rows.
	Status(ctx context.Context) (Status, error)

	// List returns rows in the order of Seq, without their payloads.
	List(ctx context.Context, f Filter) ([]Row, error)

	// Row returns one row, with its payload.
	Row(ctx context.Context, id string) (Row, error)

	// Rearm retries Failed rows: it changes them to Pending, clears their confirmed keys and their refusals, and
	// returns how many there were. If the broker has a row, or may have it ([Row.MaybeSent]), the row is published as a
	// marked repetition. Rows that wait behind it keep waiting until it is published. A row whose ordering key has
	// gone on without it gets the header [HeaderOvertaken].
	Rearm(ctx context.Context, f Filter) (int, error)

	// Republish changes published rows to Pending, so that they are published once more as marked repetitions, and
	// returns how many there were. It leaves out expired rows, which would only fail. It adds one to each row's
	// Unknowns, and puts that number into the header [HeaderRepublished], which thus differs each time.
	Republish(ctx context.Context, f Filter) (int, error)

	// Release lets the rows that wait behind failed ones go on without them. It returns
	// how many failed rows no longer hold others back. These stay Failed.
	Release(ctx context.Context, f Filter) (int, error)

	// Prune removes up to limit rows that were published longer ago than age, oldest first, in one transaction, and
	// returns how many. Before it commits, it passes them to keep, which may archive them. If keep returns an error,
	// nothing is removed. keep may be nil.
	Prune(ctx context.Context, age time.Duration, limit int, keep func([]Row) error) (int, error)
}

// Filter selects rows. Its zero value selects all.
type Filter struct {
	IDs         []string
	State       State
	Destination string
	Class       Class
	Type        string

	// NoDestination selects rows whose destination is empty, as for RabbitMQ's default exchange. An empty Destination
	// cannot say that, because it selects all.
	NoDestination bool

	// Holding selects rows for which the later rows of their ordering key wait.
	Holding bool

	// Before selects rows that were written longer ago than this, and Since those that
	// were written within this time.
	Before time.Duration
	Since  time.Duration

	// After selects rows with a higher Seq than this. Limit is the most rows to return
	// or change; 0 means 1,000.
	After int64
	Limit int
}

// Status describes the rows of an outbox.
type Status struct {
	// Groups count the rows. The counts are exact, except that at most 100,000 published rows are counted, the latest
	// ones.
	Groups []Group

	// OldestPublished is how long ago the oldest remaining published row was published.
	OldestPublished time.Duration

	// Blockers are open transactions that delay the publication of rows.
	Blockers []Blocker

	// Standing has the relays and leases, as [Outbox.Beat] returns them.
	Standing
}

// Group counts the rows of one state, destination and class of failure.
type Group struct {
	State       State
	Destination string
	Class       Class
	Count       int

	// Holding is how many of them are Failed and hold back later rows of their ordering
	// keys.
	Holding int

	// Oldest is the age of the oldest row. It counts from when the row was written, or
	// from when it could be published if that is later. For a Publishing row it counts
	// from the claim.
	Oldest time.Duration
}

// Blocker is an open transaction that has touched the outbox.
type Blocker struct {
	PID         int // 0 for a prepared transaction, whose name is Application
	User        string
	Application string
	State       string // the database's word, such as "idle in transaction"
	Age         time.Duration
	Query       string // its last statement, cut at 200 characters, without its values
}

// HeaderOvertaken is the header by which a relay knows that a retried row has lost its place among the rows of its
// ordering key. If it fails again, they need not wait for it. The relay does not publish this header.
const HeaderOvertaken = "x-holdfast-outbox-overtaken"

// HeaderRepublished is the header that [Outbox.Republish] sets. Some brokers drop a message whose id they have seen
// recently. Their drivers include this header's value in that id, so that the repetition gets through. They know it as
// broker.HeaderOutboxRepublished.
const HeaderRepublished = "x-holdfast-outbox-republished"
