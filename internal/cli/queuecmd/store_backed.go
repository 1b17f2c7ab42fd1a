package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storecmd"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// storeBackedBroker shows the messages that a failure store has drained as if they were still in their
// queues. They can be read but not moved. Only this type decides whether a store has a queue's
// messages, so that no command reports a drained queue as empty.
type storeBackedBroker struct {
	app.Broker
	r     *cmdutil.Runtime
	flags *locationFlags

	store        *storecmd.Session
	storeErr     error                      // why store is nil
	storedQueues map[string]*failures.Place // by queue; nil if its messages are on the broker
	announced    map[string]bool            // queues that announceStored has reported
	oldSpellings map[string]string          // of stored origins, with the driver's name for each
	unproven     bool                       // only a name connects a stored queue with this broker
	masked       bool                       // a console has left hidden values out of a scanned message
	retriedOpen  bool                       // without optionalStoreTimeout
}

// optionalStoreTimeout is how long a command waits for a database server that it may not need.
const optionalStoreTimeout = 2 * time.Second

const noStoreHint = "\nfor the messages that have arrived in the queue since, give --no-store"

// WithBroker opens the broker, and the failure store if there is one. do gets the broker itself.
// To read messages wherever they are, it uses f.broker.
func (f *locationFlags) withBroker(ctx context.Context, r *cmdutil.Runtime, do func(app.Broker) error) error {
	defer cmdutil.CatchSIGPIPE()()
	v := &storeBackedBroker{r: r, flags: f, storedQueues: map[string]*failures.Place{}, announced: map[string]bool{}, oldSpellings: map[string]string{}}
	f.broker = v
	if !f.noStore {
		soon, cancel := context.WithTimeout(ctx, optionalStoreTimeout)
		if at, _ := f.store.Resolve(r); storecmd.IsSQLite(at.URL) {
			soon = ctx
		}
		v.store, v.storeErr = f.store.Open(soon, r)
		cancel()
	}
	err := r.WithBroker(ctx, f.shared, func(b app.Broker) error {
		v.Broker = b
		f.catalog = f.newCatalog(r, b)
		f.sideEffectAccepted = map[string]bool{}
		if url, vhost, err := f.management.Address(r, r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables)); err == nil { // whoever needs the API reports it
			app.FollowExpiries(b, url, vhost)
		}
		return do(b)
	})
	if v.store == nil {
		return err
	}
	v.store.Close()
	if v.Broker == nil {
		err = fmt.Errorf("%w\nthe failure store can be read without a broker: %s", err, v.store.Command("groups", ""))
	}
	return err
}

func (v *storeBackedBroker) isMarkedDrained(ctx context.Context, queue string) bool {
	drainer, can := v.Broker.(broker.Drainer)
	if !can {
		return false
	}
	marked, err := drainer.Drained(ctx, queue)
	switch {
	case err == nil, cmdutil.IsAny(err, broker.ErrMissing, broker.ErrUnsupported, broker.ErrConfig, broker.ErrUnreachable, broker.ErrCredentials, context.Canceled):
	case cmdutil.IsAny(err, broker.ErrPermission) && v.flags.discovered != nil: // the queue of another team, which nobody has named
	default:
		v.r.Warnf("cannot tell whether a failure store has taken messages of %s: %v", queue, err)
	}
	return marked
}

// locate returns the store's record of a queue, or nil if the broker has its messages. It fails if
// they are in a store that cannot be read.
func (v *storeBackedBroker) locate(ctx context.Context, queue string) (*failures.Place, error) {
	if p, known := v.storedQueues[queue]; known {
		return p, nil
	}
	marked, taken := v.isMarkedDrained(ctx, queue), "a failure store has taken the messages of "+queue
	if marked && v.flags.noStore {
		v.r.Warnf("%s, and --no-store leaves them out", taken)
		marked = false
	}
	if marked && v.store == nil && !v.retriedOpen { // now it is worth a longer wait
		v.retriedOpen = true
		v.store, v.storeErr = v.flags.store.Open(ctx, v.r)
	}
	switch found := v.placesNamed(ctx, queue, marked); {
	case len(found) == 1 && storecmd.CoverageOf(v.store, found[0]) != storecmd.CoversNothing:
		v.storedQueues[queue] = &found[0]
		v.warnIfUnmarked(found[0], marked)
		v.flags.noteCoverage(v.r, found[0])
	case len(found) > 1:
		return nil, cmdutil.Usagef("%s, on %d brokers. Name one of them: %s", taken, len(found), v.store.Command("messages", storecmd.QueueFilter(&found[0])))
	case len(found) == 0 && !marked:
		v.storedQueues[queue] = nil
	default:
		return nil, v.notInStoreError(taken)
	}
	return v.storedQueues[queue], nil
}

