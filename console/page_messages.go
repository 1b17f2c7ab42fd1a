package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/internal/operations/pasted"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
	"github.com/holdfast-mq/holdfast/triage"
)

type messageList struct {
	// Filter is the user's input. Pinned selects the messages that Count counts, and no later ones.
	Filter failures.Filter `json:"filter"`
	Pinned failures.Filter `json:"pinned"`
	UpTo   int64           `json:"upto"`
	Count  failures.Count  `json:"count"`
	Newer  failures.Count  `json:"newer,omitzero"`

	Messages []failures.Summary `json:"messages"`
	Next     int64              `json:"next,omitempty"`
	listColumns

	// These are as in [failures.Found].
	SearchedTo time.Time `json:"searched_to,omitzero"`
	Unread     int64     `json:"unread,omitempty"`
	LongBodies bool      `json:"long_bodies,omitempty"`

	UnreadableBodies int64            `json:"unreadable_bodies,omitempty"`
	Unchecked        triage.Unchecked `json:"unchecked,omitzero"`

	// ErrorText is set if the comparisons of Filter are also the text of some errors.
	ErrorText pasted.Reading `json:"error_text,omitzero"`

	// Warnings name failed messages that the store may lack.
	Warnings []string `json:"warnings,omitempty"`

	Scope coverage.Scope `json:"scope,omitzero"`

	// Returning is set if the filter looks for a certain message, which may be held or retrying.
	Returning   *returning.Matches `json:"returning,omitempty"`
	NotSearched []string           `json:"-"` // the gaps of Scope that no warning names

	// Wider lists broader filters that find something, if this one does not.
	Wider []filterSuggestion `json:"wider,omitempty"`

	Later bool `json:"-"` // it is not the first page
	May   bool `json:"-"`
}

// Again reports whether a replay of the list would send messages that have left the store before.
func (l messageList) Again() bool {
	return len((&failures.Request{Kind: failures.Replay, Filter: l.Filter}).Again()) > 0
}

type filterSuggestion struct {
	Change string          `json:"change"`
	Filter failures.Filter `json:"filter"`
	Count  failures.Count  `json:"count"`
}

func combineFilters(a, b failures.Filter) failures.Filter {
	if _, err := b.States(); err != nil { // "OR x" must not become valid
		return b
	}
	return failures.Filter(strings.TrimSpace(string(a + " " + b)))
}

func withNumber(f failures.Filter, field string, n int64) failures.Filter {
	return f.And(field, fmt.Sprint(n))
}

// listMessages lists those that match the request's filter and the page's own. New ones wait behind a link, so that rows never move.
// describe gets a list that has its messages, and shares the round trips of its columns and its count.
func (rc *requestContext) listMessages(own failures.Filter, describe func(*messageList) error) (l messageList, err error) {
	l = messageList{Filter: rc.params.filter(), UpTo: rc.params.number("upto"), Later: rc.params.number("from") != 0, May: rc.user.Role() >= Operator, Messages: []failures.Summary{}}
	if own != "" {
		l.Filter = l.Filter.Without("group") // a second one would add its messages
	}
	f := combineFilters(own, l.Filter)
	if rc.params.flag("exact") {
		return fillList(rc, l, own, f, describe)
	}
	l.ErrorText, err = pasted.Resolve(rc.ctx, rc.scoped.Messages, f, rc.findMessages)
	if err != nil {
		return l, err
	}
	if !l.ErrorText.Listed {
		return fillList(rc, l, own, f, describe)
	}
	l, err = fillList(rc, l, own, l.ErrorText.Filter, describe)
	l.Unchecked = l.ErrorText.Unchecked
	if rc.api { // a script may pass it on to a discard, without seeing that it is a guess
		l.Pinned = ""
	}
	return l, err
}

