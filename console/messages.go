package console

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/advice"
	"github.com/holdfast-mq/holdfast/internal/difference"
	"github.com/holdfast-mq/holdfast/triage"
)

type messageList struct {
	// Filter is what the person has typed. Pinned selects the messages that Count counts, and no later ones.
	Filter failures.Filter `json:"filter"`
	Pinned failures.Filter `json:"pinned"`
	UpTo   int64           `json:"upto"`
	Count  failures.Count  `json:"count"`
	Newer  failures.Count  `json:"newer,omitzero"`

	Messages []failures.Summary `json:"messages"`
	Next     int64              `json:"next,omitempty"`

	// These are as in [failures.Found].
	SearchedTo time.Time `json:"searched_to,omitzero"`
	Unread     int64     `json:"unread,omitempty"`
	LongBodies bool      `json:"long_bodies,omitempty"`

	// Wider are similar filters that find something, if this one does not.
	Wider []wider `json:"wider,omitempty"`

	Later bool `json:"-"` // it is not the first page
	May   bool `json:"-"`
}

// Again reports whether a replay of the list would send messages that have left the store before.
func (l messageList) Again() bool {
	return len((&failures.Request{Kind: failures.Replay, Filter: l.Filter}).Again()) > 0
}

type wider struct {
	Change string          `json:"change"`
	Filter failures.Filter `json:"filter"`
	Count  failures.Count  `json:"count"`
}

func both(a, b failures.Filter) failures.Filter {
	return failures.Filter(strings.TrimSpace(string(a + " " + b)))
}

func numbered(f failures.Filter, field string, n int64) failures.Filter {
	return f.And(field, fmt.Sprint(n))
}

// messages lists those that match the request's filter and the page's own. New ones wait behind a link, so that rows never move.
func (v *visit) messages(own failures.Filter) (l messageList, err error) {
	l = messageList{Filter: v.filter(), UpTo: v.number("upto"), Later: v.number("from") != 0, May: v.you.Role() >= Operator, Messages: []failures.Summary{}}
	if own != "" {
		l.Filter = l.Filter.Without("group") // a second one would add its messages
	}
	f, all := both(own, l.Filter), v.mine.Messages
	if l.UpTo != 0 {
		if l.Newer, err = all.Count(v.ctx, numbered(f, "after", l.UpTo)); err != nil {
			return l, err
		}
		f = numbered(f, "upto", l.UpTo)
	}
	found, err := all.List(v.ctx, f, v.paging())
	if err != nil {
		return l, err
	}
	l.Messages, l.Next = append(l.Messages, found.Items...), found.Next
	l.SearchedTo, l.Unread, l.LongBodies = found.SearchedTo, found.Unread, found.LongBodies
	if len(found.Items) == 0 && !l.Later {
		l.Wider = v.wider(own, l.Filter)
		return l, nil
	}
	if l.Pinned = f; !l.Later {
		l.UpTo = cmp.Or(l.UpTo, found.Items[0].Number)
	}
	if l.UpTo != 0 {
		l.Pinned = f.Pinned(time.Now(), l.UpTo)
	}
	if l.Count.N = int64(len(found.Items)); l.Next != 0 || l.Later {
		l.Count, err = all.Count(v.ctx, l.Pinned)
	}
	return l, err
}

