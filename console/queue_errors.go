package console

import (
	"net/url"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// The page of a queue has a card for each error of its failed messages, with a button to replay them. The messages may
// lie in the failure store or in a temporary copy, or be held. The page also says which messages no card counts. Start
// with [queuePage.addErrors].

const (
	maxErrorCards = 40

	// maxFullCards is how many cards have a sample. It bounds the messages that each update of the page reads.
	maxFullCards = 4

	// maxOpenCards is how many cards are shown without a click.
	maxOpenCards = 10
)

// queueErrors are the failed messages of one queue, by their error.
type queueErrors struct {
	Filter failures.Filter // selects them all
	Cards  []errorCard
	Groups int // how many errors there are, also without a card

	// Count is how many messages a replay of all would take, if [queueErrors.IsCounted]. If MayLackHeld is true, there
	// may be more held ones.
	Count       int64
	MayLackHeld bool

	// Since is when the most urgent error began, and Release is the service's version at that time. Both may be
	// unknown.
	Since   time.Time
	Release string

	UnreadHeld    unreadHeld
	NotCopied     unreadDeadLetters // dead letters that the temporary copy lacks
	StillOnBroker int64             // dead letters that are still on the broker, although there is a store

	// TopicOnlyDeadLetters are dead letters that name a topic, but not the consumer group in which they failed. They
	// count as this queue's, because it is the topic's only group. But Filter does not select them.
	TopicOnlyDeadLetters []queues.UnnamedLetters
}

// unreadHeld are held messages that no card counts.
type unreadHeld struct {
	Count      int64
	Error      string                 // of one of them
	OffersRead bool                   // the broker bills each read, so the page offers one instead of making it
	LeftOut    []failures.HeldLeftOut // what a read has left out, and why
}

// addErrors fills page.Errors. polledQueue is what this console has heard from the broker.
func (page *queuePage) addErrors(rc *requestContext, status *failures.Status, polledQueue queueStatus) error {
	errs := &page.Errors
	errs.Filter = rc.failedFilter(&page.Status)
	if rc.Mirror != nil {
		errs.NotCopied = unreadDeadLettersOf(rc.Mirror.Status(), &page.Status)
	} else {
		errs.StillOnBroker = max(page.FailedParts.Unread.Failed, 0) // negative if they were not counted
	}
	// Adopted are the stored dead letters that count for the queue, although they do not name it.
	errs.TopicOnlyDeadLetters = slices.DeleteFunc(slices.Clone(page.FailedParts.Adopted), func(letters queues.UnnamedLetters) bool {
		isSelectedByFilter := letters.Topic == "" || slices.Contains(rc.copiedDeadLetterQueues(&page.Status), letters.Place)
		return isSelectedByFilter
	})
	polledQueue.useReportedReleases(&page.Status)
	s, err := newSnapshot(rc, status, []queueStatus{polledQueue})
	if err != nil {
		return err
	}
	stored, err := rc.scopedStore.Groups.NewFirst(rc.ctx, errs.Filter, maxErrorCards)
	if err != nil {
		return err
	}
	groups := newGroupList(s.advisor, errs.Filter, stored)
	rc.addSplitValues(groups.Failures)
	polledQueue.Status = &page.Status
	held := errs.readHold(rc, polledQueue, &status.Policy)
	if err := rc.addHeld(&groups, s.advisor, held.HeldCount); err != nil {
		return err
	}
	// The heading's count comes from the queue's state, which estimates the failed held messages from a sample, and may
	// be older than the cards. A complete read is exact. So the heading takes its number, and agrees with the cards.
	if held.hasAllOf(polledQueue.failedInHold()) {
		page.FailedParts.InHold = queues.CountFailed(held.Total)
		s.storedFailures.Count(&page.Status) // computes Status.Failed anew
		page.AllFailed = page.Status.Failed
	}
	errs.Count += groups.Messages.N // readHold may have set it to the number of unread held messages
	errs.Groups = groups.Total
	sortByUrgency(groups.Failures)
	errs.setSinceAndRelease(groups.Failures)
	return errs.addCards(rc, groups.Failures, status)
}

// readHold reads the queue's held messages, and records in e those that stay unread. Where the broker bills a read, it
// waits for the user to ask, with the parameter "read".
func (e *queueErrors) readHold(rc *requestContext, q queueStatus, policy *failures.Policy) (held heldRead) {
	inHold := q.failedInHold()
	if inHold > 0 && !rc.poller.readsForFree(q) && !rc.params.flag("read") {
		e.UnreadHeld = unreadHeld{Count: inHold, Error: q.Hold.Error, OffersRead: true}
		e.Count = inHold
		return held
	}
	held = rc.readHeld(e.Filter, inHold, policy)
	e.MayLackHeld = !held.complete
	if leftOut := held.failedLeftOut(); !held.complete || len(leftOut) > 0 {
		e.UnreadHeld = unreadHeld{Count: max(inHold-held.Total, 0), Error: q.Hold.Error, LeftOut: leftOut}
	}
	return held
}

// setSinceAndRelease sets Since and Release from the first of the groups, if that one is new and its times are known. It
// does not take the oldest failure of all, since an old error would hide when the present problem began.
func (e *queueErrors) setSinceAndRelease(groups []advisedGroup) {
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

// OffersAll reports whether the page has a button "Replay all". It needs none if there is nothing to replay, or if the
// button of the only card takes everything.
func (e queueErrors) OffersAll() bool {
	mayHaveMessages := e.Count > 0 || e.MayLackHeld
	oneCardHasAll := e.Groups == 1 && !e.MayLackHeld && !e.UnreadHeld.OffersRead
	return mayHaveMessages && !oneCardHasAll
}

// IsCounted is false if a replay of all may take another number than Count.
func (e queueErrors) IsCounted() bool {
	return !e.MayLackHeld && !e.UnreadHeld.OffersRead && !slices.ContainsFunc(e.Cards, errorCard.isPlanned)
}

// IsPartial is true while unread messages may add to the number of any card.
func (e queueErrors) IsPartial() bool {
	return e.MayLackHeld || e.UnreadHeld.OffersRead || e.NotCopied.Messages > 0
}

// FullCards returns the first cards, which have a sample.
func (e queueErrors) FullCards() []errorCard { return e.cardsBetween(0, maxFullCards) }

// ShortCards returns the next cards, which have only a title, a count and a button.
func (e queueErrors) ShortCards() []errorCard { return e.cardsBetween(maxFullCards, maxOpenCards) }

// FoldedCards returns the remaining cards. They are shown on request, so that they do not push the queue's figures far
// down.
func (e queueErrors) FoldedCards() []errorCard { return e.cardsBetween(maxOpenCards, maxErrorCards) }

func (e queueErrors) cardsBetween(from, to int) []errorCard {
	return e.Cards[min(from, len(e.Cards)):min(to, len(e.Cards))]
}

// cardView is a card, with what its template needs to know of the page.
type cardView struct {
	errorCard
	Queue        string
	Replay       string    // the link of its button; empty if the user may not replay it, or if an open plan has its messages
	IsOnlyButton bool      // the page has no "Replay all"
	HoldEndsAt   time.Time // when the queue's first held messages return, if that is known
	IsPartial    bool      // as in [queueErrors.IsPartial]
}

// Card prepares one of the page's cards for its template.
func (page queuePage) Card(c errorCard) cardView {
	view := cardView{errorCard: c, Queue: page.Queue, IsOnlyButton: !page.Errors.OffersAll(), IsPartial: page.Errors.IsPartial()}
	if page.MayOperate && !c.isPlanned() {
		view.Replay = page.ReplayLink(c.Filter)
	}
	if hasCard(page.Plans, c.Advice.Plan) { // the advice would only repeat that plan's own card
		view.Advice = advice.Advice{}
	}
	if page.Hold.Returns.After(time.Now()) {
		view.HoldEndsAt = page.Hold.Returns
	}
	return view
}

// ReplayLink leads to the page that asks whether to replay the messages of f. The link names the queue, so that the
// user comes back here once the replay has started.
func (page queuePage) ReplayLink(f failures.Filter) string {
	return "plans/new?" + url.Values{"kind": {"replay"}, "q": {string(f)}, "broker": {page.Broker}, "queue": {page.Queue}}.Encode()
}
