package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storecmd"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

// locationFlags say in which queue the messages of Q wait.
type locationFlags struct {
	shared       bool
	from         string
	acceptCharge bool
	management   cmdutil.ManagementFlags
	store        storecmd.Flags
	noStore      bool

	broker     *storeBackedBroker // set by WithBroker
	discovered []app.Waiting      // the queues that were found without a name

	askedAPI     bool                   // the management API
	apiQueues    map[string]app.Waiting // what it says
	freeToBrowse map[string]bool        // queues at which a look costs nothing

	duplicates duplicateQueues // among the messages that were found without a name

	readOnly bool // the verb leaves all messages where they are

	incomplete bool // messages that may be meant were left out, and a warning says why

	sideEffectAccepted map[string]bool // queues that nobody named, and that were looked at in spite of the price
	readersChecked     map[string]bool // queues of which alone has told whether somebody else was there first
}

// checkComplete is an error where something was left out.
func (f *locationFlags) checkComplete() error {
	if f.incomplete {
		return cmdutil.Incomplete("the result is incomplete: see the warnings")
	}
	return nil
}

// warnOfOtherReaders warns when there are signs that somebody else has taken messages of a queue before we look, as a look
// or a replay does: he consumes it, or fewer came than were counted. The broker counts what he has for nobody else.
func (f *locationFlags) warnOfOtherReaders(r *cmdutil.Runtime, queue string, signs int) {
	if f.readersChecked[queue] {
		return
	}
	if f.readersChecked == nil {
		f.readersChecked = map[string]bool{}
	}
	f.readersChecked[queue] = true
	if signs > 0 {
		r.Warnf("somebody else has messages of %s in hand, as a look or a replay does, and they are left out: run the same command again", queue)
		f.incomplete = true
	}
}

// countOtherReaders counts the signs that somebody else has messages of a queue in hand. A classic queue does not show
// a replay that has taken all it wants, and then only the management API knows.
func (f *locationFlags) countOtherReaders(ctx context.Context, r *cmdutil.Runtime, queue string, depth broker.Depth) int {
	if depth.Consumers > 0 || depth.Messages > 0 {
		return depth.Consumers
	}
	return unackedByOthers(listedQueue{}, f.apiInfo(ctx, r, queue), depth).messages
}

// prepareBrowse is arrive, with a warning if somebody else was there first.
func (f *locationFlags) prepareBrowse(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, p triage.Place) (broker.Depth, error) {
	depth, err := f.depthWithConsent(ctx, r, s, p)
	if err == nil {
		f.warnOfOtherReaders(r, p.Queue, f.countOtherReaders(ctx, r, p.Queue, depth))
	}
	return depth, err
}

// prepareBrowseByID is reach for a verb that acts on the messages with these ids. It refuses a place while somebody
// else has messages in hand: those are not counted, so the verb would take a message further back.
func (f *locationFlags) prepareBrowseByID(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, p triage.Place, ids ...string) (broker.Depth, error) {
	depth, err := f.prepareBrowse(ctx, r, s, p)
	if err == nil && depth.Messages > 0 && depth.Consumers > 0 && slices.ContainsFunc(ids, isPosition) {
		err = cmdutil.Incomplete("nothing was done in " + p.Queue + ": while somebody else has messages in hand, a place may be another message's. " +
			"Name the message by its id, or wait and look again with peek")
	}
	return depth, err
}

// isPosition reports whether id is a place in a queue, such as #1.
func isPosition(id string) bool {
	number, marked := strings.CutPrefix(id, "#")
	_, err := strconv.Atoi(number)
	return marked && err == nil
}

// apiInfo is what the management API says of a queue, if one is named or was asked before.
func (f *locationFlags) apiInfo(ctx context.Context, r *cmdutil.Runtime, queue string) app.Waiting {
	if !f.askedAPI && r.FlagOrEnv(f.management.URL, cmdutil.ManagementVariables) != "" {
		_, _ = f.listFromAPI(ctx, r) // without it there is what the broker itself says
	}
	return f.apiQueues[queue]
}

func (f *locationFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.shared, "shared", false, "look for Q's messages in the parked queue that all consumers share, <namespace>.parked")
	flags.StringVar(&f.from, "from", "", "look for Q's messages in this `QUEUE`: a plain dead-letter queue, a hold, …")
	f.addAcceptCharge(cmd)
	f.store.Add(cmd)
	flags.BoolVar(&f.noStore, "no-store", false, "work on the messages in the queue itself, even if a failure store has taken others")
	cmd.MarkFlagsMutuallyExclusive("shared", "from")
}

