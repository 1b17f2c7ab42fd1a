package console

import (
	"bytes"
	"encoding/json"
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
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file has the form in which an operator changes one failed message before they replay it. The form becomes a
// plan, whose page shows the changes.

type editPage struct {
	failures.Summary
	Original        int64    // if the message is an edited copy that has failed: the number of its original, which the form has
	Key             string   // the routing key
	Headers         []header // without those of Holdfast
	QueueIsUnproven bool     // only the message itself names the queue in which it has failed, and its producer could forge that

	Republisher string // a library, such as Celery, that needs a permission on the broker to retry the copy
	Why         string // the reason that the user has given for revealing the hidden values

	// Body is only set if it is Editable. NeedsReveal means that it has hidden values, which the user must reveal first.
	Body                  string
	Editable, NeedsReveal bool

	selection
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

// withOriginalContent undoes a failed edit. If m is an edited copy that has failed too, a new replay starts from the
// original, so that the wrong edit does not stay in the message. The result then has the original's content, and m's
// number and state. Any other message is returned as it is.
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

func showEditor(rc *requestContext) (editPage, error) {
	m, err := editableMessage(rc)
	if err != nil {
		return editPage{}, err
	}
	return newEditPage(rc, &m)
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
	page, err := newEditPage(rc, &m)
	page.Why = rc.params.text("why")
	return page, err
}

func newEditPage(rc *requestContext, m *loadedMessage) (editPage, error) {
	page := editPage{Summary: m.Summary, Original: m.Original, Key: triage.Origin(m.Stored).Key, NeedsReveal: m.bodyRedacted()}
	page.Republisher = triage.Republisher(m.Stored)
	page.QueueIsUnproven = triage.NewEntry(m.Stored, triage.Detail{}).QueueHearsay
	const raw = true
	for _, h := range payloadOf(m, raw).Headers {
		if !strings.HasPrefix(h.Name, broker.HeaderPrefix) {
			page.Headers = append(page.Headers, h)
		}
	}
	if !page.NeedsReveal {
		if body := content.Decode(m.Stored.Message); body.Editable() {
			page.Body, page.Editable = bodyToTextarea(body.Text)
		}
	}
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err == nil {
		page.selection, err = rc.selectionOf(andNumber("", "number", m.Number), failures.HeldCount{}, &status)
	}
	return page, err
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
	_, wasIndented := msgdiff.Indented(original)
	wasOneLine := !bytes.Contains(bytes.TrimSpace(original), []byte("\n"))
	if wasIndented && wasOneLine {
		var compact bytes.Buffer
		if err := json.Compact(&compact, []byte(text)); err == nil {
			return compact.Bytes()
		}
	}
	return []byte(text)
}

// This section turns the submitted form, or the same parameters from the API, into a plan that replays one failed
// message with changes. Nothing is sent until somebody starts that plan.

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
		edit.Body = submittedBody(rc, m.Stored.Message)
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
	summary := msgdiff.Summary(m.Stored, edit) // such as "body, header tenant"; empty if neither has changed
	key := strings.TrimSpace(rc.params.text("key"))
	if key == triage.Origin(m.Stored).Key {
		key = "" // unchanged
	} else if key != "" {
		if summary != "" {
			summary += ", "
		}
		summary += "key"
	}
	if summary == "" {
		return failures.Request{}, httpErrorf(http.StatusBadRequest, "nothing was changed: to send the message as it is, replay it")
	}
	return failures.Request{
		Kind: failures.Replay, Filter: andNumber("", "number", m.Number),
		Edit: &failures.Edit{Body: edit.Body, Headers: edit.Headers, Key: key, What: summary},
	}, nil
}

// auditHiddenEdit guards the values that the store's policy hides. It refuses an edit that still has their mask in it.
//
// It logs an edit that replaces such values, as if they had been revealed. [editRequest] refuses an edit that changes
// nothing, and so tells a user that they have guessed a hidden value. That must leave a trace.
func auditHiddenEdit(rc *requestContext, m *loadedMessage) error {
	headersToSet := strings.Join(rc.params.form["set"], "\n")
	bodyHasMask := m.bodyRedacted() && strings.Contains(rc.params.text("body"), redact.Mask)
	headerHasMask := strings.Contains(headersToSet, "="+redact.Mask)
	if bodyHasMask || headerHasMask {
		return httpErrorf(http.StatusBadRequest, "the edit has %s in the place of a value, and the consumer would get that: reveal the values, and edit those", redact.Mask)
	}
	replacesHiddenBody := m.bodyRedacted() && rc.params.form.Has("body")
	setsHiddenHeader := slices.ContainsFunc(m.hiddenNames, func(name string) bool {
		header, isHeader := strings.CutPrefix(name, "header ")
		return isHeader && strings.Contains(headersToSet, header)
	})
	if replacesHiddenBody || setsHiddenHeader {
		return rc.revealHiddenAs("hidden values edited", m)
	}
	return nil
}

func submittedBody(rc *requestContext, m *broker.Message) []byte {
	if rc.isAPI {
		return []byte(rc.params.text("body"))
	}
	return bodyFromTextarea(rc.params.text("body"), content.Decode(m).Text)
}

// editHeaders applies the parameters "remove" and "set" to headers, which is a copy of those of m.
func editHeaders(rc *requestContext, m *broker.Message, headers map[string]any) (err error) {
	for _, name := range rc.params.form["remove"] {
		if err := checkHeaderEditable(m, name); err != nil {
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
		if err := checkHeaderEditable(m, name); err != nil {
			return err
		}
		headers[name], err = typed.ParseLike(headers[name], value) // as the type that the header has now
		if err != nil {
			return httpErrorf(http.StatusBadRequest, "header %.60q keeps its type: %v; to make it text, also remove it", name, err)
		}
	}
	return nil
}

func checkHeaderEditable(m *broker.Message, name string) error {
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
	// A plan's Edit is the new content of a single message. Without one, the plan may have rules that change each of
	// its messages.
	if p.Edit == nil {
		return rc.scopedStore.Plans.SampleDiff(rc.ctx, p.ID)
	}
	items, err := firstPlanItem(rc.ctx, rc.scopedStore, p.ID)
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
	editedStored := *m.Stored
	editedStored.Message = edited
	// Each version is masked with the hidden values of both, because its error may quote either.
	before := maskForDisplay(status, m.Stored, edited).Stored()
	after := maskForDisplay(status, &editedStored, m.Stored.Message).Stored()
	if p.Kind == failures.Answer { // the body is a reply to the message, so all of it is new
		return msgdiff.All(&broker.Stored{Message: &broker.Message{}}, triage.Edit{Body: after.Message.Body}), nil
	}
	var lines []string
	if p.Edit.Key != "" {
		lines = []string{"- key: " + triage.Origin(m.Stored).Key, "+ key: " + p.Edit.Key}
	}
	for _, line := range msgdiff.All(before, triage.Edit{Body: after.Message.Body, Headers: after.Message.Headers}) {
		// A line break in a header must not pass for another change.
		lines = append(lines, strings.ReplaceAll(line, "\n", `\n`))
	}
	// Masks look alike, so the lines above do not show a change behind one.
	if !status.Policy.Hide.Same(m.Stored.Message, edited) || !masked.SameCredentials(m.Stored.Message, edited) {
		lines = append(lines, "+ Hidden values change, too.")
	}
	return lines, nil
}
