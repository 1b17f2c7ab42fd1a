package queuesession

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Location say which queue holds the failed messages of Q. They also remember what the command
// has learned about those queues.
type Location struct {
	Why string // for the audit log of a failure store

	Shared       bool
	From         string
	AcceptCharge bool
	Management   cmdutil.ManagementFlags
	Store        storesession.Flags
	NoStore      bool

	Broker     *Broker // set by WithQueues
	Catalog    *queues.Catalog
	Named      operands
	discovered []queues.FailureQueue // the queues that were found without a name
	Gaps       []queues.Gap          // that a warning or an error has reported

	askedAPI bool // the management API
	ReadsAll bool // the command shows all failure queues of a source, not only one

	InfersGroup bool // a topic stands for its only group that has dead letters

	duplicates DuplicateQueues       // among the messages that were found without a name
	claims     map[claimedOrigin]int // how many of those messages make each

	ReadOnly bool // the command leaves all messages where they are

	Incomplete bool // messages that may be meant were left out, and a warning says why

	SideEffectAccepted map[string]bool // discovered queues that were browsed despite side effects
	readersChecked     map[string]bool // queues that WarnOfOtherReaders has checked
}

// CheckComplete returns an error if messages were left out.
func (f *Location) CheckComplete() error {
	if f.Incomplete {
		return cmdutil.Incomplete("the result is incomplete: see the warnings")
	}
	return nil
}

// WarnOfOtherReaders warns, once for each queue, if another client seems to have unacknowledged
// messages, which the depth leaves out. The signs are a consumer, or fewer messages than were counted.
func (f *Location) WarnOfOtherReaders(r *cmdutil.Runtime, queue string, signs int) {
	if f.readersChecked[queue] {
		return
	}
	if f.readersChecked == nil {
		f.readersChecked = map[string]bool{}
	}
	f.readersChecked[queue] = true
	if signs > 0 {
		r.Warnf("somebody else has unacknowledged messages of %s, and they are left out. If that is a browse or a replay, run the same command again. "+
			"Holdfast cannot take them from a service", queue)
		f.Gaps = append(f.Gaps, queues.Gap{Queue: queue, Why: "somebody else has unacknowledged messages"})
		f.Incomplete = true
	}
}

// countOtherReaders counts the signs that another client has unacknowledged messages. A classic queue
// does not show a replay that has taken all it wants, and then only the management API knows.
func (f *Location) countOtherReaders(ctx context.Context, r *cmdutil.Runtime, queue string, depth broker.Depth) int {
	if depth.Consumers > 0 || depth.Messages > 0 {
		return depth.Consumers
	}
	return UnackedByOthers(ListedQueue{}, f.APIInfo(ctx, r, queue), depth).Messages
}

// prepareBrowse is DepthWithConsent, with a warning if another client is reading the queue.
func (f *Location) prepareBrowse(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, p triage.Place) (broker.Depth, error) {
	depth, err := f.DepthWithConsent(ctx, r, s, p)
	if err != nil {
		return depth, err
	}
	f.WarnOfOtherReaders(r, p.Queue, f.countOtherReaders(ctx, r, p.Queue, depth))
	return depth, f.refuseLiveWork(ctx, s, p, depth)
}

// PrepareBrowseByID is prepareBrowse for a command that selects by id. It refuses a position such as
// #1 while another client has unacknowledged messages: those are not counted, so it would select a
// message further back.
func (f *Location) PrepareBrowseByID(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, p triage.Place, ids ...string) (broker.Depth, error) {
	depth, err := f.prepareBrowse(ctx, r, s, p)
	if err == nil && depth.Messages > 0 && depth.Consumers > 0 && slices.ContainsFunc(ids, IsPosition) {
		err = cmdutil.Incomplete("nothing was done in " + p.Queue + ": while somebody else has unacknowledged messages, a position may be another message's. " +
			"Name the message by its id, or wait and look again with peek")
	}
	return depth, err
}

// IsPosition reports whether id is a position in a queue, such as #1.
func IsPosition(id string) bool {
	number, marked := strings.CutPrefix(id, "#")
	_, err := strconv.Atoi(number)
	return marked && err == nil
}

// APIInfo returns the management API's facts about a queue, if the API is configured or was asked
// before.
func (f *Location) APIInfo(ctx context.Context, r *cmdutil.Runtime, queue string) (q queues.FailureQueue) {
	if f.Catalog != nil && f.Catalog.Topology != nil && (f.askedAPI || f.hasAPI(r)) {
		q, _ = f.Catalog.Listed(ctx, queue) // without it, the broker's own counts must do
	}
	return q
}

func (f *Location) hasAPI(r *cmdutil.Runtime) bool {
	return r.FlagOrEnv(f.Management.URL, cmdutil.ManagementVariables) != ""
}

