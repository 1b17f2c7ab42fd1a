package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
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
	Error      string           // of one of them
	OffersRead bool             // the broker bills each read, so the page offers one instead of making it
	LeftOut    []failed.NotRead // why a read has left them out
}

// addErrors fills page.Errors. s has only this queue.
func (page *queuePage) addErrors(rc *requestContext, status *failures.Status, s *snapshot) error {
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
	const anyNumber = 0 // the page of one queue reads its hold, however long
	list, err := rc.listerReadingUpTo(anyNumber, s).Groups(rc.ctx, failed.GroupQuery{Filter: errs.Filter, Limit: maxErrorCards, NewFirst: true})
	if err != nil {
		return err
	}
	s.recount(list.Answer) // so that the heading agrees with the cards
	page.AllFailed = page.Status.Failed
	groups := rc.newGroupList(s.advisor, errs.Filter, list)
	rc.addSplitValues(groups.Failures)
	errs.Count = list.Read().N
	errs.addUnreadHeld(list.Answer, s.queues[0])
	errs.Groups = groups.Total
	sortByUrgency(groups.Failures)
	errs.setSinceAndRelease(groups.Failures)
	return errs.addCards(rc, groups.Failures, status)
}

// addUnreadHeld records the held messages of q that no card counts.
func (e *queueErrors) addUnreadHeld(answer failed.Answer, q queueStatus) {
	if q.failedInHold() <= 0 { // if they could not be counted, the queue's figures say so
		return
	}
	for _, n := range answer.HeldNotRead() {
		e.UnreadHeld.Count += max(n.Failed, 0)
		e.UnreadHeld.Error = q.Hold.Error
		if answer.OffersRead {
			e.UnreadHeld.OffersRead = true
			e.Count += max(n.Failed, 0)
			continue
		}
		e.UnreadHeld.LeftOut = append(e.UnreadHeld.LeftOut, n)
		e.MayLackHeld = e.MayLackHeld || !n.StaysHeld
	}
}

