package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/internal/typed"
	"github.com/holdfast-mq/holdfast/triage"
)

type editPage struct {
	failures.Summary
	Original int64 // whose content the form has, if this is an edited copy
	Key      string
	Headers  []header
	Hearsay  bool // only the message itself says in which queue it has failed

	Republisher string // the library that needs a permission to retry the copy
	Why         string // as given for the hidden values

	// Body is only set if it is Editable. Covered means that it has hidden values, which the person must reveal first.
	Body              string
	Editable, Covered bool
}

// editableMessage loads the message that the path names, if it can still be replayed.
func editableMessage(rc *requestContext) (loadedMessage, error) {
	m, err := rc.requestedMessage()
	if err == nil && m.State != failures.Waiting {
		err = httpErrorf(http.StatusConflict, "message %d is no longer failed: plan %d has dealt with it", m.Number, m.Plan)
	}
	if err != nil {
		return m, err
	}
	return rc.withOriginalContent(m)
}

// withOriginalContent gives an edited copy that has failed the content of its original, from which a replay starts.
func (rc *requestContext) withOriginalContent(m loadedMessage) (loadedMessage, error) {
	if m.Original == 0 {
		return m, nil
	}
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err != nil {
		return m, err
	}
	original, err := rc.loadMessage(m.Original, &status)
	if err == nil && !rc.canOperate(original.Broker, original.Queue) {
		return m, rc.missingRoleError(Operator, " for the queue of its original")
	}
	original.Summary = m.Summary
	original.Original = m.Original
	return original, err
}

// changeEdit keeps the old plan's queue, so it needs the role that choosing one does.
func changeEdit(rc *requestContext) (actionResult, error) {
	old, err := rc.scopedStore.Plans.Get(rc.ctx, rc.params.number("plan"))
	if err := cmp.Or(rc.params.err, err); err != nil {
		return actionResult{}, err
	}
	if old.Queue != "" {
		rc.scopedStore = rc.storeFor(Admin)
		if rc.user.Role() < Admin {
			return actionResult{}, rc.missingRoleError(Admin, " to replay to another queue")
		}
	}
	p, err := rc.scopedStore.Plans.ChangeEdit(rc.ctx, old.ID, changeLines(rc), rc.whoAndWhy())
	return actionResult{Location: fmt.Sprint("plans/", p.ID), Plan: p.ID, Count: p.Total}, err
}

func showEditor(rc *requestContext) (editPage, error) {
	m, err := editableMessage(rc)
	if err != nil {
		return editPage{}, err
	}
	return newEditPage(&m), nil
}

func revealEditor(rc *requestContext) (editPage, error) {
	m, err := editableMessage(rc)
	if err == nil {
		err = rc.revealHidden(&m)
	}
	if err != nil {
		return editPage{}, err
	}
	page := newEditPage(&m)
	page.Why = rc.params.text("why")
	return page, nil
}

func newEditPage(m *loadedMessage) editPage {
	page := editPage{Summary: m.Summary, Original: m.Original, Key: triage.Origin(m.Stored).Key, Covered: m.bodyRedacted()}
	page.Republisher = triage.Republisher(m.Stored)
	page.Hearsay = triage.NewEntry(m.Stored, triage.Detail{}).QueueHearsay
	for _, h := range payloadOf(m, true).Headers {
		if !strings.HasPrefix(h.Name, broker.HeaderPrefix) {
			page.Headers = append(page.Headers, h)
		}
	}
	if !page.Covered {
		if body := content.Decode(m.Stored.Message); body.Editable() {
			page.Body, page.Editable = bodyToTextarea(body.Text)
		}
	}
	return page
}

// bodyToTextarea returns a body for a text area, unless a browser would change it by itself.
func bodyToTextarea(body []byte) (text string, ok bool) {
	indented, _ := msgdiff.Indented(body)
	text = string(indented)
	if len(text) > failures.MaxEdit || strings.Contains(text, "\r") || escapeInvisible(text) != text {
		return "", false
	}
	return text, true
}

// bodyFromTextarea undoes what bodyToTextarea and the browser have done.
func bodyFromTextarea(text string, original []byte) []byte {
	text = strings.ReplaceAll(text, "\r\n", "\n")
	if was, _ := bodyToTextarea(original); text == was {
		return original
	}
	var compact bytes.Buffer
	if _, indented := msgdiff.Indented(original); indented && !bytes.Contains(bytes.TrimSpace(original), []byte("\n")) && json.Compact(&compact, []byte(text)) == nil {
		return compact.Bytes()
	}
	return []byte(text)
}

// auditHiddenEdit logs an edit that replaces hidden values. Whether it changes anything tells whether they were guessed.
func auditHiddenEdit(rc *requestContext, m *loadedMessage) error {
	set := strings.Join(rc.params.form["set"], "\n")
	if m.bodyRedacted() && strings.Contains(rc.params.text("body"), redact.Mask) || strings.Contains(set, "="+redact.Mask) {
		return httpErrorf(http.StatusBadRequest, "the edit has %s in the place of a value, and the consumer would get that: reveal the values, and edit those", redact.Mask)
	}
	if m.bodyRedacted() && rc.params.form.Has("body") || slices.ContainsFunc(m.hiddenNames, func(name string) bool {
		header, is := strings.CutPrefix(name, "header ")
		return is && strings.Contains(set, header)
	}) {
		return rc.revealHiddenAs("hidden values edited", m)
	}
	return nil
}

