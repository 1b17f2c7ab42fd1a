package console

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/triage"
)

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