// placesNamed returns the store's queues that may be this one.
func (v *storeBackedBroker) placesNamed(ctx context.Context, queue string, marked bool) []failures.Place {
	found := slices.DeleteFunc(v.storeQueues(marked), func(p failures.Place) bool {
		return broker.QueueName(ctx, v.Broker, p.Queue) != queue && p.Queue != queue
	})
	if marked {
		return found
	}
	return slices.DeleteFunc(found, v.isElsewhere)
}

// notInStoreError says why the messages that a store has taken cannot be found.
func (v *storeBackedBroker) notInStoreError(taken string) error {
	switch {
	case v.store != nil && !v.store.Snapshot.Whole: // a count of zero would leave out other teams' messages
		return cmdutil.Incomplete(taken + ", and your role may not show all of them. To see yours: " + v.store.Command("groups", "") + noStoreHint)
	case v.store != nil && v.store.Remote() && len(v.store.Snapshot.PlaceDetails) < len(v.store.Snapshot.Places):
		return cmdutil.Incomplete(taken + ", and its console runs an older Holdfast. Give a filter instead: " + v.store.Command("groups", "") + noStoreHint)
	case v.store != nil:
		return cmdutil.Incomplete(taken + ", but this store does not know that queue: " + storecmd.ConfigureStoreHint + noStoreHint)
	case errors.Is(v.storeErr, storecmd.ErrNotConfigured):
		return cmdutil.Incomplete(taken + ": " + storecmd.ConfigureStoreHint + noStoreHint)
	}
	return fmt.Errorf("%s, and cannot be read: check HOLDFAST_STORE (or --store): %w", taken, v.storeErr)
}

// isElsewhere is for a queue without a store's mark. It reports whether p is another broker's queue of that name.
func (v *storeBackedBroker) isElsewhere(p failures.Place) bool {
	if v.r.BrokerURL == "" && v.store.MatchBroker(p) != queues.OtherHost {
		return false
	}
	if n := v.store.Snapshot.WaitingIn(p); n > 0 {
		v.r.Warnf("this leaves out %s from %s on %q, which seems to be another broker: %s",
			textfmt.Amount(n, "stored message"), p.Queue, p.Broker, v.store.Command("messages", storecmd.QueueFilter(&p)))
	}
	return true
}

// warnIfUnmarked warns if only the name of a queue connects it with the store. Staging has the same names as production.
func (v *storeBackedBroker) warnIfUnmarked(p failures.Place, marked bool) {
	v.unproven = v.unproven || !marked && v.store.Snapshot.WaitingIn(p) > 0
	if marked {
		v.store.MarkedBroker = p.Broker
	}
	if !marked && v.store.Snapshot.WaitingIn(p) > 0 {
		v.r.Warnf("this broker does not show that a store drains %s. The stored messages are from %q, which may be another broker or virtual host; "+
			"--no-store works on this one", p.Queue, p.Broker)
	}
}

// storeQueues returns the queues that the store drains. all includes those that it has given back, or
// that serve refuses.
func (v *storeBackedBroker) storeQueues(all bool) []failures.Place {
	if v.store == nil {
		return nil
	}
	return slices.DeleteFunc(v.store.PlacesOfBroker(), func(p failures.Place) bool {
		return !all && (!p.Drained || p.Refused) && v.store.Snapshot.WaitingIn(p) == 0 && (v.store.Snapshot.Served || v.store.Snapshot.Books.Unread == 0)
	})
}

func (v *storeBackedBroker) isStored(queue string) bool {
	return slices.ContainsFunc(v.storeQueues(false), func(p failures.Place) bool { return p.Queue == queue })
}

// countAnywhere counts the messages of a queue on the broker and in the store, and announces nothing.
func (v *storeBackedBroker) countAnywhere(ctx context.Context, queue string) int {
	depth, _ := v.Broker.Depth(ctx, queue) // it is only for a warning
	for _, p := range v.storeQueues(false) {
		if p.Queue == queue {
			depth.Messages += int(v.store.Snapshot.WaitingIn(p))
		}
	}
	return depth.Messages
}

// addStoreQueues adds the queues of the store to the queues that a broker lists. There, a dead-letter
// queue that is drained looks like any queue with a consumer.
func (v *storeBackedBroker) addStoreQueues(all []queues.FailureQueue) []queues.FailureQueue {
	for _, p := range v.storeQueues(false) {
		if !slices.ContainsFunc(all, func(w queues.FailureQueue) bool { return w.Name == p.Queue }) {
			all = append(all, queues.FailureQueue{Name: p.Queue, Role: queues.RoleParked, Evidence: queues.EvidenceOurs})
		}
	}
	return all
}

// warnIfGroupInStore is for a command whose --group has found nothing. The flag goes by the error's text,
// so it does not know the groups that were split or joined in the store.
func (v *storeBackedBroker) warnIfGroupInStore(ctx context.Context, groups []string) (found bool) {
	if v.store == nil {
		return false
	}
	for _, id := range groups {
		f := failures.Filter("").And("group", id)
		if n, err := v.store.Messages.Count(ctx, f); err == nil && n.N > 0 {
			v.r.Warnf("the failure store has %s in group %s: %s", textfmt.Amount(n.N, "waiting message"), id, v.store.Command("messages", f))
			found = true
		}
	}
	return found
}

