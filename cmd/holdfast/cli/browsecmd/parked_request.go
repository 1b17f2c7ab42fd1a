package browsecmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// parkedRequest is what the user has asked of holdfast parked. It does not change once the names are resolved.
type parkedRequest struct {
	// sources are the named work queues, such as orders. Their failed messages wait in failure queues, such as a
	// dead-letter queue. The names are as typed until [parkedRequest.useResolved].
	sources []string

	// from is the one failure queue to read, or "". At first it is the queue of --from. Resolving a single name may set
	// it too, to that name's dead-letter queue.
	from string

	// namesFailureQueue says that the user has chosen the queue in from: with --from, or by typing its name in place of a
	// source.
	namesFailureQueue bool

	listings []queues.Listing // all failure queues of each name; empty with --from
	hasTopic bool             // one of the names was a topic, and sources has its consumer groups
	isShared bool             // --shared: all consumers park in one queue

	selection   triage.Selection
	limit       int  // how many messages to browse in each queue; 0 is all
	hasOwnLimit bool // the user has given --limit

	isText       bool // the output is neither JSON nor CSV
	listMessages bool // --messages
	groupsOnly   bool // --messages=false
}

func newParkedRequest(ctx context.Context, r *cmdutil.Runtime, f *parkedFlags, typed []string) (_ *parkedRequest, err error) {
	if !f.selector.NamesOnlyQueues(ctx, r, typed) {
		if typed, err = f.selector.SplitOperands(typed); err != nil {
			return nil, err
		}
	}
	selection, err := f.selector.Selection()
	if err != nil {
		return nil, err
	}
	return &parkedRequest{
		sources: typed, from: f.queueFlags.From, namesFailureQueue: f.queueFlags.From != "", isShared: f.queueFlags.Shared,
		selection: selection, limit: f.selector.Limit, hasOwnLimit: f.hasOwnLimit,
		isText: !r.JSON() && !r.CSV(), listMessages: f.listMessages, groupsOnly: f.groupsOnly,
	}, nil
}

// useResolved replaces the typed names by what they mean on the broker.
func (req *parkedRequest) useResolved(named queuesession.Operands) {
	req.sources = named.Sources
	req.from = named.From
	req.listings = named.Listings
	req.hasTopic = named.HasTopic()
	if len(named.Sources) == 0 && named.From != "" { // The typed name may have been a failure queue's.
		req.namesFailureQueue = true
	}
}

func (req *parkedRequest) namesSources() bool { return len(req.sources) > 0 }

// searchesAll reports whether the user has named no queue of any kind.
func (req *parkedRequest) searchesAll() bool { return !req.namesSources() && req.from == "" }

// countsWholeStore reports whether the default limit does not apply to stored messages. It protects a broker, and bounds
// a list of single messages. The counts of a named queue need neither.
func (req *parkedRequest) countsWholeStore() bool {
	listsEach := req.listMessages || (!req.isText && !req.groupsOnly)
	return !req.hasOwnLimit && !req.searchesAll() && !listsEach
}

func (req *parkedRequest) isFiltered() bool { return !req.selection.Empty() }

// hasFilterOtherThanGroup reports whether messages are selected by something other than --group.
func (req *parkedRequest) hasFilterOtherThanGroup() bool {
	others := req.selection
	others.Groups = nil
	return !others.Empty()
}

// showsTable reports whether the text lists single messages, given the number of matches. --messages decides that.
// Without the flag, a search with a short answer lists them, because the user wants those very messages.
func (req *parkedRequest) showsTable(matches int) bool {
	if req.listMessages || req.groupsOnly {
		return req.listMessages
	}
	return req.hasFilterOtherThanGroup() && matches <= render.ShortList
}