func fillList(rc *requestContext, l messageList, own, f failures.Filter, describe func(*messageList) error) (_ messageList, err error) {
	all := rc.scoped.Messages
	if l.UpTo != 0 {
		if l.Newer, err = all.Count(rc.ctx, withNumber(f, "after", l.UpTo)); err != nil {
			return l, err
		}
		f = withNumber(f, "upto", l.UpTo)
	}
	searching, left := unchecked.Collect(rc.ctx)
	found, err := rc.findMessages(searching, f, rc.params.paging())
	if err != nil {
		return l, err
	}
	l.Messages = append(l.Messages, found.Items...)
	l.Next = found.Next
	l.SearchedTo = found.SearchedTo
	l.Unread = found.Unread
	l.LongBodies = found.LongBodies
	l.UnreadableBodies = found.UnreadableBodies
	l.Unchecked = found.Unchecked
	l.Scope.AddSearch(&found)
	loadColumns := func() (err error) {
		l.listColumns, err = rc.loadColumns(f, l.Messages)
		return err
	}
	if len(found.Items) == 0 && !l.Later {
		if found.Next == 0 && !rc.params.flag("exact") { // else each suggestion would run out of time, too
			l.Wider = suggestFilters(rc, own, l.Filter)
		}
		err = loadColumns()
		return l, err
	}
	l.Pinned = f
	if !l.Later {
		l.UpTo = cmp.Or(l.UpTo, found.Items[0].Number)
	}
	if l.UpTo != 0 {
		l.Pinned = f.Pinned(time.Now(), l.UpTo)
	}
	count := func() (err error) {
		if l.Next != 0 || l.Later {
			l.Count, err = all.Count(searching, l.Pinned)
			l.Unchecked = triage.Unchecked(left.Count())
		}
		l.Count.N = max(l.Count.N, int64(len(found.Items))) // counting has a time limit
		return err
	}
	err = sqldb.Together(rc.ctx, loadColumns, count, func() error { return describe(&l) })
	return l, err
}

func (rc *requestContext) findMessages(ctx context.Context, f failures.Filter, p failures.Paging) (failures.Found, error) {
	if !rc.params.flag("whole") {
		return rc.scoped.Messages.List(ctx, f, p)
	}
	rc.changeToken = "" // each update would scan the store again
	return rc.scoped.Messages.Search(ctx, f, p)
}

func suggestFilters(rc *requestContext, own, f failures.Filter) (all []filterSuggestion) {
	try := func(change string, other failures.Filter) {
		if n, err := rc.scoped.Messages.Count(rc.ctx, combineFilters(own, other)); err == nil && n.N > 0 {
			all = append(all, filterSuggestion{change, other, n})
		}
	}
	if !f.Has("state") {
		try("in all states", f.And("state", "all"))
	}
	if parts := f.Parts(); len(parts) > 1 && len(parts) <= 4 {
		for i, part := range parts {
			try("without "+part, withoutPart(f, i))
		}
	}
	return all
}

func withoutPart(f failures.Filter, i int) failures.Filter {
	return failures.Filter(strings.Join(slices.Delete(f.Parts(), i, i+1), " "))
}

func showMessages(rc *requestContext) (messageList, error) {
	l, err := rc.listMessages("", func(*messageList) error { return nil })
	if err != nil || l.Later {
		return l, err
	}
	status, err := rc.scoped.Status(rc.ctx)
	l.Warnings = listWarnings(&status)
	ofSearch := l.Scope.NotRead
	l.Scope = rc.listScope(&status)
	l.Scope.AddGap(ofSearch...)
	if err != nil || rc.params.flag("exact") { // the command sends many such requests for one list
		return l, err
	}
	l.Returning = rc.searchReturning(l.Filter, &status.Policy)
	if l.Returning != nil {
		l.NotSearched = slices.Concat(l.Returning.NotSearched, coverage.Hidden(&status.Policy))
		l.Scope.AddGap(l.NotSearched...)
	}
	return l, err
}

func listWarnings(status *failures.Status) []string {
	return slices.Concat(status.LeftOut, status.Troubles())
}

const groupIDLength = 12