func (f *locationFlags) addAcceptCharge(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.acceptCharge, "accept-charge", false, "look at messages even if that has side effects, such as counting as a delivery; Holdfast prints them first")
}

// addWithDiscovery is for a command that finds queues by itself.
func (f *locationFlags) addWithDiscovery(cmd *cobra.Command) {
	f.add(cmd)
	f.management.AddURL(cmd)
}

// queueFor is the queue where the messages of q wait.
func (f *locationFlags) queueFor(b broker.Places, q string) triage.Place {
	if f.from != "" {
		return triage.Place{Queue: f.from, Of: q}
	}
	name, shared := b.ParkedPlace(q)
	if shared {
		return triage.Place{Queue: name, Of: q, Strict: true}
	}
	return triage.Place{Queue: name}
}

// depthWithConsent counts what waits in p. Where a look at it has a price, it says so
// first, and with a queue that is not Holdfast's own goes on only with
// consent: a delivery limit may be reached by it.
func (f *locationFlags) depthWithConsent(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, p triage.Place) (broker.Depth, error) {
	depth, err := s.Depth(ctx, p.Queue)
	if isInStoreError(err) {
		return depth, err
	}
	if err != nil {
		return depth, fmt.Errorf("%s: %w%s", p.Queue, err, missingHint(p.Queue, err))
	}
	if depth.Charge == "" || depth.Messages == 0 || f.sideEffectAccepted[p.Queue] || f.isFreeToBrowse(ctx, r, p.Queue) {
		return depth, nil
	}
	r.Warnf("looking at the messages of %s has a price: %s", p.Queue, depth.Charge)
	switch {
	case f.from == "":
		// Holdfast's own places have no delivery limit, unless a policy gives
		// them one.
		return depth, nil
	case f.acceptCharge:
		return depth, nil
	case !r.StdinTerminal || r.Yes:
		// --yes is not enough: what this may cost is not what the verb does.
		return depth, cmdutil.Usagef("nothing was looked at: give --accept-charge to pay that price")
	}
	err = r.Confirm(ctx, "Look at %d messages anyway?", depth.Messages)
	f.acceptCharge = err == nil // to ask once is enough
	return depth, err
}

// isFreeToBrowse reports whether a look at a queue costs nothing in spite of what the broker says,
// which may not know the queue's type: a management API that is named does.
func (f *locationFlags) isFreeToBrowse(ctx context.Context, r *cmdutil.Runtime, queue string) bool {
	if f.from != "" {
		f.apiInfo(ctx, r, queue)
	}
	return f.freeToBrowse[queue]
}

// noPermission says that a queue was not looked at since its user may not read it.
const noPermission = "your user has no permission for it"

// browseForbidden reports whether a look at a queue that nobody named ended since its user may not read it.
// RabbitMQ 3 tells everybody how many messages wait there, and refuses only the look.
func browseForbidden(w app.Waiting, err error) bool {
	return w.Role != "" && cmdutil.IsAny(err, broker.ErrPermission)
}

// depthOfDiscovered counts what waits in a queue that nobody named but with --from. It says why one that
// was found must not be looked at without being asked, or cannot be. With --accept-charge it
// says the price, and goes on.
func (f *locationFlags) depthOfDiscovered(ctx context.Context, r *cmdutil.Runtime, s broker.Sifter, w app.Waiting) (depth broker.Depth, why string, err error) {
	if w.Role == "" {
		depth, err = f.depthWithConsent(ctx, r, s, triage.Place{Queue: w.Queue})
		return depth, "", err
	}
	depth, err = s.Depth(ctx, w.Queue)
	price := ""
	switch foreign := w.Role == doctor.RoleDead && depth.Messages > 0; {
	case cmdutil.IsAny(err, broker.ErrMissing): // gone since
		err = nil
	case cmdutil.IsAny(err, broker.ErrPermission) && w.Messages > 0:
		depth.Messages, err, why = w.Messages, nil, noPermission
	case cmdutil.IsAny(err, broker.ErrPermission):
		err = nil
	case err != nil:
	case foreign && depth.Consumers > 0:
		price = "somebody consumes it, and a look takes its messages away for a moment"
	case foreign && depth.Charge != "" && !f.freeToBrowse[w.Queue]:
		price = "each look may count towards its delivery limit, and RabbitMQ deletes a message that has reached it"
	}
	if price != "" {
		why = f.acceptSideEffect(r, w.Queue, price)
	}
	return depth, why, err
}

