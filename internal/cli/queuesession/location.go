package queuesession

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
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
	Holds      *contents.Holds
	Named      operands
	discovered []queues.FailureQueue // the queues that were found without a name
	Gaps       []queues.Gap          // that a warning or an error has reported

	askedAPI bool // the management API
	ReadsAll bool // the command shows all failure queues of a source, not only one

	// TakesEveryPlace is for a replay. It takes all failure queues of a source that are no archives, and a topic stands
	// for its only group that has dead letters.
	TakesEveryPlace bool

	duplicates DuplicateQueues       // among the messages that were found without a name
	claims     map[claimedOrigin]int // how many of those messages make each

	NamesPlaces bool // its output says where a message is, so BrowseEach need not

	OnlySummarizes bool // the command works on none of the failure queues

	ReadOnly bool // the command leaves all messages where they are
	TakesAll bool // it selects all, and gives none back

	NamesHeld bool // it takes or names the held messages itself

	Incomplete bool // messages that may be meant were left out, and a warning says why

	SideEffectAccepted map[string]bool // discovered queues that were browsed despite side effects

	reads         map[string]*queueRead
	statisticsDue time.Time // from then on, the broker's statistics are newer than this command
}

// CheckComplete returns an error if messages were left out.
func (f *Location) CheckComplete() error {
	if f.Incomplete {
		return cmdutil.Incomplete("the result is incomplete: see the warnings")
	}
	return nil
}

// prepareBrowse is DepthWithConsent, with a warning if another client is reading the queue.
func (f *Location) prepareBrowse(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, p triage.Place) (broker.Depth, error) {
	depth, err := f.DepthWithConsent(ctx, r, s, p)
	if err != nil {
		return depth, err
	}
	f.WarnOfOtherReaders(r, p.Queue, depth.Consumers)
	return depth, f.refuseLiveWork(ctx, s, p, depth)
}

// PrepareBrowseByID is prepareBrowse for a command that selects by id. It refuses a position such as
// #1 while another client has unacknowledged messages: those are not counted, so it would select a
// message further back.
func (f *Location) PrepareBrowseByID(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, p triage.Place, ids ...string) (broker.Depth, error) {
	depth, err := f.prepareBrowse(ctx, r, s, p)
	if err == nil && depth.Messages > 0 && depth.Consumers+f.Hidden(p.Queue) > 0 && slices.ContainsFunc(ids, IsPosition) {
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

func (f *Location) hasSearchedForDeadLetters(r *cmdutil.Runtime) bool {
	return len(f.Named.Listings) > 0 && (f.Catalog.Topology != nil || OnKafka(r))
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
	case cmdutil.IsAboutEmbeddedBroker(err):
		return nil, err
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