// quickSearch takes whatever somebody has pasted. If that is not a filter, it is a text to search for.
func quickSearch(rc *requestContext) (actionResult, error) {
	f, found, err := rc.searchPasted()
	if err == nil && len(found.Items) == 1 && found.Next == 0 && !comparisonLeftOut(f, found) && !rc.alsoReturning(f) {
		return actionResult{Location: fmt.Sprint("messages/", found.Items[0].Number, "?found=", url.QueryEscape(string(f)))}, nil
	}
	// Only a whole id counts: its first four characters may be an order number.
	if id := strings.TrimSpace(string(rc.params.filter())); len(found.Items) == 0 && len(id) == groupIDLength {
		if g, err := rc.scoped.Groups.Get(rc.ctx, id); err == nil {
			return actionResult{Location: "failures/" + g.ID}, nil
		}
	}
	return actionResult{Location: "messages?q=" + url.QueryEscape(string(f))}, err
}

// comparisonLeftOut reports whether the only match may not be the only one. The list says why.
func comparisonLeftOut(f failures.Filter, found failures.Found) bool {
	return found.Unchecked.Count > 0 && filter.HasOperators(string(f))
}

// maxShownBytes is how many bytes of a body or of a header a page has.
const maxShownBytes = 64 << 10

type messagePage struct {
	failures.Message
	Title   string        `json:"title"` // of its group
	Advice  advice.Advice `json:"advice,omitzero"`
	Record  triage.Entry  `json:"record"`
	Failure string        `json:"failure"`
	Older   int64         `json:"older,omitempty"` // the next message of its group

	// Payload is only for operators.
	Payload *payload `json:"payload,omitempty"`

	// Matched names the fields that have the words of the search which has led here.
	Matched []string `json:"-"`

	traceURL TraceURL
}

var stateDescriptions = map[failures.State]string{
	failures.Sent:        "has replayed it",
	failures.Retrying:    "has replayed it. The copy has failed, and its consumer will retry it",
	failures.Done:        "has replayed it. A consumer has processed the copy, or has dropped it on purpose",
	failures.FailedAgain: "has replayed it. The copy has failed again",
	failures.NoNews:      "has replayed it. Nobody has reported on the copy in time",
	failures.Discarded:   "has discarded it",
	failures.Answered:    "has answered it",
	failures.Returned:    "has put it back into the queue from which the store took it",
}

// Fate says what its plan has done with a message that no longer waits.
func (page messagePage) Fate() string { return stateDescriptions[page.State] }

type payload struct {
	Headers []header `json:"headers"`
	Body    string   `json:"body"`
	Form    string   `json:"form"` // JSON, text or hex
	Cut     bool     `json:"cut,omitempty"`

	DecodedFrom string `json:"decoded_from,omitempty"`
	Unreadable  string `json:"unreadable,omitempty"` // why decoding stopped

	// Hidden names the values that are hidden, or were until the person revealed them.
	Hidden   []string `json:"hidden,omitempty"`
	Revealed bool     `json:"revealed,omitempty"`

	// Masked also names what has only a credential masked in it. An export, a download and an edit keep those.
	Masked []string `json:"-"`

	// BodyMasked is true if the body lacks hidden values. It is then decoded, whatever its labels say.
	BodyMasked bool `json:"body_masked,omitempty"`
}

type header struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// loadedMessage is a stored message, and the same without its hidden values.
type loadedMessage struct {
	failures.Message
	redacted *broker.Stored // for downloads, edits and the command
	hidden   []string

	shown   *broker.Stored // for pages, so also without credentials
	masked  []string
	entry   triage.Entry // of shown
	failure string
}

// withoutHidden applies the store's rules.
func withoutHidden(status *failures.Status, m *broker.Stored, versions ...*broker.Message) *masked.Message {
	return masked.Of(redact.New(status.Policy.Hide.Headers, status.Policy.Hide.Fields), m, versions...)
}

// asExported keeps the credentials within texts, so that a message without hidden values stays whole.
func asExported(status *failures.Status, m *broker.Stored, versions ...*broker.Message) *masked.Message {
	return masked.ByRules(redact.New(status.Policy.Hide.Headers, status.Policy.Hide.Fields), m, versions...)
}

// bodyRedacted reports whether the body is shown without some of its values.
func (m *loadedMessage) bodyRedacted() bool {
	return !bytes.Equal(m.redacted.Message.Body, m.Stored.Message.Body)
}

