package browsecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/groupblock"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// growthWindow is the period over which a queue's growth is shown. Growth comes from the times of the
	// failures, so that one scan is enough.
	growthWindow = 10 * time.Minute
)

// parkedListing is one run of parked. It collects the counts of each queue, and the groups across all
// of them.
type parkedListing struct {
	*cmdutil.Runtime
	where        queuesession.Flags
	session      *queuesession.Session // nil until the broker is open
	selector     queuesession.Selector
	listMessages bool // list single messages, however many
	groupsOnly   bool // with --messages=false
	queues       []string
	queueNames   broker.Places
	csv          *parkedCSV // with --output csv
	namesPlace   bool       // with --from, or by the name of a dead-letter queue

	selection    triage.Selection
	seen         int
	summaries    []*sourceSummary
	groups       *groupblock.Collector              // in text, without the postponed messages
	tallies      map[string]queuesession.QueueCount // by failure queue
	depths       map[string]broker.Depth            // by failure queue
	reads        []queueRead
	hasErrors    bool                        // some queue could not be read
	sourceStates []queuesession.Summary      // of the named queues
	suspected    bool                        // a consumer may be failing on a message that is in no failure queue
	skipped      []queuesession.SkippedQueue // messages that were not browsed
	returning    []queues.FailureQueue       // retries that were only counted
	gaps         []queues.Gap                // that are still to be reported
	unmatched    int                         // do not match
	unchecked    int                         // the filter could not judge them
	beyondLimit  int                         // were not browsed
	unread       int                         // those, and the skipped ones

	// Only the text needs these.
	facts       map[string]*groupFacts // by the id of a group that is not joined
	leads       groupblock.Leads
	postponed   *groupblock.Collector
	postponedOf map[string]int  // by source
	needsFrom   map[string]bool // places that a replay takes only by their own name
	messageIDs  map[string]int
	messages    []listedMessage
	notes       []string
	nextSteps   []nextStep

	severalPlaces bool // so a message may have a copy
}

// sourceSummary counts the messages of one source in one queue.
type sourceSummary struct {
	Source string `json:"queue,omitempty"` // empty where the messages do not say it
	triage.Summary
	Growth int `json:"last_10_minutes"`
}

// NewParked returns the command holdfast parked.
func NewParked(r *cmdutil.Runtime) *cobra.Command {
	l := &parkedListing{
		Runtime: r, groups: groupblock.NewCollector(r), postponed: groupblock.NewCollector(r),
		tallies: map[string]queuesession.QueueCount{}, depths: map[string]broker.Depth{}, facts: map[string]*groupFacts{},
		postponedOf: map[string]int{}, needsFrom: map[string]bool{}, messageIDs: map[string]int{}, leads: groupblock.Leads{},
	}
	l.selector.OnlyReads = true
	cmd := &cobra.Command{
		Use:   "parked [Q…]",
		Short: "Show which messages failed and why, in all queues or in some",
		Long: "Parked shows the failed messages: those that are parked, dead-lettered, in the failure store, or held\n" +
			"after their last attempt. It groups those that failed for the same reason, across all queues.\n" +
			"For a named queue, it also counts the messages that are retrying and waiting.\n\n" + browsingHelp + "\n\n" +
			"Without a name it finds the queues itself, except on RocketMQ. On RabbitMQ it asks the management API.",
		Example: "  holdfast parked\n  holdfast parked orders billing --messages\n  holdfast parked --field customer.id=42",
		RunE: func(cmd *cobra.Command, queues []string) error {
			queues, err := l.selector.SplitOperands(queues)
			if err != nil {
				return err
			}
			if l.selection, err = l.selector.Selection(); err != nil {
				return err
			}
			l.groupsOnly = cmd.Flags().Changed("messages") && !l.listMessages
			if r.CSV() {
				l.selector.Limit = cmdutil.GivenLimit(cmd, l.selector.Limit)
			}
			l.queues = queues
			inStore, err := l.selector.SelectOnConsole(cmd.Context(), r, &l.where, queues)
			if err != nil {
				return err
			}
			if inStore != nil {
				defer inStore.Store.Close()
				return l.showStore(cmd.Context(), inStore.Store, inStore.Filter)
			}
			if len(queues) == 0 && l.selection.Empty() && l.where.From == "" && !l.where.NoStore && r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables) == "" {
				if d, err := l.where.Store.Open(cmd.Context(), r); err == nil {
					defer d.Close()
					l.Notef("no broker is named, so this is the failure store, as holdfast groups shows it")
					return l.showStore(cmd.Context(), d, "")
				}
			}
			return l.runOnBroker(cmd.Context())
		},
	}
	l.where.AddWithDiscovery(cmd)
	l.selector.Add(cmd, cmdutil.DefaultListLimit, "browse the first `N` messages of each queue; 0 browses all")
	cmd.Flags().BoolVar(&l.listMessages, "messages", false, "list each message with its id; --messages=false lists none, and in JSON only the groups")
	return cmd
}

