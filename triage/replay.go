package triage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// Route says where replayed messages go. The set is closed.
type Route string

// The routes.
const (
	// RouteQueue sends a message only to its own queue, with its original key, whatever
	// else is bound to the exchange from which it came.
	RouteQueue Route = "queue"

	// RouteOrigin publishes the message again as its producer did. Every other
	// subscriber of that exchange also gets it a second time.
	RouteOrigin Route = "origin"
)

// ReplayOptions say what to replay, and where to.
type ReplayOptions struct {
	Bounds

	// Route is [RouteQueue] if it is empty.
	Route Route

	// Queue is the destination for [RouteQueue]. A message that is known to belong to
	// another queue is refused, unless Force is set. It may be empty if the [Place] names
	// its sources: then each message goes to its own queue.
	Queue string

	// Force sends messages to Queue, whatever their origin is.
	Force bool

	// BelongsToQueue is asked about each message that does not say where it failed, or names only the topic of Queue.
	// If it returns true, the message goes to Queue. Otherwise, or if it is nil, the message is refused. It is for a
	// dead-letter queue that only Queue uses.
	BelongsToQueue func(*broker.Stored) bool

	// ID is written on every copy. If it is empty, Replay makes a new one.
	ID string

	// RefuseKeys refuses messages with these original routing keys. It is for messages
	// that contain a credential, which must not become valid again. The decision
	// depends on the key and not on the body, because it must also work if the body
	// cannot be read.
	RefuseKeys []Glob

	// AcceptOrigin believes the origin of a message even if a producer may have made it
	// up ([broker.Stored.Hearsay]). Otherwise such a message is not sent to its origin,
	// and RefuseKeys refuses it. If a producer may even have chosen its queue
	// ([Entry].QueueHearsay), it only goes there if Queue or Named has that queue.
	AcceptOrigin bool

	// Named are queues that a person has named as sources. Never fill it, or Queue, from
	// what the messages say.
	Named []string

	// Expiration says what happens to the expiration of a message. Empty means
	// [ExpirationDrop].
	Expiration Expiration

	// Follow finds out what happens to the copies. It may be nil.
	Follow *Following

	// OtherNamespace is called before a message is replayed that has one
	// ([broker.Stored.OtherNamespace]). Such a message is not refused, because its service
	// may have changed its namespace since. It may be nil.
	OtherNamespace func(namespace string)

	// Republished is called before a message that has a [Republisher] is replayed to a queue,
	// if its copy [NeedsRetryPermission]. It may be nil.
	Republished func(library, queue string)

	// RetryPermitted says that the user of a [Republisher] may write to the exchange of the
	// replay. Otherwise a copy avoids that exchange or its retries, or the message is refused.
	RetryPermitted bool

	// LargeHeaders is called before a message that has [LargeHeaders] is replayed. It may be nil.
	LargeHeaders func()

	// Malformed also replays messages that were parked because their body could not be decoded. Use it after
	// you have fixed the decoder. Messages with invalid failure headers are always refused.
	Malformed bool
}

// NewReplayID returns an id for one run of [Replay].
func NewReplayID() string { return strings.ToLower(rand.Text()) }

// Replay copies the selected messages back into work, and removes each one after its copy was confirmed and routed. It
// removes from the copies everything that the failure added. It adds the id of this run, and how often the message was
// replayed. Messages that must not be replayed are refused and stay. So do messages whose copy fails.
//
// It returns the id and the outcome, even with an error of the broker or of ctx.
func Replay(ctx context.Context, s broker.Sifter, p Place, o ReplayOptions) (string, Outcome, error) {
	if err := o.validate(p); err != nil {
		return "", Outcome{}, err
	}
	r := newReplayRun(ctx, s, o, false)
	outcome, err := r.send(s, p, r.planCopy)
	return o.ID, outcome, err
}