func planEdit(rc *requestContext) (actionResult, error) { return rc.createPlan(editRequest) }

func editRequest(rc *requestContext) (failures.Request, error) {
	m, err := editableMessage(rc)
	if err == nil {
		err = auditHiddenEdit(rc, &m)
	}
	if err != nil {
		return failures.Request{}, err
	}
	e := triage.Edit{Body: m.Stored.Message.Body, Headers: map[string]any{}}
	maps.Copy(e.Headers, m.Stored.Message.Headers)
	if rc.params.form.Has("body") {
		e.Body = editedText(rc, m.Stored.Message)
	}
	if !utf8.Valid(e.Body) && utf8.Valid(m.Stored.Message.Body) { // an approver could not read it
		return failures.Request{}, httpErrorf(http.StatusBadRequest, "the edited body is not valid UTF-8")
	}
	if err := editHeaders(rc, m.Stored.Message, e.Headers); err != nil {
		return failures.Request{}, err
	}
	if e.Body, err = content.Encode(m.Stored.Message, e.Body, e.Headers); err != nil {
		return failures.Request{}, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	what, key := msgdiff.Summary(m.Stored, e), strings.TrimSpace(rc.params.text("key"))
	if key == triage.Origin(m.Stored).Key {
		key = ""
	} else if key != "" {
		what = strings.TrimPrefix(what+", key", ", ")
	}
	if what == "" {
		return failures.Request{}, httpErrorf(http.StatusBadRequest, "nothing was changed: to send the message as it is, replay it")
	}
	return failures.Request{
		Kind: failures.Replay, Filter: withNumber("", "number", m.Number),
		Edit: &failures.Edit{Body: e.Body, Headers: e.Headers, Key: key, What: what},
	}, nil
}

func editedText(rc *requestContext, m *broker.Message) []byte {
	if rc.isAPI {
		return []byte(rc.params.text("body"))
	}
	return bodyFromTextarea(rc.params.text("body"), content.Decode(m).Text)
}

func editHeaders(rc *requestContext, m *broker.Message, headers map[string]any) (err error) {
	for _, name := range rc.params.form["remove"] {
		if err := checkHeader(m, name); err != nil {
			return err
		}
		delete(headers, name)
	}
	for line := range strings.Lines(strings.Join(rc.params.form["set"], "\n")) {
		name, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), "=")
		name = strings.TrimSpace(name)
		if name == "" && !ok {
			continue
		}
		if !ok || name == "" {
			return httpErrorf(http.StatusBadRequest, "set a header as NAME=VALUE")
		}
		if err := checkHeader(m, name); err != nil {
			return err
		}
		if headers[name], err = typed.ParseLike(headers[name], value); err != nil {
			return httpErrorf(http.StatusBadRequest, "header %.60q keeps its type: %v; to make it text, also remove it", name, err)
		}
	}
	return nil
}

func checkHeader(m *broker.Message, name string) error {
	if strings.HasPrefix(strings.ToLower(name), broker.HeaderPrefix) {
		return httpErrorf(http.StatusBadRequest, "you can change the message's own headers, but not those of Holdfast")
	}
	if err := msgdiff.CheckHeader(m, name); err != nil {
		return httpErrorf(http.StatusBadRequest, "%v", err)
	}
	return nil
}

// editDiff shows an edit to an operator, without hidden values.
func (rc *requestContext) editDiff(p *failures.Plan, status *failures.Status) ([]string, error) {
	if p.Edit == nil {
		return rc.scopedStore.Plans.SampleDiff(rc.ctx, p.ID)
	}
	items, err := rc.scopedStore.Plans.Items(rc.ctx, p.ID, false, failures.Paging{Size: 1})
	if err != nil || len(items.Items) == 0 {
		return nil, err
	}
	m, err := rc.loadMessage(items.Items[0].Number, status)
	if err != nil || !rc.canOperate(m.Broker, m.Queue) {
		return nil, err
	}
	if p.FromOriginals > 0 {
		if m, err = rc.withOriginalContent(m); err != nil {
			return nil, err
		}
	}
	dlqformat.RestoreSQSNumbers(p.Edit.Headers, m.Stored.Native)
	edited := content.Edited(m.Stored.Message, p.Edit.Body, p.Edit.Headers)
	changed := *m.Stored
	changed.Message = edited
	before := maskForDisplay(status, m.Stored, edited).Stored()
	after := maskForDisplay(status, &changed, m.Stored.Message).Stored()
	if p.Kind == failures.Answer {
		return msgdiff.All(&broker.Stored{Message: &broker.Message{}}, triage.Edit{Body: after.Message.Body}), nil
	}
	var lines []string
	if p.Edit.Key != "" {
		lines = []string{"- key: " + triage.Origin(m.Stored).Key, "+ key: " + p.Edit.Key}
	}
	for _, line := range msgdiff.All(before, triage.Edit{Body: after.Message.Body, Headers: after.Message.Headers}) {
		lines = append(lines, strings.ReplaceAll(line, "\n", `\n`)) // a line break in a header must not pass for another change
	}
	if !status.Policy.Hide.Same(m.Stored.Message, edited) || !masked.SameCredentials(m.Stored.Message, edited) {
		lines = append(lines, "+ Hidden values change, too.")
	}
	return lines, nil
}