func (l *parkedListing) runOnBroker(ctx context.Context) (err error) {
	l.session, err = queuesession.Open(ctx, l.Runtime, &l.where, queuesession.Options{ScansOnce: true})
	if err != nil {
		return err
	}
	defer l.session.Close(ctx, &err)
	l.session.Reader.AsksAboutDiscovered = true
	if err := l.session.Resolve(ctx, queuesession.ForReading, l.queues); err != nil {
		return err
	}
	l.queues = l.session.Queues.Named.Sources
	l.queueNames = l.session.Driver
	l.namesPlace = l.where.From != "" || len(l.queues) == 0 && l.session.Queues.Named.From != ""
	if l.CSV() {
		return l.writeCSV(ctx, l.session.Broker)
	}
	return l.run(ctx, l.session.Broker)
}

func (l *parkedListing) run(ctx context.Context, b app.Broker) error {
	spots, err := l.findQueues(ctx)
	if err != nil {
		return err
	}
	l.severalPlaces = len(spots) > 1
	suspects := l.findSuspects(ctx)
	l.findArchives(ctx)
	if l.session.Catalog.CostlyList {
		l.session.Broker.ReadAhead(ctx, spots, l.selector.Limit)
	}
	var errs []error
	var looked []queuesession.ListedQueue
	for _, s := range spots {
		err := l.browse(ctx, b, s)
		if errors.Is(err, broker.ErrMissing) && len(l.queues) == 1 && len(l.returning)+len(suspects) > 0 { // its messages are still on their way
			continue
		}
		if err != nil {
			errs = append(errs, err)
			l.session.Coverage.Gaps = append(l.session.Coverage.Gaps, queues.Gap{Queue: s.Queue, Why: render.FirstLine(err.Error())})
			continue
		}
		looked = append(looked, s)
	}
	if l.seen == 0 && len(errs) > 0 && len(l.skipped) == 0 {
		return errors.Join(append(errs, l.emitGaps(), l.printSuspects(suspects))...) // an empty listing would wrongly say that nothing waits
	}
	l.warnOfRemovals(ctx, looked)
	l.hasErrors = len(errs) > 0
	l.summarize(ctx)
	l.suspected = len(suspects) > 0
	if l.seen == 0 && len(suspects) == 0 {
		l.noteWaitingCopies()
		l.noteDelayQueues(ctx)
		defer func() { l.session.Broker.FindGroupsInStore(ctx, l.selection.Groups).Print(l.Runtime) }()
	}
	return errors.Join(append(errs, l.print(ctx, looked), l.printSuspects(suspects))...)
}

// findQueues returns the queues of the named sources, or discovers all. It counts waiting retries, which a browse could delay.
func (l *parkedListing) findQueues(ctx context.Context) (spots []queuesession.ListedQueue, err error) {
	at := l.session.Queues
	var all queues.Listing
	switch {
	case len(l.queues) > 0:
		for _, target := range at.TargetsOf(l.withFailureQueues(ctx)) {
			spots = append(spots, queuesession.ListedQueue{Place: target.Place})
		}
		for _, other := range at.Named.Others {
			if at.MayHaveMessages(ctx, other.Found) {
				spots = addListed(spots, other)
			}
		}
		for _, listing := range at.Named.Listings {
			l.session.Catalog.AddBlindSpots(ctx, &listing)
			all.Merge(listing)
		}
	case at.Named.From != "":
		return []queuesession.ListedQueue{{Place: triage.Place{Queue: at.Named.From}}}, nil
	default:
		var notices queuesession.Notices
		all.Queues, notices, err = at.Discover(ctx)
		notices.Print(l.Runtime)
		all.Whole = err == nil
		l.session.Catalog.AddBlindSpots(ctx, &all)
	}
	for _, q := range all.Queues {
		discovered := len(l.queues) == 0 && q.Role != queues.RoleRetry
		if discovered || q.Role == queues.RoleHold && at.MayHaveMessages(ctx, q) {
			spots = append(spots, queuesession.ListedQueue{Place: triage.Place{Queue: q.Name}, Found: q})
		}
	}
	if !l.JSON() && !l.CSV() { // those have a line for each place
		spots = slices.DeleteFunc(spots, func(s queuesession.ListedQueue) bool { return l.hasOnlyCopies(all, s) })
	}
	l.findRetries(ctx, &all)
	l.gaps = all.Gaps
	return spots, err
}

