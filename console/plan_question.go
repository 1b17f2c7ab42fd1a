package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
)

// Pressing Replay, Edit or Discard leads to a question, such as "Replay 272 messages to orders?". This file makes that
// page, which the code calls a draft. It counts what the plan would take: stored messages, and held ones. Start with
// [showDraft].

// draftPage is the question before a plan is made. Its groupList has the errors of the messages that the plan would
// take.
type draftPage struct {
	Edit bool // it is a replay with changes
	groupList
	Selects      string             // the filter in words
	Sample       []failures.Summary // the newest few messages
	Compared     map[int64]string   // their values that the filter compares, by number
	Kind         failures.Kind
	Malformed    int64 // messages that their consumer could not decode; a replay takes those only on request
	IncludesSent bool  // it includes messages that were replayed before

	// HasDeadLetters is true if some messages were dead-lettered by the broker or another library, and not parked by
	// Holdfast.
	HasDeadLetters bool
	Held           failures.HeldCount // the held messages that it takes
	QueuesWithHeld []queueStatus      // its queues that have held messages, if it leaves those alone
	Origin         questionOrigin

	// Unread is only set on a temporary copy. It has the failure queues with messages that the copy lacks.
	Unread []unreadQueue

	TakesMalformed bool // the box for the Malformed is ticked: the link has asked for it, or there are no others
	takesHeld      bool // it is a replay without changes, and a server can replay held messages

	Policy         failures.Policy
	Admin          bool
	IdempotencyKey string // for the form, so that a double click makes one plan
}

// plannableFilter returns the request's filter without the states from which a plan takes nothing, so that the question
// counts what the plan will have. A plan takes the messages that are still failed (Waiting), and those in the states of
// [failures.Request.Again].
func plannableFilter(r failures.Request) failures.Filter {
	if !r.Filter.Has("state") {
		return r.Filter
	}
	states, err := r.Filter.States()
	if err != nil { // the search reports it
		return r.Filter
	}
	f := r.Filter.Without("state")
	if slices.Contains(states, failures.Waiting) {
		f = f.And("state", string(failures.Waiting))
	}
	for _, state := range r.Again() {
		if slices.Contains(states, state) {
			f = f.And("state", string(state))
		}
	}
	if !f.Has("state") {
		return f.And("upto", "0") // no state is left, and this matches no message
	}
	return f
}

func showDraft(rc *requestContext) (page draftPage, err error) {
	r := readKindAndFilter(rc)
	r.Filter = plannableFilter(r)
	unread := rc.readBeforeQuestion(r)
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	page = draftPage{Kind: r.Kind, Policy: status.Policy, Admin: rc.user.Role() >= Admin, IdempotencyKey: randomID(), IncludesSent: len(r.Again()) > 0}
	page.Unread = unread
	page.Edit = wantsEdit(rc)
	page.Origin = rc.params.questionOrigin()
	page.takesHeld = r.Kind == failures.Replay && !page.Edit && status.ReplaysHeld
	if page.takesHeld {
		if page.Held, err = rc.scopedStore.Plans.CountHeld(rc.ctx, r.Filter); err != nil {
			return page, err
		}
	}
	page.Filter = r.Filter
	err = page.addStored(rc, s, status.At)
	if errors.Is(err, failures.ErrNotFound) && page.Held.Total > 0 {
		// The store does not know a group that has only held messages.
		err = nil
	}
	page.Selects = page.Filter.Describe(status.At)
	if err == nil {
		err = rc.addHeld(&page.groupList, s.advisor.WithFilter(page.Filter), page.Held)
	}
	page.TakesMalformed = rc.params.flag("malformed") || page.HasOnlyMalformed()
	page.addCautions(s.queues)
	return page, err
}

// addStored adds the stored messages. It pins the filter to the newest of them, so that the plan takes no message that
// arrives while the user is typing.
func (page *draftPage) addStored(rc *requestContext, s *snapshot, now time.Time) error {
	// The searches share one record of the messages that the filter could not judge. The list of groups reports them.
	searchCtx, _ := unchecked.Collect(rc.ctx)
	newest, err := rc.scopedStore.Messages.Search(searchCtx, page.Filter, failures.Paging{Size: failures.Samples})
	if err != nil {
		return err
	}
	if len(newest.Items) > 0 {
		page.Filter = page.Filter.Pinned(now, newest.Items[0].Number)
	}
	page.Sample = newest.Items
	page.Compared, err = rc.comparedValues(page.Filter, page.Sample)
	if err != nil {
		return err
	}
	const maxGroups = 10
	page.groupList, err = rc.listGroups(searchCtx, s, page.Filter, maxGroups)
	if err != nil {
		return err
	}
	return page.countMalformed(searchCtx, rc.scopedStore)
}