// Rehearse is a dry run: it counts what [Replay] would do, and changes nothing. Moved is how many messages
// would be replayed. would is called for each of them, and may be nil.
func Rehearse(ctx context.Context, s broker.Sifter, p Place, o ReplayOptions, would func(*broker.Stored)) (Outcome, error) {
	if err := o.validate(p); err != nil {
		return Outcome{}, err
	}
	r := newReplayRun(ctx, s, o, true)
	count := 0
	b := o.Bounds
	b.Rate = 0
	b.Moved = nil
	outcome, err := newQueueScan(p, b, func(m *broker.Stored) (broker.Action, string, error) {
		if o.Limit > 0 && count >= o.Limit {
			return broker.Action{Verb: broker.VerbStop}, "", nil
		}
		_, why, err := r.planCopy(m)
		if why != "" || err != nil {
			return keepMessage, why, err
		}
		count++
		if would != nil {
			would(m)
		}
		return keepMessage, "", nil
	}).run(ctx, s)
	outcome.Moved = count
	return outcome, err
}

func (o *ReplayOptions) validate(p Place) error {
	if o.ID == "" {
		o.ID = NewReplayID()
	}
	if o.Route == "" {
		o.Route = RouteQueue
	}
	if o.Expiration == "" {
		o.Expiration = ExpirationDrop
	}
	eachToItsOwnQueue := p.Of != "" && !o.Force
	switch {
	case o.Route != RouteQueue && o.Route != RouteOrigin:
		return fmt.Errorf("triage: a replay goes to %q or %q, not to %q", RouteQueue, RouteOrigin, o.Route)
	case o.Route == RouteQueue && o.Queue == "" && !eachToItsOwnQueue:
		return errors.New("triage: a replay to a queue needs its name")
	case !slices.Contains(Expirations(), o.Expiration):
		return fmt.Errorf("triage: an expiration is one of %q, not %q", Expirations(), o.Expiration)
	}
	return nil
}

// replayRun is one replay or its dry run. Both make the same checks.
type replayRun struct {
	ReplayOptions
	ctx          context.Context
	sifter       broker.Sifter
	exchangeErrs map[string]error // why nothing can be published there, or nil
}

func newReplayRun(ctx context.Context, s broker.Sifter, o ReplayOptions, dryRun bool) *replayRun {
	o.Queue = broker.QueueName(ctx, s, o.Queue)
	o.Named = queueNames(ctx, s, o.Named)
	o.Veto = o.Risks.after(ctx, o.Veto, s, queues.Move{Kind: queues.Replay, Paced: o.Rate > 0}, dryRun)
	return &replayRun{ReplayOptions: o, ctx: ctx, sifter: s, exchangeErrs: map[string]error{}}
}

// send scans p, and sends and follows the copies that plan asks for.
func (r *replayRun) send(s broker.Sifter, p Place, plan actionFunc) (Outcome, error) {
	bounds := r.Bounds
	bounds.Failed = func(m *broker.Stored, err error) {
		r.Follow.forget(m)
		if r.Failed != nil {
			r.Failed(m, err)
		}
	}
	r.Follow.beginScan()
	outcome, err := newQueueScan(p, bounds, func(m *broker.Stored) (broker.Action, string, error) {
		a, why, err := plan(m)
		if a.Verb == broker.VerbCopy {
			r.Follow.add(m, r.queueOf(Origin(m)), a)
		}
		return a, why, err
	}).run(r.ctx, s)
	r.Follow.endScan(p.Queue, outcome)
	return outcome, err
}

func (r *replayRun) planCopy(m *broker.Stored) (broker.Action, string, error) {
	if ReplayID(m) == r.ID {
		return keepMessage, "", nil // it has failed again since, and is here a second time
	}
	from := originOf(m)
	if why := r.refusal(m, from); why != "" {
		return keepMessage, why, nil
	}
	if why, err := r.probeOrigin(from.Origin); why != "" || err != nil {
		return keepMessage, why, err
	}
	a, why := r.action(m, from)
	if why != "" {
		return a, why, nil
	}
	r.warn(m, a)
	return r.Veto.apply(m, a)
}

func (o *ReplayOptions) warn(m *broker.Stored, a broker.Action) {
	if o.LargeHeaders != nil && LargeHeaders(m.Message, true) {
		o.LargeHeaders()
	}
	if m.OtherNamespace != "" && o.OtherNamespace != nil {
		o.OtherNamespace(m.OtherNamespace)
	}
	if o.Republished != nil && NeedsRetryPermission(m, a) {
		o.Republished(Republisher(m), a.Target.Queue)
	}
}