// hasOnlyCopies reports whether a queue is an archive for each source of the listing.
func (l *parkedListing) hasOnlyCopies(all queues.Listing, s queuesession.ListedQueue) bool {
	if s.Of == "" {
		return all.HasOnlyCopies(s.Found)
	}
	return !slices.ContainsFunc(append([]string{s.Of}, s.Also...), func(source string) bool {
		all.Source = source
		return !all.HasOnlyCopies(s.Found)
	})
}

// withFailureQueues leaves out the named queues in which nothing has ever been parked or dead-lettered.
func (l *parkedListing) withFailureQueues(ctx context.Context) []string {
	names := slices.Clone(l.queues)
	for _, listing := range l.session.Queues.Named.Listings {
		if l.session.Queues.HasNoFailureQueue(ctx, listing) {
			names = slices.DeleteFunc(names, func(name string) bool { return name == listing.Source })
			l.notes = append(l.notes, "no parked or dead-letter queue of "+listing.Source+" was found. If it has one, see --from and --shared")
		}
	}
	return names
}

// addListed reads a queue once, however many sources share it.
func addListed(spots []queuesession.ListedQueue, s queuesession.ListedQueue) []queuesession.ListedQueue {
	i := slices.IndexFunc(spots, func(other queuesession.ListedQueue) bool { return other.Queue == s.Queue })
	if i < 0 {
		return append(spots, s)
	}
	if spots[i].Of != "" && spots[i].Of != s.Of {
		spots[i].Also = append(spots[i].Also, s.Of)
	}
	return spots
}

// isDoubtful reports whether only a name suggests that the messages of s have failed. Whoever names that very queue sees all.
func (l *parkedListing) isDoubtful(s queuesession.ListedQueue) bool {
	if s.Found.Role == "" && s.Of == "" {
		return false
	}
	q := s.Found
	if q.Role == "" {
		q = l.session.Queues.Describe(s.Queue)
	}
	return q.Role == queues.RoleDead && q.Doubtful()
}

// scan adds the messages of a queue to the listing, and returns how many it has left out because they may be live work.
func (l *parkedListing) scan(ctx context.Context, b app.Broker, s queuesession.ListedQueue, depth broker.Depth, add func(*broker.Stored) error) (o triage.Outcome, live int, err error) {
	if depth.Empty() {
		return o, 0, nil
	}
	isStored := l.session.Broker.StoredPlace(s.Queue) != nil // then it reads only what serve has accepted as failed
	needsRecord := !isStored && l.isDoubtful(s)
	options := triage.ListOptions{Select: l.selection, Look: l.selector.Limit, Window: triage.WindowOf(depth), Ambiguous: true}
	o, err = triage.List(ctx, b, s.Place, options, func(m *broker.Stored) error {
		if needsRecord && queuesession.LacksFailureRecord(m) {
			live++
			return nil
		}
		return add(m)
	})
	return o, live, err
}

