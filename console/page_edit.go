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

// This file has the form in which an operator changes one failed message before they replay it. edit_request.go turns
// the submitted form into a plan, and edit_diff.go shows that plan's changes.

type editPage struct {
	failures.Summary
	Original int64    // if the message is an edited copy that has failed: the number of its original, which the form has
	Key      string   // the routing key
	Headers  []header // without those of Holdfast
	Hearsay  bool     // only the message itself names the queue in which it has failed, and its producer could forge that

	Republisher string // a library, such as Celery, that needs a permission on the broker to retry the copy
	Why         string // the reason that the user has given for revealing the hidden values

	// Body is only set if it is Editable. Covered means that it has hidden values, which the user must reveal first.
	Body string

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

// withOriginalContent handles a message that is an edited copy, and has failed too. A new replay starts from the
// original, so that it does not deliver the wrong edit again. So the result has the original's content, and m's number
// and state. Any other message is returned as it is.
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

// changeEdit replaces a plan that edits messages by one with other changes. If the old plan sends them to a queue of
// somebody's choice, so does the new one. It then needs an admin, as choosing that queue did.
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

// revealEditor is [showEditor] with the hidden values.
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

// bodyToTextarea returns a body for a text area, indented if it is JSON. ok is false if it is too large, or would not
// come back unchanged: a browser rewrites carriage returns, and [escapeInvisible] rewrites invisible characters.
func bodyToTextarea(body []byte) (text string, ok bool) {
	indented, _ := msgdiff.Indented(body)
	text = string(indented)
	if len(text) > failures.MaxEdit || strings.Contains(text, "\r") || escapeInvisible(text) != text {
		return "", false
	}
	return text, true
}

// bodyFromTextarea undoes what [bodyToTextarea] and the browser have done. JSON that was on one line goes back on one.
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

// auditHiddenEdit refuses an edit that still has a mask in it, and logs one that replaces hidden values as it would log
// revealing them. An edit that changes nothing is refused, so a user could otherwise test guesses at a hidden value
// without a trace.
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

// editRequest is the [requestReader] for a replay of one message with a new body, other headers or another routing key.
func editRequest(rc *requestContext) (failures.Request, error) {
	m, err := editableMessage(rc)
	if err == nil {
		err = auditHiddenEdit(rc, &m)
	}
	if err != nil {
		return failures.Request{}, err
	}
	edit := triage.Edit{Body: m.Stored.Message.Body, Headers: map[string]any{}}
	maps.Copy(edit.Headers, m.Stored.Message.Headers)
	if rc.params.form.Has("body") {
		edit.Body = editedText(rc, m.Stored.Message)
	}
	// Text must stay text, or a second person who has to approve the plan could not read the edit.
	if !utf8.Valid(edit.Body) && utf8.Valid(m.Stored.Message.Body) {
		return failures.Request{}, httpErrorf(http.StatusBadRequest, "the edited body is not valid UTF-8")
	}
	if err := editHeaders(rc, m.Stored.Message, edit.Headers); err != nil {
		return failures.Request{}, err
	}
	if edit.Body, err = content.Encode(m.Stored.Message, edit.Body, edit.Headers); err != nil {
		return failures.Request{}, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	summary, key := msgdiff.Summary(m.Stored, edit), strings.TrimSpace(rc.params.text("key"))
	if key == triage.Origin(m.Stored).Key {
		key = ""
	} else if key != "" {
		summary = strings.TrimPrefix(summary+", key", ", ")
	}
	if summary == "" {
		return failures.Request{}, httpErrorf(http.StatusBadRequest, "nothing was changed: to send the message as it is, replay it")
	}
	return failures.Request{
		Kind: failures.Replay, Filter: withNumber("", "number", m.Number),
		Edit: &failures.Edit{Body: edit.Body, Headers: edit.Headers, Key: key, What: summary},
	}, nil
}

func editedText(rc *requestContext, m *broker.Message) []byte {
	if rc.isAPI {
		return []byte(rc.params.text("body"))
	}
	return bodyFromTextarea(rc.params.text("body"), content.Decode(m).Text)
}

// editHeaders applies the parameters "remove" and "set" to headers, which is a copy of those of m.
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
		if name == "" && !ok { // an empty line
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

// editDiff returns the lines that show what a plan changes, without hidden values. Removed and added lines begin with -
// and +. A user who does not operate the messages' queue gets none.
func (rc *requestContext) editDiff(p *failures.Plan, status *failures.Status) ([]string, error) {
	// Edit is the new content of a single message. Without it, the plan may have rules that change each of its
	// messages.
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
	if p.FromOriginals > 0 { // the message is an edited copy that has failed, and the plan edits its original
		if m, err = rc.withOriginalContent(m); err != nil {
			return nil, err
		}
	}
	// The store returns the Number attributes of SQS as strings, which would look like a change.
	dlqformat.RestoreSQSNumbers(p.Edit.Headers, m.Stored.Native)
	edited := content.Edited(m.Stored.Message, p.Edit.Body, p.Edit.Headers)
	changed := *m.Stored
	changed.Message = edited
	// Each version is masked with the hidden values of both, because its error may quote either.
	before := maskForDisplay(status, m.Stored, edited).Stored()
	after := maskForDisplay(status, &changed, m.Stored.Message).Stored()
	if p.Kind == failures.Answer { // the body is a reply to the message, so all of it is new
		return msgdiff.All(&broker.Stored{Message: &broker.Message{}}, triage.Edit{Body: after.Message.Body}), nil
	}
	var lines []string
	if p.Edit.Key != "" {
		lines = []string{"- key: " + triage.Origin(m.Stored).Key, "+ key: " + p.Edit.Key}
	}
	for _, line := range msgdiff.All(before, triage.Edit{Body: after.Message.Body, Headers: after.Message.Headers}) {
		lines = append(lines, strings.ReplaceAll(line, "\n", `\n`)) // a line break in a header must not pass for another change
	}
	// Masks look alike, so the lines above do not show a change behind one.
	if !status.Policy.Hide.Same(m.Stored.Message, edited) || !masked.SameCredentials(m.Stored.Message, edited) {
		lines = append(lines, "+ Hidden values change, too.")
	}
	return lines, nil
}
