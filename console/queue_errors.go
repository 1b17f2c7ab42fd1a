package console

import (
	"cmp"
	"net/url"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	maxErrorCards = 40

	// maxFullCards bounds the messages that each update of the page reads.
	maxFullCards = 4

	maxOpenCards = 10
)

// queueErrors are the failed messages of one queue, by their error.
type queueErrors struct {
	Filter failures.Filter
	Cards  []errorCard
	Groups int // also those without a card

	// Count is what a replay of all would take. If it is Uncounted, there may be more held messages.
	Count     int64
	Uncounted bool

	// Since is when the oldest has failed, and Release is the one in which it did. Both may be unknown.
	Since   time.Time
	Release string

	UnreadHeld unreadHeld
	Unread     unreadDeadLetters
	NotTaken   int64 // dead letters that stay on the broker, although there is a store

	// NameOnlyTopic count for the queue, which is their topic's only group, but Filter does not select them.
	NameOnlyTopic []queues.UnnamedLetters
}

// unreadHeld are held messages that no card counts.
type unreadHeld struct {
	Count   int64
	Error   string // of one of them
	IsOffer bool   // they were not read because that costs
	LeftOut []failures.HeldLeftOut
}

// OffersAll is true unless a card's own button takes everything.
func (e queueErrors) OffersAll() bool {
	return (e.Count > 0 || e.Uncounted) && (e.Groups != 1 || e.Uncounted || e.UnreadHeld.IsOffer)
}

// IsCounted is false if a replay of all may take another number than Count.
func (e queueErrors) IsCounted() bool {
	return !e.Uncounted && !e.UnreadHeld.IsOffer && !slices.ContainsFunc(e.Cards, errorCard.isPlanned)
}

// IsPartial is true while unread messages may add to the number of any card.
func (e queueErrors) IsPartial() bool {
	return e.Uncounted || e.UnreadHeld.IsOffer || e.Unread.Messages > 0
}

// FullCards have a sample.
func (e queueErrors) FullCards() []errorCard { return e.cardsBetween(0, maxFullCards) }

// ShortCards follow them.
func (e queueErrors) ShortCards() []errorCard { return e.cardsBetween(maxFullCards, maxOpenCards) }

// FoldedCards are shown on request, so that the figures stay within reach.
func (e queueErrors) FoldedCards() []errorCard { return e.cardsBetween(maxOpenCards, maxErrorCards) }

func (e queueErrors) cardsBetween(from, to int) []errorCard {
	return e.Cards[min(from, len(e.Cards)):min(to, len(e.Cards))]
}

// placedCard is a card with what its page knows.
type placedCard struct {
	errorCard
	Queue      string
	Replay     string // its link, if the person may replay it and no plan has it
	IsOnly     bool   // the page has no other Replay
	HoldEndsAt time.Time
	IsPartial  bool // as in [queueErrors.IsPartial]
}

// Card places one of the page's cards.
func (page queuePage) Card(c errorCard) placedCard {
	placed := placedCard{errorCard: c, Queue: page.Queue, IsOnly: !page.Errors.OffersAll(), IsPartial: page.Errors.IsPartial()}
	if page.MayOperate && !c.isPlanned() {
		placed.Replay = page.ReplayLink(c.Filter)
	}
	if hasCard(page.Plans, c.Advice.Plan) {
		placed.Advice = advice.Advice{}
	}
	if page.Hold.Returns.After(time.Now()) {
		placed.HoldEndsAt = page.Hold.Returns
	}
	return placed
}

// ReplayLink leads to the question, and from there back to this page.
func (page queuePage) ReplayLink(f failures.Filter) string {
	return "plans/new?" + url.Values{"kind": {"replay"}, "q": {string(f)}, "broker": {page.Broker}, "queue": {page.Queue}}.Encode()
}