func (f *Location) newCatalog(r *cmdutil.Runtime, b app.Broker) *queues.Catalog {
	at := r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables)
	c := app.NewCatalog(b, at, func(ctx context.Context) ([]queues.FailureQueue, error) {
		address, vhost, err := f.Management.Address(r, at)
		if err != nil {
			return nil, err
		}
		timeout := app.DefaultTimeout
		if !f.hasAPI(r) && f.discovered == nil { // a named queue works without it
			timeout = cmdutil.GuessedAPITimeout
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		f.askedAPI = true
		return r.ListRabbitMQ(ctx, address, vhost, r.Namespace)
	})
	if r.ListRabbitMQ == nil {
		c.Topology = nil
	}
	c.Stored = f.Broker.isStored
	c.StoredSources = f.Broker.storedSources
	return c
}

// Add registers the flags.
func (f *Location) Add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.Shared, "shared", false, "look for Q's messages in the parked queue that all consumers share, <namespace>.parked")
	flags.StringVar(&f.From, "from", "", "look for Q's messages in this `QUEUE`: a plain dead-letter queue, a hold, …")
	f.AddAcceptCharge(cmd)
	f.Store.Add(cmd)
	flags.BoolVar(&f.NoStore, "no-store", false, "work on the messages in the queue itself, even if a failure store has taken others")
	cmd.MarkFlagsMutuallyExclusive("shared", "from")
}

// AddAcceptCharge registers only --allow-side-effects.
func (f *Location) AddAcceptCharge(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.AcceptCharge, "allow-side-effects", false, "browse messages even if that has side effects, such as counting as a delivery; Holdfast prints them first")
}

// AddWithDiscovery is for a command that finds queues by itself.
func (f *Location) AddWithDiscovery(cmd *cobra.Command) {
	f.Add(cmd)
	f.Management.AddURL(cmd)
}

// QueueFor is the queue where the messages of q wait.
func (f *Location) QueueFor(b broker.Places, q string) triage.Place {
	if p, found := f.Named.places[q]; found {
		return p
	}
	if f.From != "" {
		return triage.Place{Queue: f.From, Of: q, ByTopic: f.byTopic()}
	}
	name, shared := b.ParkedPlace(q)
	if shared {
		return triage.Place{Queue: name, Of: q, Strict: true}
	}
	return triage.Place{Queue: name}
}

// DepthWithConsent counts the messages in p, and warns if browsing them has side effects. For a queue
// that is not Holdfast's own it needs consent, because messages may reach a delivery limit.
func (f *Location) DepthWithConsent(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, p triage.Place) (broker.Depth, error) {
	depth, err := s.Depth(ctx, p.Queue)
	if isInStoreError(err) {
		return depth, err
	}
	if errors.Is(err, broker.ErrMissing) && f.hasSearchedForDeadLetters(r) {
		err = fmt.Errorf("%w, and no dead-letter queue was found", broker.ErrMissing) // the driver would say to declare it
	}
	if err != nil {
		return depth, fmt.Errorf("%s: %w%s", p.Queue, err, f.missingHint(ctx, r, p.Queue, err))
	}
	if depth.Charge == "" || depth.Empty() || f.SideEffectAccepted[p.Queue] || f.isFreeToBrowse(ctx, r, p.Queue) {
		return depth, nil
	}
	r.Warnf("browsing %s has a side effect: %s", p.Queue, depth.Charge)
	switch {
	case f.From == "" && f.Named.chosen[p.Queue].Name == "":
		// Holdfast's own queues have no delivery limit, unless a policy gives
		// them one.
		return depth, nil
	case f.AcceptCharge:
		return depth, nil
	case !r.StdinTerminal || r.Yes:
		// --yes is not enough: it agrees to the command, not to this side effect.
		return depth, cmdutil.Usagef("nothing was looked at: give --allow-side-effects to accept that")
	}
	err = r.Confirm(ctx, "Look at %d messages anyway?", depth.Messages)
	f.AcceptCharge = err == nil // to ask once is enough
	return depth, err
}

func (f *Location) hasSearchedForDeadLetters(r *cmdutil.Runtime) bool {
	return len(f.Named.Listings) > 0 && (f.Catalog.Topology != nil || OnKafka(r))
}

