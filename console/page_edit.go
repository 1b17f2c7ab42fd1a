package console

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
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
