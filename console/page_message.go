package console

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/triage"
)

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

func showMessage(rc *requestContext) (messagePage, error) {
	return buildMessagePage(rc, func(*loadedMessage) error { return nil })
}

func revealMessage(rc *requestContext) (messagePage, error) {
	return buildMessagePage(rc, rc.revealHidden)
}

func buildMessagePage(rc *requestContext, prepare func(*loadedMessage) error) (page messagePage, err error) {
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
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
	older, failed := rc.scopedStore.Messages.List(rc.ctx, group.And("state", string(m.State)), failures.Paging{From: m.Number, Size: 1})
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
	p := &payload{Headers: []header{}, Form: "text", Hidden: m.hiddenNames, Masked: m.maskedNames, Revealed: m.shown == m.Stored, BodyMasked: m.bodyRedacted()}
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