func (rc *requestContext) loadMessage(number int64, status *failures.Status) (m loadedMessage, err error) {
	if m.Message, err = rc.scoped.Messages.Get(rc.ctx, number); err == nil {
		exported := asExported(status, m.Stored)
		m.redacted = exported.Stored()
		m.hidden = exported.Hidden
		shown := withoutHidden(status, m.Stored)
		m.shown = shown.Stored()
		m.masked = shown.Hidden
		m.entry = shown.Entry(triage.NewEntry(m.Stored, triage.Detail{}))
		m.failure = shown.Failure()
	}
	return m, err
}

// requestedMessage loads the message that the path names.
func (rc *requestContext) requestedMessage() (loadedMessage, error) {
	status, err := rc.scoped.BriefStatus(rc.ctx)
	if err != nil {
		return loadedMessage{}, err
	}
	return rc.loadMessage(rc.params.number("number"), &status)
}

// revealHidden is the only way to the hidden values of a message.
func (rc *requestContext) revealHidden(m *loadedMessage) error {
	return rc.revealHiddenAs("hidden values shown", m)
}

func (rc *requestContext) revealHiddenAs(action string, m *loadedMessage) error {
	if len(m.masked) == 0 || len(m.hidden) == 0 && rc.act().Why == "" {
		return nil
	}
	if rc.act().Why == "" {
		return httpErrorf(http.StatusBadRequest, "say why you need the hidden values, for the audit log")
	}
	e := failures.Event{Action: action, Message: m.Number, Broker: m.Broker, Queue: m.Queue, Group: m.Group, Count: 1, Detail: strings.Join(m.masked, ", ")}
	if err := rc.scoped.Record(rc.ctx, e, rc.act()); err != nil {
		return err
	}
	m.redacted = m.Stored
	m.shown = m.Stored
	m.entry = triage.NewEntry(m.Stored, triage.Detail{})
	m.failure = triage.Failure(m.Stored)
	return nil
}

func showMessage(rc *requestContext) (messagePage, error) {
	return buildMessagePage(rc, func(*loadedMessage) error { return nil })
}

func revealMessage(rc *requestContext) (messagePage, error) {
	return buildMessagePage(rc, rc.revealHidden)
}

func buildMessagePage(rc *requestContext, prepare func(*loadedMessage) error) (page messagePage, err error) {
	status, err := rc.scoped.BriefStatus(rc.ctx)
	if err != nil {
		return page, err
	}
	m, err := rc.loadMessage(rc.params.number("number"), &status)
	if err == nil {
		err = prepare(&m)
	}
	if err != nil {
		return page, err
	}
	s, err := rc.snapshotOfQueue(&status, &m.Summary)
	if err != nil {
		return page, err
	}
	page = messagePage{Message: m.Message, Record: m.entry, Failure: fingerprint.Shorten(m.failure, maxShownBytes), traceURL: rc.TraceURL}
	page.Record.DeletedBy = ""
	page.Matched = matchedFields(rc.params.text("found"), &m, &status.Policy, rc.canOperate(m.Broker, m.Queue))
	if rc.canOperate(m.Broker, m.Queue) {
		page.Payload = payloadOf(&m, rc.params.flag("raw"))
		if rc.params.flag("typed") {
			addPayload(&page.Record, &m, int(min(rc.params.number("bytes"), math.MaxInt32)))
		}
	}
	s.advisor.Plans = slices.DeleteFunc(s.advisor.Plans, func(p failures.Plan) bool {
		return !slices.ContainsFunc(m.Items, func(i failures.Item) bool {
			return i.Plan == p.ID && i.Mark != failures.Refused && i.Mark != failures.Skipped
		})
	})
	group := failures.Filter("").And("group", m.Group)
	siblings, err := rc.listGroups(rc.ctx, s, group.And("state", string(m.State)).And("broker", m.Broker).And("queue", m.Queue), 1)
	for _, f := range siblings.Failures {
		page.Title = f.Label()
		page.Advice = f.Advice
	}
	if m.State == failures.Waiting && len(s.advisor.Plans) > 0 {
		page.Advice = advice.ForPlan(&s.advisor.Plans[0])
	}
	older, failed := rc.scoped.Messages.List(rc.ctx, group.And("state", string(m.State)), failures.Paging{From: m.Number, Size: 1})
	for _, next := range older.Items {
		page.Older = next.Number
	}
	return page, cmp.Or(err, failed)
}