// acceptSideEffect says the price of a look, or why there is none.
func (f *locationFlags) acceptSideEffect(r *cmdutil.Runtime, queue, price string) (why string) {
	if !f.acceptCharge {
		return price + "; --accept-charge looks anyway"
	}
	r.Warnf("looking at the messages of %s has a price: %s", queue, price)
	f.sideEffectAccepted[queue] = true
	return ""
}

func missingHint(queue string, err error) string {
	source, twice := strings.CutSuffix(queue, ".parked.parked")
	switch {
	case !cmdutil.IsAny(err, broker.ErrMissing):
		return ""
	case twice:
		return fmt.Sprintf("\n%s.parked is where the messages of %s wait: name %s", source, source, source)
	}
	return "\nnothing was parked there yet, or it has another name: see --from, --shared and --namespace"
}

// discoverQueues are the queues of a command that names no source: that of --from or --shared, or all that
// the broker and the failure store know.
func (f *locationFlags) discoverQueues(ctx context.Context, r *cmdutil.Runtime) ([]app.Waiting, error) {
	if f.from != "" {
		return []app.Waiting{{Queue: f.from}}, nil
	}
	if name, shared := f.broker.ParkedPlace(""); f.shared && shared {
		return []app.Waiting{{Queue: name}}, nil
	}
	if f.discovered == nil {
		listed, err := f.listFromAPI(ctx, r)
		if f.discovered = f.broker.addStoreQueues(listed); len(f.discovered) == 0 {
			return nil, err
		}
		if err != nil {
			r.Warnf("this covers only the queues of the failure store: %s", render.FirstLine(err.Error()))
			f.incomplete = true
		}
	}
	return f.discovered, nil
}

// listFromAPI are all queues in which messages wait, also those that have none now.
func (f *locationFlags) listFromAPI(ctx context.Context, r *cmdutil.Runtime) ([]app.Waiting, error) {
	const names = "name the queues, as in: holdfast parked orders billing"
	at := r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables)
	if at != "" && app.VHostOf(at) == "" { // a management API would be that of another broker
		return nil, cmdutil.Usagef("only RabbitMQ can list its queues, through its management API: %s", names)
	}
	url, vhost, err := f.management.Address(r, at)
	if err != nil {
		return nil, err
	}
	f.askedAPI = true
	all, err := r.FindWaiting(ctx, url, vhost, r.Namespace)
	if err != nil {
		return nil, fmt.Errorf("%w\nor %s", err, names)
	}
	f.freeToBrowse, f.apiQueues, f.sideEffectAccepted = map[string]bool{}, map[string]app.Waiting{}, map[string]bool{}
	for _, w := range all {
		f.apiQueues[w.Queue] = w
		f.freeToBrowse[w.Queue] = w.Free || w.Role != doctor.RoleDead // ours have no delivery limit
	}
	return all, nil
}

func oneQueue(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s needs the name of one queue: holdfast %s", cmd.Name(), cmd.Use)
	}
	return nil
}

func queueAndID(cmd *cobra.Command, args []string) error {
	if err := rejectDetachedWaitValue(cmd, args); err != nil {
		return err
	}
	if len(args) != 2 {
		return fmt.Errorf("%s needs a queue and a message's id, or its place as '#1': holdfast %s", cmd.Name(), cmd.Use)
	}
	return nil
}

// queuesOrGroup is for a verb that acts in several queues: those that are named, or all that
// have messages of a group.
func queuesOrGroup(cmd *cobra.Command, args []string) error {
	if err := rejectDetachedWaitValue(cmd, args); err != nil {
		return err
	}
	if slices.Contains(args, "") { // with --from it would stand for every queue
		return errors.New("the name of a queue is empty")
	}
	if len(args) == 0 && !cmd.Flags().Changed("group") && !cmd.Flags().Changed("from") {
		return errors.New(cmd.Name() + " needs the name of a queue, or several: holdfast " + cmd.Use + "; or --group, which acts on every queue with that cause")
	}
	return nil
}

// suggestedCommand is one to copy, about messages that lie at where.
func suggestedCommand(r *cmdutil.Runtime, verb string, where *locationFlags, operands ...string) string {
	text := "holdfast " + verb
	if where.shared {
		text += " --shared"
	}
	if where.from != "" {
		text += " --from " + shell.Word(where.from)
	}
	if where.acceptCharge {
		text += " --accept-charge"
	}
	if r.Namespace != app.DefaultNamespace {
		text += " --namespace " + shell.Word(r.Namespace)
	}
	return strings.TrimSpace(text + " " + shell.Operands(operands...))
}