// countMalformed adds up the malformed messages of the listed groups. If there are more groups, it counts the messages
// that are not malformed, and subtracts those from the total. That needs both counts to be exact.
func (page *draftPage) countMalformed(ctx context.Context, store *failures.Store) error {
	for _, g := range page.Failures {
		page.Malformed += g.Reasons[string(broker.ReasonMalformed)]
	}
	if page.Total == len(page.Failures) || page.Messages.More {
		return nil
	}
	others, err := store.Messages.Count(ctx, page.Filter+" -reason:"+failures.Filter(broker.ReasonMalformed))
	if err == nil && !others.More {
		page.Malformed = max(page.Messages.N-others.N, 0)
	}
	return err
}

// HasOnlyMalformed is true if a replay without the malformed messages would send nothing. That is usual after a bad
// release has answered 400 or 422 to everything.
func (page draftPage) HasOnlyMalformed() bool {
	return page.Malformed > 0 && page.Malformed == page.Messages.N
}

// WellFormed is how many messages a replay takes if it leaves the malformed ones.
func (page draftPage) WellFormed() int64 { return page.Messages.N - page.Malformed }

// TrialCandidates is how many of the messages a trial can test. A replay's trial sends a few first, and stops if they
// fail again.
func (page draftPage) TrialCandidates() int64 { return page.Messages.N - page.Held.WithoutTrial }

// addCautions sets HasDeadLetters and QueuesWithHeld. It filters polled in place.
func (page *draftPage) addCautions(polled []queueStatus) {
	for _, g := range page.Failures {
		for reason := range g.Reasons {
			page.HasDeadLetters = page.HasDeadLetters || !broker.Reason(reason).Valid() // not one of Holdfast's reasons
		}
	}
	page.QueuesWithHeld = slices.DeleteFunc(polled, func(q queueStatus) bool {
		failsInQueue := func(g advisedGroup) bool { return slices.Contains(g.sources(), q.source()) }
		return page.takesHeld || q.Hold.Held == 0 || !slices.ContainsFunc(page.Failures, failsInQueue)
	})
}

// StartsAtOnce reports whether the form has a button that starts the replay without a preview. [makePlan] may still
// find a reason for a preview.
func (page draftPage) StartsAtOnce() bool {
	isPlanned := slices.ContainsFunc(page.Failures, advisedGroup.isPlanned)
	isPlain := page.Kind == failures.Replay && !page.Edit && !page.IncludesSent
	isCountExact := !page.Messages.More && !isPlanned // another plan would keep some of the messages
	return isPlain && isCountExact && !page.Policy.Approval
}

// Target returns the queue to which all the messages go, or "" if they go to several or that is not known.
func (page draftPage) Target() string {
	// Dead letters that name no queue go to the queue whose page has asked.
	if page.Origin.Queue != "" && page.Filter.Has("broker") && len(page.sourceNames()) == 0 {
		return page.Origin.Queue
	}
	if names := page.sourceNames(); len(names) == 1 && page.Total == len(page.Failures) {
		return names[0]
	}
	return ""
}

func (page draftPage) sourceNames() (names []string) {
	for _, g := range page.Failures {
		for name := range g.Queues {
			if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// IsNarrowed reports whether the filter selects by more than groups and queues, so that the question must spell it out.
// That is not needed for the filter of a queue's page.
func (page draftPage) IsNarrowed() bool {
	rest := page.Filter
	for _, field := range []string{"group", "queue", "broker", "upto"} {
		rest = rest.Without(field)
	}
	hasWildcard := strings.ContainsAny(strings.Join(page.Filter.Values("queue"), ""), "*?")
	return (rest != "" || hasWildcard) && page.Origin.Queue == ""
}

// MessageRisks returns the risks that the form has a box for. The user must accept them beforehand, because a new plan
// leaves out the messages that have such a risk. If Holdfast has parked all the messages, the form offers only the risk
// of overflowing the queue's length limit.
func (page draftPage) MessageRisks() []queues.Code {
	if page.HasDeadLetters {
		return queues.AcceptableOfMessage()
	}
	return []queues.Code{queues.Overflow}
}

// questionOrigin is the page on which the user has pressed the button: that of a queue, or that of a group. Both may be
// empty.
type questionOrigin struct {
	incident.Source
	Group string
}

func (p *params) questionOrigin() questionOrigin { return questionOrigin{p.source(), p.text("group")} }

// pageAfterStart returns where the user goes once the plan has started: back to the origin, which shows the progress,
// or else to the plan's own page.
func (o questionOrigin) pageAfterStart(plan int64) string {
	switch {
	case o.Queue != "":
		return o.Link()
	case isGroupID(o.Group): // it comes from the client, and goes into a redirect
		return "failures/" + o.Group
	}
	return fmt.Sprint("plans/", plan)
}

// isGroupID reports whether text has only lower-case hex digits.
func isGroupID(text string) bool {
	return text != "" && strings.Trim(text, "0123456789abcdef") == ""
}