// setSinceAndRelease sets Since and Release from the first of the groups, if that one is new and its times are known. It
// does not take the oldest failure of all, since an old error would hide when the present problem began.
func (e *queueErrors) setSinceAndRelease(groups []advisedGroup) {
	if len(groups) == 0 || groups[0].Undated || !groups[0].New {
		return
	}
	var all failures.Span
	for _, span := range groups[0].Spans {
		all = failed.JoinSpans(all, span)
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

// A group's card shows a sample of its messages: the stack frames, a body, and the values that they share. The messages
// may be stored or held.

const (
	maxCardFrames       = 5    // stack frames of an error
	maxCardErrorLines   = 6    // of an error without frames
	maxCardTextBytes    = 2000 // of a body, or of such an error
	maxCardSharedFields = 3    // fields that all messages share
	maxComparedMessages = 30   // stored messages that are compared
)

// errorSample shows one failed message of a group, and what the others share with it. Only operators get the body and
// the values.
type errorSample struct {
	Frames []fingerprint.Frame // those of the service's own code
	Error  string              // the beginning of the error, if there are no Frames
	Body   string
	Common *columns.Common // the fields that the compared messages have in common
	Lead   *columns.Lead   // for a group without an error: a value that most messages have, as a hint at the cause
	Number int64           // of the message in the store, or 0
}

// Shared returns the first few fields that have the same value in all compared messages. It leaves out a routing key
// that only repeats the queue's name.
func (s errorSample) Shared(queue string) []columns.Field {
	if s.Common == nil {
		return nil
	}
	repeatsQueue := func(f columns.Field) bool { return f.Name == "key" && f.Values[0].Value == queue }
	shared := slices.DeleteFunc(slices.Clone(s.Common.Shared), repeatsQueue)
	return shared[:min(len(shared), maxCardSharedFields)]
}

// LeadUnlessShared returns Lead, unless [errorSample.Shared] already shows its field.
func (s errorSample) LeadUnlessShared(queue string) *columns.Lead {
	if s.Lead == nil || slices.ContainsFunc(s.Shared(queue), func(f columns.Field) bool { return f.Name == s.Lead.Field() }) {
		return nil
	}
	return s.Lead
}

// setError takes the stack frames from an error's text, or else its first lines. A message without an error has a
// placeholder as its text, which is not shown.
func (s *errorSample) setError(text string) {
	s.Frames = fingerprint.OwnFrames(text, maxCardFrames)
	if len(s.Frames) == 0 && !strings.HasPrefix(text, fingerprint.Unexplained) {
		s.Error = truncate(maxCardTextBytes, fingerprint.Excerpt(text, maxCardErrorLines))
	}
}

// WithoutRepeating returns the sample to show below a title. It drops Error if that would only repeat the title.
func (s errorSample) WithoutRepeating(title string) errorSample {
	if fingerprint.ShortTitle(s.Error) == fingerprint.ShortTitle(title) {
		s.Error = ""
	}
	return s
}

// setBody puts JSON on one line, with a space after each comma and colon. The browser can then wrap it, and a small box
// shows many fields.
func (s *errorSample) setBody(text string) {
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(text)) == nil {
		text = jsonToken.ReplaceAllStringFunc(compact.String(), spaceAfterSeparator)
	}
	s.Body = truncate(maxCardTextBytes, text)
}

// jsonToken matches a comma, a colon, or a whole string, so that the commas and colons within strings are skipped.
var jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[,:]`)

func spaceAfterSeparator(token string) string {
	if len(token) == 1 { // a string has at least its two quotes
		return token + " "
	}
	return token
}

// sampleOf makes the sample for a group's card. f selects the group's messages. It compares held and stored messages,
// but shows a stored one if it can, because the card can link to that one's page.
func (rc *requestContext) sampleOf(g *advisedGroup, f failures.Filter, status *failures.Status) (s errorSample, err error) {
	rows := s.fillFromHeld(rc, g)
	if !g.IsOnlyHeld() {
		err = s.fillFromStore(rc, f, status, rows)
	}
	hasMore := int64(len(rows)) < g.Count
	s.Common = columns.Compare(rows, hasMore)
	s.Lead = columns.FindLead(g.Title, rows, g.Count)
	return s, err
}

// fillFromHeld shows a held message of the group: each example replaces the one before. It returns the fields of all
// examples that the user may see, for the comparison. The key of a row is usually a stored message's number. Held
// messages have none, so they get negative keys.
func (s *errorSample) fillFromHeld(rc *requestContext, g *advisedGroup) map[int64]columns.Row {
	rows := map[int64]columns.Row{}
	for _, example := range g.heldExamples {
		s.setError(example.Error)
		if !rc.canOperate(example.Source.Broker, example.Source.Queue) {
			continue
		}
		s.setBody(example.Body)
		for _, row := range example.Fields {
			rows[int64(-1-len(rows))] = row
		}
	}
	return rows
}

// fillFromStore replaces s with one of the newest stored messages, and adds the fields of all of those to rows.
func (s *errorSample) fillFromStore(rc *requestContext, f failures.Filter, status *failures.Status, rows map[int64]columns.Row) error {
	newest, err := rc.scopedStore.Messages.List(rc.ctx, f, failures.Paging{Size: maxComparedMessages})
	if err == nil && rc.user.Role() >= Operator {
		var stored map[int64]columns.Row
		stored, err = rc.storeFor(Operator).Messages.Fields(rc.ctx, newest.Items)
		maps.Copy(rows, stored)
	}
	if err == nil {
		err = s.fillFromNewest(rc, newest.Items, status)
	}
	// If the store is a temporary copy, a replay may just have removed the messages.
	if errors.Is(err, failures.ErrNotFound) {
		return nil
	}
	return err
}

// fillFromNewest replaces s with the first of these messages that is not large. An open page is fetched again and
// again, and would load a large one each time.
func (s *errorSample) fillFromNewest(rc *requestContext, newest []failures.Summary, status *failures.Status) error {
	i := slices.IndexFunc(newest, func(m failures.Summary) bool { return m.Size <= failures.MaxEdit })
	if i < 0 {
		return nil
	}
	m, err := rc.loadMessage(newest[i].Number, status)
	if err == nil {
		*s = rc.sampleOfMessage(&m)
	}
	return err
}

func (rc *requestContext) sampleOfMessage(m *loadedMessage) errorSample {
	s := errorSample{Number: m.Number}
	s.setError(m.failure)
	if rc.canOperate(m.Broker, m.Queue) {
		const raw = false
		s.setBody(payloadOf(m, raw).Body)
	}
	return s
}

// errorCard is the card of one group on a queue's page.
type errorCard struct {
	advisedGroup
	Filter failures.Filter // selects the group's failed messages in this queue
	Sample *errorSample    // nil after the first maxFullCards
}

// IsUrgent is false for an error that is old, muted or resolved.
func (c errorCard) IsUrgent() bool { return c.urgency() >= urgencyRecurring }

// The Replay button of a queue's page needs a filter for that queue's failed messages. Usually each message names the
// queue in which it has failed, and queue:NAME selects it. But some dead letters name no queue, or only a topic. Those
// are selected by place:NAME, the failure queue in which they were found.

func filterOfQueue(source incident.Source) failures.Filter {
	return failures.Filter("").And("queue", source.Queue).And("broker", source.Broker)
}

// copiedDeadLetterQueues returns the dead-letter queues of s if the store is a temporary copy, and nil otherwise. On a
// copy, their messages count for s, whichever queue they name.
func (rc *requestContext) copiedDeadLetterQueues(s *queuestate.Status) []string {
	if rc.Mirror == nil {
		return nil
	}
	return s.DeadLetterQueues
}

// failedFilter returns the filter for the failed messages of the queue s, as its Replay button takes them.
func (rc *requestContext) failedFilter(s *queuestate.Status) failures.Filter {
	if copied := rc.copiedDeadLetterQueues(s); len(copied) > 0 {
		f := filterOfQueueOrFailureQueues(s.Queue, copied).And("broker", s.Broker)
		for _, ambiguous := range s.Unnamed { // dead letters that name no queue, and may be another service's
			f = failures.Filter(filter.Append(string(f), "NOT ("+string(filterOfUnnamed(ambiguous))+")"))
		}
		return f
	}
	var ownFailureQueues []string
	// Adopted are stored dead letters that count for the queue, although they do not name it.
	for _, adopted := range s.FailedParts.Adopted {
		if adopted.Topic == "" { // they name no queue at all; the filter leaves out those that name a topic
			ownFailureQueues = append(ownFailureQueues, adopted.Place)
		}
	}
	if len(ownFailureQueues) > 0 {
		// A message's claim to have failed in a queue may lack proof. A replay believes it only if one part of its
		// filter names nothing but queues. The two calls of And("queue", ...) add such a part: "this queue, or none".
		return filterOfQueueOrFailureQueues(s.Queue, ownFailureQueues).And("queue", s.Queue).And("queue", "").And("broker", s.Broker)
	}
	return filterOfQueue(s.Source)
}

// filterOfUnnamed selects dead letters that name no queue, or only a topic, in one failure queue.
func filterOfUnnamed(unnamed queues.UnnamedLetters) failures.Filter {
	return failures.Filter("").And("place", unnamed.Place).And("queue", unnamed.Topic)
}

// DeadLettersLink leads to the list of some dead letters that the queue's Replay leaves out.
func (page queuePage) DeadLettersLink(letters queues.UnnamedLetters) string {
	return "messages?" + url.Values{"q": {string(filterOfUnnamed(letters).And("broker", page.Broker))}}.Encode()
}

func filterOfQueueOrFailureQueues(queue string, failureQueues []string) failures.Filter {
	parts := []string{filter.Part("queue", queue)}
	for _, name := range failureQueues {
		parts = append(parts, filter.Part("place", name))
	}
	return failures.Filter("(" + strings.Join(parts, " OR ") + ")")
}

// A message that is still being retried is not in the failure store, so its error has no card on the queue's page. The
// page lists such errors separately. It takes them from the consumers' reports and, where those lack a text, from the
// messages in the delay and hold queues on the broker.

const maxRetryingErrors = 3

// lacksErrorText reports whether messages fail, and the page has no text for their error. Only the retrying messages on
// the broker can then say why.
func (page *queuePage) lacksErrorText() bool {
	hasErrorCard := func(c queuestate.Cause) bool {
		return slices.ContainsFunc(page.Errors.Cards, func(card errorCard) bool { return card.ID == c.Group })
	}
	// Causes are the errors that the consumers report.
	unexplained := slices.ContainsFunc(page.Causes, func(c queuestate.Cause) bool { return c.Title == "" && !hasErrorCard(c) })
	attemptsFail := page.State == queuestate.Failing && !page.NewDeadLetters
	mayHaveRetries := attemptsFail || page.Retrying > 0 || page.Held > 0
	failsWithoutCard := mayHaveRetries && len(page.Errors.Cards) == 0
	return !page.State.Well() && (unexplained || failsWithoutCard)
}

// findRetrying searches a queue's delay and hold queues, or returns a recent result. It checks no permission, so the
// caller must know that the user may see the queue.
func findRetrying(rc *requestContext, queue incident.Source, policy *failures.Policy) *retryingMessages {
	rules := maskingRules(policy)
	if found := rc.retrying.get(queue, rules); found != nil {
		return found
	}
	i := slices.IndexFunc(rc.Brokers, func(b Broker) bool { return b.Name == queue.Broker })
	if i < 0 || rc.isTemporary() {
		return &retryingMessages{Matches: returning.Unsearched("this console does not read them")}
	}
	b := &rc.Brokers[i]
	toSearch := returning.Source{Broker: queue.Broker, Queue: queue.Queue, Driver: b.Driver, Listed: b.listedQueueNames(), Counted: b.listedMessageCounts()}
	found := &retryingMessages{Matches: returning.Search(rc.ctx, filterOfQueue(queue), policy, []returning.Source{toSearch}), At: time.Now(), rules: rules}
	if rc.ctx.Err() == nil { // do not cache a search that was cut short
		rc.retrying.put(queue, found)
	}
	return found
}

// retryingMessages is the result of a search for one queue's retrying and held messages. It has no headers or bodies,
// so all users share it.
type retryingMessages struct {
	*returning.Matches
	At    time.Time
	rules string // the maskingRules by which its errors were masked
}

// Errors returns an example of each of the latest errors.
func (r *retryingMessages) Errors() (examples []string) {
	if r == nil {
		return nil
	}
	seen := map[string]bool{}
	for _, m := range r.Messages {
		if id := fingerprint.ID(m.Error); m.Error != "" && !seen[id] && len(examples) < maxRetryingErrors {
			seen[id] = true
			examples = append(examples, m.Error)
		}
	}
	return examples
}

// retryingCache has the last search for each queue.
type retryingCache struct {
	mu      sync.Mutex
	byQueue map[incident.Source]*retryingMessages
}

// get returns the last search for a queue, or nil. It first drops all that are too old, or were masked by other rules.
func (c *retryingCache) get(source incident.Source, rules string) *retryingMessages {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byQueue, func(_ incident.Source, r *retryingMessages) bool {
		age := time.Since(r.At)
		isOld := age > failed.ReadLifetime || (r.Searched == 0 && age > failed.ShortReadLifetime) // the first failures may be on their way
		return isOld || r.rules != rules
	})
	return c.byQueue[source]
}

func (c *retryingCache) put(source incident.Source, r *retryingMessages) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byQueue == nil {
		c.byQueue = map[incident.Source]*retryingMessages{}
	}
	c.byQueue[source] = r
}

// retryingError is an error of recent attempts, whose messages are still being retried.
type retryingError struct {
	Group    string // the error's fingerprint
	Text     string
	Attempts int64 // 0 if no consumer reports them

	isFromMessage bool // Text comes from a message on the broker, and not from a consumer's report
}

// RetryingErrors joins the errors that the consumers report (Causes) with those found in retrying messages. It leaves
// out the errors that have a card.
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

// withErrorText adds the text of a retrying message's error to all. If a consumer has reported that error, its entry
// gets the text. Otherwise the text gets a new entry.
//
// The text has no stack frames, so its fingerprint may differ from the reported one. If just one error was reported,
// the text is therefore taken to be that one's.
func withErrorText(all []retryingError, text string) []retryingError {
	i := slices.IndexFunc(all, func(r retryingError) bool { return r.Group == fingerprint.ID(text) })
	if i < 0 && len(all) == 1 && !all[0].isFromMessage {
		i = 0 // the only reported error
	}
	if i < 0 {
		return append(all, retryingError{Group: fingerprint.ID(text), Text: text, isFromMessage: true})
	}
	all[i].Text = text
	all[i].isFromMessage = true
	return all
}

// hasError reports whether the card's title is that of this error.
func (c errorCard) hasError(text string) bool {
	return fingerprint.ShortTitle(cmp.Or(c.Title, c.Headline)) == fingerprint.ShortTitle(fingerprint.Title(text))
}