func (v *visit) wider(own, f failures.Filter) (all []wider) {
	try := func(change string, other failures.Filter) {
		if n, err := v.mine.Messages.Count(v.ctx, both(own, other)); err == nil && n.N > 0 {
			all = append(all, wider{change, other, n})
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

func showMessages(v *visit) (messageList, error) { return v.messages("") }

const groupIDLength = 12

// find takes whatever somebody has pasted. If that is not a filter, it is a text to search for.
func find(v *visit) (done, error) {
	var f failures.Filter
	var found failures.Found
	err := failures.ErrInvalid
	for _, try := range []failures.Filter{v.filter(), failures.Filter("").And("", string(v.filter()))} {
		if errors.Is(err, failures.ErrInvalid) {
			if f = try; !f.Has("state") {
				f = f.And("state", "all")
			}
			found, err = v.mine.Messages.List(v.ctx, f, failures.Paging{Size: 1})
		}
	}
	if err == nil {
		err = v.checkPasted(found)
	}
	if err == nil && len(found.Items) == 1 && found.Next == 0 {
		return done{Location: fmt.Sprint("messages/", found.Items[0].Number)}, nil
	}
	// Only a whole id counts: its first four characters may be an order number.
	if id := strings.TrimSpace(string(v.filter())); len(found.Items) == 0 && len(id) == groupIDLength {
		if g, err := v.mine.Groups.Get(v.ctx, id); err == nil {
			return done{Location: "failures/" + g.ID}, nil
		}
	}
	return done{Location: "messages?q=" + url.QueryEscape(string(f))}, err
}

// mostShown is how many bytes of a body or of a header a page has.
const mostShown = 64 << 10

type messagePage struct {
	failures.Message
	Title   string        `json:"title"` // of its group
	Advice  advice.Advice `json:"advice,omitzero"`
	Record  triage.Entry  `json:"record"`
	Failure string        `json:"failure"`
	Older   int64         `json:"older,omitempty"` // the next message of its group

	// Payload is only for operators.
	Payload *payload `json:"payload,omitempty"`
}

var fates = map[failures.State]string{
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
func (page messagePage) Fate() string { return fates[page.State] }

type payload struct {
	Headers []header `json:"headers"`
	Body    string   `json:"body"`
	Form    string   `json:"form"` // JSON, text or hex
	Cut     bool     `json:"cut,omitempty"`

	// Hidden names the values that are hidden, or were until the person revealed them.
	Hidden   []string `json:"hidden,omitempty"`
	Revealed bool     `json:"revealed,omitempty"`
}

type header struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// opened is a stored message, and the same without its hidden values.
type opened struct {
	failures.Message
	shown  *broker.Stored
	hidden []string
}

// covered reports whether the body is shown without some of its values.
func (m *opened) covered() bool { return !bytes.Equal(m.shown.Message.Body, m.Stored.Message.Body) }

func (v *visit) open(number int64, status *failures.Status) (m opened, err error) {
	if m.Message, err = v.mine.Messages.Get(v.ctx, number); err == nil {
		m.shown, m.hidden = status.Policy.Hide.Apply(m.Stored)
	}
	return m, err
}

// requested opens the message that the path names.
func (v *visit) requested() (opened, error) {
	status, err := v.mine.Status(v.ctx)
	if err != nil {
		return opened{}, err
	}
	return v.open(v.number("number"), &status)
}

// uncover is the only way to the hidden values of a message.
func (v *visit) uncover(m *opened) error { return v.uncoverAs("hidden values shown", m) }

func (v *visit) uncoverAs(action string, m *opened) error {
	if len(m.hidden) == 0 {
		return nil
	}
	if v.act().Why == "" {
		return refuse(http.StatusBadRequest, "say why you need the hidden values, for the audit log")
	}
	e := failures.Event{Action: action, Message: m.Number, Queue: m.Queue, Group: m.Group, Count: 1, Detail: strings.Join(m.hidden, ", ")}
	if err := v.mine.Record(v.ctx, e, v.act()); err != nil {
		return err
	}
	m.shown = m.Stored
	return nil
}

func showMessage(v *visit) (messagePage, error) { return v.message(func(*opened) error { return nil }) }

func reveal(v *visit) (messagePage, error) { return v.message(v.uncover) }

func (v *visit) message(prepare func(*opened) error) (page messagePage, err error) {
	s, status, err := v.situation()
	if err != nil {
		return page, err
	}
	m, err := v.open(v.number("number"), &status)
	if err == nil {
		err = prepare(&m)
	}
	if err != nil {
		return page, err
	}
	page = messagePage{Message: m.Message, Record: triage.NewEntry(m.Stored, triage.Detail{}), Failure: broker.CutText(triage.Failure(m.Stored), mostShown)}
	if page.Record.DeletedBy = ""; v.operates(m.Queue) {
		page.Payload = payloadOf(&m, v.flag("raw"))
	}
	s.advisor.Plans = slices.DeleteFunc(s.advisor.Plans, func(p failures.Plan) bool {
		return !slices.ContainsFunc(m.Items, func(i failures.Item) bool {
			return i.Plan == p.ID && i.Mark != failures.Refused && i.Mark != failures.Skipped
		})
	})
	group := failures.Filter("").And("group", m.Group)
	siblings, err := v.failures(s, group.And("state", string(m.State)).And("broker", m.Broker).And("queue", m.Queue), 1)
	for _, f := range siblings.Failures {
		page.Title, page.Advice = f.Title, f.Advice
	}
	if m.State == failures.Waiting && len(s.advisor.Plans) > 0 {
		page.Advice = advice.ForPlan(&s.advisor.Plans[0])
	}
	older, failed := v.mine.Messages.List(v.ctx, group.And("state", string(m.State)), failures.Paging{From: m.Number, Size: 1})
	for _, next := range older.Items {
		page.Older = next.Number
	}
	return page, cmp.Or(err, failed)
}

func payloadOf(m *opened, raw bool) *payload {
	p := &payload{Headers: []header{}, Form: "text", Hidden: m.hidden, Revealed: len(m.hidden) > 0 && m.shown == m.Stored}
	body, headers := m.shown.Message.Body, m.shown.Message.Headers
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		p.Headers = append(p.Headers, header{name, broker.CutText(triage.Text(headers[name]), mostShown)})
	}
	if !utf8.Valid(body) || bytes.IndexByte(body, 0) >= 0 {
		const most = mostShown / 8
		p.Body, p.Form, p.Cut = hex.Dump(body[:min(len(body), most)]), "hex", len(body) > most
		return p
	}
	if indented, did := difference.Indented(body); did && !raw {
		body, p.Form = indented, "JSON"
	}
	p.Body, p.Cut = broker.CutText(string(body[:min(len(body), mostShown+utf8.UTFMax)]), mostShown), len(body) > mostShown
	return p
}

func saveBody(v *visit) (own, error) {
	m, err := v.requested()
	return func() error {
		name := fmt.Sprintf("message-%d.bin", m.Number)
		if m.covered() {
			name = fmt.Sprintf("message-%d-without-hidden-values.bin", m.Number)
		}
		v.attach(name)
		_, _ = v.w.Write(m.shown.Message.Body) // the client has left
		return nil
	}, err
}

func export(v *visit) (own, error) {
	status, err := v.mine.Status(v.ctx)
	return v.lines("messages.jsonl", func(write func(any) error) error {
		return v.mine.Messages.Export(v.ctx, v.filter(), v.act(), func(m *broker.Stored) error {
			shown, hidden := status.Policy.Hide.Apply(m)
			line, payload := triage.NewEntry(m, triage.Detail{}), triage.NewEntry(shown, triage.Detail{Headers: true, Body: true})
			if line.Headers, line.Body = payload.Headers, payload.Body; len(hidden) > 0 {
				line.Type = "message_without_hidden_values" // so that holdfast import does not publish the masks
			}
			return write(line)
		})
	}), err
}