// addPayload gives a record its typed headers and its body, without hidden values.
func addPayload(record *triage.Entry, m *loadedMessage, bytes int) {
	e := triage.NewEntry(m.redacted, triage.Detail{Headers: true, Body: true, Text: true, Bytes: bytes, NoGroup: true})
	record.Headers = e.Headers
	record.Binary = e.Binary
	record.Body = e.Body
	record.BodyText = e.BodyText
	record.BodyCut = e.BodyCut
	if !m.bodyRedacted() { // else it is decoded already
		record.Decoded = e.Decoded
		record.DecodedFrom = e.DecodedFrom
		record.DecodedCut = e.DecodedCut
		record.NotDecoded = e.NotDecoded
	}
}

func payloadOf(m *loadedMessage, raw bool) *payload {
	p := &payload{Headers: []header{}, Form: "text", Hidden: m.hidden, Masked: m.masked, Revealed: m.shown == m.Stored, BodyMasked: m.bodyRedacted()}
	body, headers := m.shown.Message.Body, m.shown.Message.Headers
	if !raw {
		headers = dlqformat.DecodedHeaders(headers, body)
	}
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		p.Headers = append(p.Headers, header{name, broker.CutText(triage.Text(headers[name]), maxShownBytes)})
	}
	if !raw {
		stored := content.Decode(m.Stored.Message)
		p.DecodedFrom = stored.Form()
		if stored.Unread() != nil {
			p.Unreadable = stored.Unread().Error()
		} else if stored.Guessed && m.bodyRedacted() {
			p.Unreadable = content.ErrGuessed.Error()
		}
		if bytes.Equal(body, m.Stored.Message.Body) { // else it is decoded already
			body = stored.Text
		}
	}
	if !utf8.Valid(body) || bytes.IndexByte(body, 0) >= 0 {
		const most = maxShownBytes / 8
		p.Body = hex.Dump(body[:min(len(body), most)])
		p.Form = "hex"
		p.Cut = len(body) > most
		return p
	}
	if indented, did := msgdiff.Indented(body); did && !raw {
		body = indented
		p.Form = "JSON"
	}
	p.Body = broker.CutText(string(body[:min(len(body), maxShownBytes+utf8.UTFMax)]), maxShownBytes)
	p.Cut = len(body) > maxShownBytes
	return p
}

func downloadBody(rc *requestContext) (rawResponse, error) {
	m, err := rc.requestedMessage()
	return func() error {
		name := fmt.Sprintf("message-%d.bin", m.Number)
		if m.bodyRedacted() {
			name = fmt.Sprintf("message-%d-without-hidden-values.bin", m.Number)
		}
		rc.setAttachment(name)
		_, _ = rc.w.Write(m.redacted.Message.Body) // the client has left
		return nil
	}, err
}

// exportSummary ends an export whose filter could not check some messages.
type exportSummary struct {
	Type      string           `json:"type"`
	Unchecked triage.Unchecked `json:"unchecked"`
}

func exportMessages(rc *requestContext) (rawResponse, error) {
	status, err := rc.scoped.Status(rc.ctx)
	return rc.streamJSONLines("messages.jsonl", func(write func(any) error) error {
		searching, left := unchecked.Collect(rc.ctx)
		err := rc.scoped.Messages.Export(searching, rc.params.filter(), rc.act(), func(m *broker.Stored) error {
			shown := asExported(&status, m)
			line := shown.Entry(triage.NewEntry(m, triage.Detail{}))
			payload := triage.NewEntry(shown.Stored(), triage.Detail{Headers: true, Body: true, NoGroup: true})
			line.Headers = payload.Headers
			line.Body = payload.Body
			line.Wire = payload.Wire
			if len(shown.Hidden) > 0 {
				line.Type = "message_without_hidden_values" // so that holdfast import does not publish the masks
			}
			return write(line)
		})
		if err != nil || left.Count().Count == 0 {
			return err
		}
		return write(exportSummary{"summary", triage.Unchecked(left.Count())})
	}), err
}