// isFreeToBrowse reports whether browsing does no harm. The driver may not know the queue's type or its purpose.
func (f *Location) isFreeToBrowse(ctx context.Context, r *cmdutil.Runtime, queue string) bool {
	if f.Catalog != nil && f.Catalog.ReportsLimits {
		q, known := f.Named.chosen[queue]
		if !known && (!f.AcceptCharge || queuename.Unmistakable(queue)) { // otherwise a search of the account would only spare a warning
			q = f.Catalog.Describe(ctx, queue)
		}
		return f.Catalog.FreeToBrowse(ctx, q)
	}
	q := f.APIInfo(ctx, r, queue)
	return q.FreeToBrowse || q.Evidence == queues.EvidenceOurs && len(f.Named.Listings) == 0 // ours have no delivery limit
}

// NoPermission is the reason for skipping a queue that the user may not read.
const NoPermission = "your user has no permission for it"

// BrowseForbidden reports whether browsing a discovered queue failed for lack of permission. RabbitMQ
// 3 tells every user the depth, and refuses only to deliver.
func BrowseForbidden(w queues.FailureQueue, err error) bool {
	return w.Role != "" && cmdutil.IsAny(err, broker.ErrPermission)
}

// DepthOfDiscovered counts the messages of a discovered queue, or of the one in --from. why is set if
// the queue cannot be browsed, or needs consent. With --allow-side-effects it warns and continues.
func (f *Location) DepthOfDiscovered(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, w queues.FailureQueue) (depth broker.Depth, why string, err error) {
	if w.Role == "" {
		depth, err = f.DepthWithConsent(ctx, r, s, triage.Place{Queue: w.Name})
		return depth, "", err
	}
	depth, err = s.Depth(ctx, w.Name)
	price := ""
	switch foreign := w.Role == queues.RoleDead && !depth.Empty(); {
	case cmdutil.IsAny(err, broker.ErrMissing): // gone since
		return broker.Depth{}, "", nil
	case cmdutil.IsAny(err, broker.ErrPermission) && (w.Messages > 0 || !w.Counted):
		depth.Messages = w.Messages
		err = nil
		why = NoPermission
	case cmdutil.IsAny(err, broker.ErrPermission):
		f.Gaps = append(f.Gaps, queues.Gap{Queue: w.Name, Why: NoPermission + ". Some seconds ago it was empty"})
		err = nil
	case err != nil:
	case foreign && depth.Consumers > 0:
		price = "somebody consumes it, and browsing takes its messages away for a moment"
	case foreign && depth.Charge != "" && !f.Catalog.FreeToBrowse(ctx, w):
		price = f.sideEffectOf(depth)
	}
	if price != "" {
		why = f.acceptSideEffect(r, w.Name, price)
	}
	return depth, why, err
}

func (f *Location) sideEffectOf(depth broker.Depth) string {
	if f.askedAPI {
		return "each look may count towards its delivery limit, and RabbitMQ deletes a message that has reached it"
	}
	return depth.Charge
}

// acceptSideEffect warns of a side effect if --allow-side-effects was given. Otherwise it returns the
// reason for skipping the queue.
func (f *Location) acceptSideEffect(r *cmdutil.Runtime, queue, price string) (why string) {
	if !f.AcceptCharge {
		return price + "; --allow-side-effects browses anyway"
	}
	r.Warnf("browsing %s has a side effect: %s", queue, price)
	f.SideEffectAccepted[queue] = true
	return ""
}

// OnKafka reports whether the command's broker is Kafka.
func OnKafka(r *cmdutil.Runtime) bool {
	return strings.HasPrefix(r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables), "kafka:")
}

// DiscoverQueues returns the queues of a command that names no source: that of --from or --shared, or
// all that the broker and the failure store know.
func (f *Location) DiscoverQueues(ctx context.Context, r *cmdutil.Runtime) ([]queues.FailureQueue, error) {
	if f.From != "" {
		return []queues.FailureQueue{{Name: f.From}}, nil
	}
	if name, shared := f.Broker.ParkedPlace(""); f.Shared && shared {
		return []queues.FailureQueue{{Name: name}}, nil
	}
	if f.discovered != nil {
		return f.discovered, nil
	}
	f.discovered = []queues.FailureQueue{}
	all, err := f.Catalog.All(ctx)
	f.discovered = append(f.discovered, f.Broker.addStoreQueues(all.Queues)...)
	f.Gaps = all.Gaps
	switch {
	case err == nil:
	case len(f.discovered) > 0:
		f.Gaps = []queues.Gap{{Why: "this covers only the queues of the failure store: " + render.FirstLine(err.Error())}}
	case errors.Is(err, queues.ErrNoList):
		return nil, cmdutil.Usagef("%v: %s", err, nameQueuesHint)
	default:
		return nil, fmt.Errorf("%w\nor %s", err, nameQueuesHint)
	}
	for _, gap := range f.Gaps {
		r.Warnf("%s", gap)
		f.Incomplete = true
	}
	return f.discovered, nil
}

const nameQueuesHint = "name the queues, as in: holdfast parked orders billing"