func (l *parkedListing) browse(ctx context.Context, b app.Broker, s queuesession.ListedQueue) error {
	depth, shut, err := l.countBrowsable(ctx, b, s)
	if err != nil {
		return err
	}
	shares := map[string]*sourceSummary{}
	var total triage.Summary
	read := queueRead{ListedQueue: s, origins: queuesession.Origins{}}
	outcome, live, err := l.scan(ctx, b, s, depth, func(m *broker.Stored) error {
		total.Add(m)
		read.origins[triage.Source(m)]++
		if isPostponed(s, m) {
			read.postponed++
		}
		return l.add(shares, s, m)
	})
	if live > 0 {
		l.gaps = append(l.gaps, queues.Gap{Queue: s.Queue, Why: fmt.Sprintf("%s with no record of a failure, which may be live work: %s",
			textfmt.Count(live, "message"), l.command("parked --from "+textfmt.ShellWord(s.Queue), nil))})
	}
	if queuesession.BrowseForbidden(s.Found, err) {
		shut = queuesession.SkippedQueue{ListedQueue: s, Messages: depth.Messages + shut.Messages, Why: queuesession.NoPermission}
		outcome = triage.Outcome{}
		err = nil
		depth.Messages = 0
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.Queue, err)
	}
	if depth.Approximate {
		shut = withUnreached(shut, s, depth, outcome)
		depth.Messages = l.correctEstimate(s.Queue, depth.Messages, &outcome)
	}
	l.session.Coverage.RecordScan(s.Queue, outcome).Print(l.Runtime)
	expectsNoReader := s.Found.Role == "" || s.Found.Role == queues.RoleParked // others have consumers of their own
	if queuesession.TakenByOthers(outcome) > 0 && !expectsNoReader {
		shut = queuesession.SkippedQueue{ListedQueue: s, Messages: shut.Messages + outcome.Gone, Why: cmp.Or(shut.Why, "another client has just taken them; look again")}
		depth.Messages -= outcome.Gone
		outcome.Total -= outcome.Gone
		outcome.Gone = 0
	}
	if shut.Why != "" {
		l.skipped = append(l.skipped, shut)
	} else if expectsNoReader {
		l.session.Coverage.RecordOtherReaders(s.Queue, depth.Consumers+queuesession.TakenByOthers(outcome)).Print(l.Runtime)
	}
	own := make([]*sourceSummary, 0, len(shares))
	for _, of := range shares {
		own = append(own, of)
	}
	slices.SortFunc(own, func(a, b *sourceSummary) int { return cmp.Or(b.Count-a.Count, strings.Compare(a.Source, b.Source)) })
	l.summaries = append(l.summaries, own...)
	l.noteLeftOut(s, depth, outcome)
	read.live = live
	read.unread = max(depth.Messages-outcome.Total-outcome.MoreParts, 0) + shut.Messages
	l.tally(read, depth, outcome, total)
	if l.JSON() && !l.groupsOnly {
		return l.EmitJSON(queueSummaryLine{Type: "summary", Queue: s.Queue, Role: s.Found.Role, Of: s.Of, Also: s.Also, Waiting: depth.Messages - live, Closed: shut.Messages, Why: shut.Why, Consumers: depth.Consumers, Outcome: outcome, Sources: own, Summary: total})
	}
	return nil
}

// withUnreached adds the held messages that the broker has counted, but has not handed out.
func withUnreached(shut queuesession.SkippedQueue, s queuesession.ListedQueue, depth broker.Depth, o triage.Outcome) queuesession.SkippedQueue {
	n := depth.Messages - o.Total
	if s.Found.Role != queues.RoleHold || o.Incomplete == "" || n <= 0 {
		return shut
	}
	why := cmp.Or(shut.Why, "another client has them. They come back by themselves while a consumer runs")
	return queuesession.SkippedQueue{ListedQueue: s, Messages: shut.Messages + n, Why: why}
}

// correctEstimate returns how many messages wait, as far as a scan has shown it.
func (l *parkedListing) correctEstimate(queue string, estimate int, o *triage.Outcome) int {
	if limit := l.selector.Limit; limit == 0 || o.Total < limit {
		return o.Total
	}
	if estimate <= o.Total {
		o.Incomplete = queue + " may have more messages than --limit (0 looks at all)"
	}
	return max(estimate, o.Total)
}

// countBrowsable counts the messages of s that can be browsed, and those that cannot.
func (l *parkedListing) countBrowsable(ctx context.Context, b app.Broker, s queuesession.ListedQueue) (depth broker.Depth, shut queuesession.SkippedQueue, err error) {
	found := s.Found
	found.Name = s.Queue
	depth, why, err := l.session.Reader.CountDiscovered(ctx, b, found, queuesession.Browse)
	shut = l.session.Coverage.HiddenIn(s)
	if why != "" {
		shut = queuesession.SkippedQueue{ListedQueue: s, Messages: depth.Messages + shut.Messages, Why: why}
		depth.Messages = 0
		depth.Approximate = false
	}
	return depth, shut, err
}

// queueSummaryLine ends a queue's lines in --output json.
type queueSummaryLine struct {
	Type      string           `json:"type"`
	Queue     string           `json:"queue"`
	Role      queues.Role      `json:"role,omitempty"`
	Of        string           `json:"of,omitempty"`
	Also      []string         `json:"also_of,omitempty"`
	Waiting   int              `json:"waiting"`
	Closed    int              `json:"not_looked_at,omitempty"` // messages beside those of Waiting
	Why       string           `json:"why,omitempty"`           // why they were not browsed
	Consumers int              `json:"consumers"`
	Outcome   triage.Outcome   `json:"looked_at"`
	Sources   []*sourceSummary `json:"sources"`

	triage.Summary // of all sources
}

// parkedGroupLine is a group in --output json.
type parkedGroupLine struct {
	Type string `json:"type"` // always "group"
	*triage.Group
	Example string `json:"example,omitempty"`

	CountAtLeast bool `json:"count_at_least,omitempty"` // unread messages may belong to it too
}