// Depth counts the messages of a queue wherever they wait.
func (v *storeBackedBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, failed := v.Broker.Depth(ctx, queue)
	if cmdutil.IsAny(failed, broker.ErrUnreachable, broker.ErrCredentials) && v.store == nil {
		return depth, failed
	}
	p, err := v.locate(ctx, queue)
	if err != nil {
		return depth, &takenError{err}
	}
	if p == nil {
		return depth, failed
	}
	waiting := v.store.Snapshot.WaitingIn(*p)
	if !v.announced[queue] {
		if len(v.announced) == 0 {
			v.store.WarnIfIncomplete()
		}
		v.announced[queue] = true
		v.announceStored(p, waiting, depth.Messages)
	}
	return broker.Depth{Messages: int(waiting)}, v.checkIngestPending(p, waiting, depth.Messages)
}

func (v *storeBackedBroker) announceStored(p *failures.Place, waiting int64, left int) {
	if waiting > 0 || v.flags.discovered == nil {
		v.r.Notef("%s: its messages are in the failure store", p.Queue)
	}
	if left > 0 {
		v.r.Warnf("%s: this leaves out %s that the store has not taken yet; --no-store works on those", p.Queue, textfmt.Count(left, "message"))
		v.flags.gaps = append(v.flags.gaps, queues.Gap{Queue: p.Queue, Why: textfmt.Count(left, "message") + " that the store has not taken yet"})
		v.flags.incomplete = true
	}
}

// checkIngestPending returns an error if a count of zero would hide messages that the store has not
// read.
func (v *storeBackedBroker) checkIngestPending(p *failures.Place, waiting int64, left int) error {
	if waiting == 0 && left > 0 && p.Refused {
		return &takenError{cmdutil.Incomplete("serve refuses " + p.Queue + ", which seems to have live work: --no-store works on its messages")}
	}
	books := v.store.Snapshot.Books // they do not say where unread messages came from
	if waiting == 0 && (left > 0 || books.Unread > 0 && (v.flags.discovered == nil || books.States[failures.Waiting] == 0)) {
		return &takenError{cmdutil.Incomplete("messages of " + p.Queue + " may be on their way into the failure store: run the same command again")}
	}
	return nil
}

// takenError says where the messages of a queue are. It names the queue itself.
type takenError struct{ error }

func (e *takenError) Unwrap() error { return e.error }

func isInStoreError(err error) bool {
	_, taken := errors.AsType[*takenError](err)
	return taken
}

// database is for the export of a scan. A console exports only by a filter.
func (v *storeBackedBroker) database(p *failures.Place) (*failures.Store, error) {
	store, err := v.store.Database("the failure store has the messages of "+p.Queue+", and naming their queue",
		"Give a filter or a number instead, as in: "+v.store.Command("messages", storecmd.QueueFilter(p)))
	if err != nil {
		return nil, &takenError{err}
	}
	return store, nil
}

var errStopScan = errors.New("enough messages")

// Sift scans the messages of a queue, on the broker or in the store. The position of a stored message
// is its number.
func (v *storeBackedBroker) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (sum broker.Sifted, err error) {
	p, err := v.locate(ctx, queue)
	if err != nil {
		return sum, err
	}
	if p == nil {
		return v.Broker.Sift(ctx, queue, o, pick)
	}
	err = v.store.Payloads.Scan(ctx, p, func(number int64, m *broker.Stored) error {
		if m.Queue != p.Queue && m.Queue != "" { // the name has a wildcard
			return nil
		}
		if was := m.Message.Origin.Queue; broker.QueueName(ctx, v.Broker, was) != was {
			m.Message.Origin.Queue = broker.QueueName(ctx, v.Broker, was)
			v.oldSpellings[was] = m.Message.Origin.Queue
		}
		m.Position = int(number) - 1
		v.noteMasked(m)
		sum.Seen = sum.Seen + 1
		sum.Kept = sum.Kept + 1
		switch a, err := pick(ctx, m); {
		case err != nil:
			return err
		case a.Verb != broker.VerbKeep && a.Verb != broker.VerbStop:
			return cmdutil.Usagef("only a plan can move messages of the failure store: see holdfast plan")
		case a.Verb == broker.VerbStop || sum.Seen == o.Limit:
			return errStopScan
		}
		return nil
	})
	return sum, v.scanError(p, err)
}

// logExport tells the audit log which stored messages are about to leave.
func (v *storeBackedBroker) logExport(ctx context.Context, steps []moveStep) error {
	for _, s := range steps {
		if p := v.storedQueues[s.Queue]; p != nil && s.expected > 0 {
			store, err := v.database(p)
			if err != nil {
				return err
			}
			if err := store.Messages.LogExport(ctx, storecmd.QueueFilter(p), int64(s.expected), v.r.AuditAction(v.flags.why)); err != nil {
				return err
			}
		}
	}
	return nil
}