func (page *queuePage) addErrors(rc *requestContext, status *failures.Status, own queueStatus) error {
	e := &page.Errors
	e.Filter = rc.failedFilter(&page.Status)
	if rc.Mirror != nil {
		e.Unread = unreadOf(rc.Mirror.Status(), &page.Status)
	} else {
		e.NotTaken = max(page.FailedParts.Unread.Failed, 0)
	}
	e.NameOnlyTopic = slices.DeleteFunc(slices.Clone(page.FailedParts.Adopted), func(letters queues.UnnamedLetters) bool {
		return letters.Topic == "" || slices.Contains(rc.copiedDeadLetterQueues(&page.Status), letters.Place)
	})
	own.takeReportedReleases(&page.Status)
	s, err := newSnapshot(rc, status, []queueStatus{own})
	if err != nil {
		return err
	}
	stored, err := rc.scopedStore.Groups.NewFirst(rc.ctx, e.Filter, maxErrorCards)
	if err != nil {
		return err
	}
	groups := newGroupList(s.advisor, e.Filter, stored)
	rc.showSplitValues(groups.Failures)
	own.Status = &page.Status
	held := e.readHold(rc, own, &status.Policy)
	if err := rc.addHeld(&groups, s.advisor, held.HeldCount); err != nil {
		return err
	}
	if held.hasAllOf(own.failedInHold()) { // the state has only a sample, which may also be older than the cards
		page.FailedParts.InHold = queues.CountFailed(held.Total)
		s.kept.Count(&page.Status)
		page.AllFailed = page.Status.Failed
	}
	e.Count += groups.Messages.N
	e.Groups = groups.Total
	sortByUrgency(groups.Failures)
	e.noteBeginning(groups.Failures)
	return e.addCards(rc, groups.Failures, status)
}

func (e *queueErrors) readHold(rc *requestContext, q queueStatus, policy *failures.Policy) (held heldRead) {
	inHold := q.failedInHold()
	if inHold > 0 && !q.readsForFree() && !rc.params.flag("read") {
		e.UnreadHeld = unreadHeld{Count: inHold, Error: q.Hold.Error, IsOffer: true}
		e.Count = inHold
		return held
	}
	held = rc.readHeld(e.Filter, inHold, policy)
	e.Uncounted = !held.complete
	if leftOut := held.failedLeftOut(); !held.complete || len(leftOut) > 0 {
		e.UnreadHeld = unreadHeld{Count: max(inHold-held.Total, 0), Error: q.Hold.Error, LeftOut: leftOut}
	}
	return held
}

// noteBeginning goes by the most urgent error, since an old one would hide when the trouble began.
func (e *queueErrors) noteBeginning(groups []advisedGroup) {
	if len(groups) == 0 || groups[0].Undated || !groups[0].New {
		return
	}
	var all failures.Span
	for _, span := range groups[0].Spans {
		all = joinSpans(all, span)
	}
	e.Since = all.FirstAt
	e.Release = all.FirstRelease
}

func (e *queueErrors) addCards(rc *requestContext, groups []advisedGroup, status *failures.Status) error {
	for i, g := range groups[:min(len(groups), maxErrorCards)] {
		card := errorCard{advisedGroup: g, Filter: e.Filter.And("group", g.ID)}
		if i < maxFullCards {
			sample, err := rc.sampleOf(&g, card.Filter, status)
			if err != nil {
				return err
			}
			card.Sample = &sample
		}
		e.Cards = append(e.Cards, card)
	}
	return nil
}

// retryingError is an error of recent attempts, none of which was the last of its message.
type retryingError struct {
	Group    string
	Text     string
	Attempts int64 // 0 if no consumer reports them

	hasText bool // from a message
}

// RetryingErrors leaves out those that have a card.
func (page queuePage) RetryingErrors() (all []retryingError) {
	for _, c := range page.Causes {
		all = append(all, retryingError{Group: c.Group, Text: cmp.Or(c.Title, c.Type, "an error whose text was not read"), Attempts: c.Count})
	}
	for _, text := range page.Returning.Errors() {
		all = withErrorText(all, text)
	}
	return slices.DeleteFunc(all, func(r retryingError) bool {
		return slices.ContainsFunc(page.Errors.Cards, func(c errorCard) bool { return c.ID == r.Group || c.hasError(r.Text) })
	})
}

// withErrorText gives a text to the cause that it belongs to. The text has no frames, so its id may differ from the consumer's.
func withErrorText(all []retryingError, text string) []retryingError {
	i := slices.IndexFunc(all, func(r retryingError) bool { return r.Group == fingerprint.ID(text) })
	if i < 0 && len(all) == 1 && !all[0].hasText {
		i = 0
	}
	if i < 0 {
		return append(all, retryingError{Group: fingerprint.ID(text), Text: text, hasText: true})
	}
	all[i].Text = text
	all[i].hasText = true
	return all
}

func (c errorCard) hasError(text string) bool {
	return fingerprint.ShortTitle(cmp.Or(c.Title, c.Headline)) == fingerprint.ShortTitle(fingerprint.Title(text))
}