func (l *parkedListing) add(shares map[string]*sourceSummary, at queuesession.ListedQueue, m *broker.Stored) error {
	source := triage.Source(m)
	of := shares[source]
	if of == nil {
		of = &sourceSummary{Source: source}
		shares[source] = of
	}
	of.Add(m)
	if failed := triage.FailedAt(m); !failed.IsZero() && l.Now().Sub(failed) < growthWindow {
		of.Growth++
	}
	l.seen++
	e := l.Hiding().Entry(m, triage.Detail{})
	if !l.CSV() && !l.JSON() {
		l.addToText(at, m, e, source)
		return nil
	}
	l.groups.Add(m)
	switch {
	case l.CSV():
		return l.csv.add(m, e.Group)
	case l.groupsOnly:
		return nil
	}
	return l.EmitJSON(e)
}

func isPostponed(at queuesession.ListedQueue, m *broker.Stored) bool {
	return at.Found.Role == queues.RoleHold && !contents.HasFailed(m)
}

func (l *parkedListing) addToText(at queuesession.ListedQueue, m *broker.Stored, e triage.Entry, source string) {
	state := stateOf(m, e, at.Found.Role == queues.RoleHold)
	l.messageIDs[e.MessageID]++
	if l.showsMessages() {
		l.messages = append(l.messages, listedMessage{e, source, state})
	}
	if isPostponed(at, m) {
		l.postponed.Add(m)
		l.postponedOf[cmp.Or(at.Found.OnlySource(), source)]++
		return
	}
	if l.needsFrom[at.Queue] {
		state += " in " + at.Queue
	}
	l.groups.Add(m)
	if l.facts[e.Group] == nil {
		l.facts[e.Group] = newGroupFacts(e)
	}
	l.facts[e.Group].add(at.Queue, m, listedMessage{e, source, state})
	l.leads.Add(l.Hiding(), m, &e)
	if l.Hiding().IsSecret(m) {
		l.facts[e.Group].secret++
	}
	if l.severalPlaces { // it hashes the body
		l.facts[e.Group].copies.Add(m)
	}
	if dlqformat.FailureIsInferred(m.Message.Headers) && !slices.Contains(l.notes, queues.InferredFailureText) {
		l.notes = append(l.notes, queues.InferredFailureText)
	}
}

// noteLeftOut records the messages of a queue that the listing leaves out.
func (l *parkedListing) noteLeftOut(s queuesession.ListedQueue, depth broker.Depth, o triage.Outcome) {
	if o.Incomplete != "" {
		l.session.Coverage.Gaps = append(l.session.Coverage.Gaps, queues.Gap{Queue: s.Queue, Why: o.Incomplete})
	}
	if n := depth.Messages - o.Total - o.MoreParts; n > 0 {
		l.session.Coverage.Gaps = append(l.session.Coverage.Gaps, queues.Gap{Queue: s.Queue, Why: textfmt.Count(n, "message") + " beyond --limit"})
	}
	l.unmatched += o.Unmatched - o.Unchecked.Count
	l.unchecked += o.Unchecked.Count
	l.beyondLimit += depth.Messages - o.Total - o.MoreParts
	add := func(n int, text string) {
		if n > 0 {
			l.notes = append(l.notes, fmt.Sprintf("%s: %d %s: %s", s.Queue, n, text, l.command("parked --from "+textfmt.ShellWord(s.Queue), nil)))
		}
	}
	add(o.Elsewhere, "belong to other queues")
	add(o.Unknown, "do not say whose they are")
}

// warnOfRemovals includes empty queues: the broker may have emptied them.
func (l *parkedListing) warnOfRemovals(ctx context.Context, spots []queuesession.ListedQueue) {
	known := map[string]string{}
	var others []string
	for _, s := range spots {
		if strings.HasPrefix(s.Queue, l.Namespace+".retry.") { // its messages expire back into their queue
			continue
		}
		if q := l.session.Queues.Describe(s.Queue); q.Forwards || s.Found.Forwards {
			if when := cmp.Or(s.Found.Removals, q.Removals); when != "" {
				l.Warnf("RabbitMQ sends the messages of %s on to its dead-letter exchange %s", s.Queue, when)
			}
			continue
		}
		known[s.Queue] = s.Found.Removals
		if s.Found.Role == "" {
			others = append(others, s.Queue)
		}
	}
	found, _ := l.RemovalWarnings(ctx, &l.where.Management, others) // named queues can be listed without the API
	for _, sentence := range append(cmdutil.DescribeRemovals(known), found...) {
		l.Warnf("%s", sentence)
	}
}
