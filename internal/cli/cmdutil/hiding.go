package cmdutil

import (
	"os"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/triage"
)

// Hiding applies hide and sensitive_keys of HOLDFAST_CONFIG to what a command shows. Without them it changes nothing.
// Use it from one goroutine at a time.
type Hiding struct {
	Rules redact.Rules

	printer *Printer
	secrets sensitive.Rule
	broken  bool // nobody knows what to hide
	noted   bool
}

// Hiding reads the configuration at its first call.
func (r *Runtime) Hiding() *Hiding {
	if r.hiding != nil {
		return r.hiding
	}
	r.hiding = &Hiding{printer: &r.Printer}
	name := r.FlagOrEnv("", ConfigVariables)
	if name == "" {
		return r.hiding
	}
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		r.Warnf("HOLDFAST_CONFIG names no regular file, so it hides nothing")
		return r.hiding
	}
	hide, secrets, err := app.HidingIn(&settings.File{Name: name, Getenv: r.Getenv})
	if err != nil {
		r.Warnf("all bodies, headers and errors are hidden, because HOLDFAST_CONFIG has a mistake: %v", err)
	}
	r.hiding.Rules = redact.New(hide.Headers, hide.Fields)
	r.hiding.secrets = secrets
	r.hiding.broken = err != nil
	return r.hiding
}

// MayBeSecret reports whether m matches sensitive_keys, or these cannot be read.
func (h *Hiding) MayBeSecret(m *broker.Stored) bool { return h.broken || moves.IsSecret(h.secrets, m) }

// view returns nil if m has nothing to hide.
func (h *Hiding) view(m *broker.Stored, versions ...*broker.Message) *masked.Message {
	switch {
	case h.MayBeSecret(m):
		return masked.Entirely(m)
	case h.Rules.Empty():
		return nil
	}
	if view := masked.Of(h.Rules, m, versions...); len(view.Hidden) > 0 {
		return view
	}
	return nil
}

// Stored returns m without its hidden values, or m itself if it has none. It says once how to see them.
func (h *Hiding) Stored(m *broker.Stored, versions ...*broker.Message) *broker.Stored {
	view := h.view(m, versions...)
	if view == nil {
		return m
	}
	if !h.noted {
		h.noted = true
		h.printer.Notef("HOLDFAST_CONFIG hides some values: holdfast export writes whole messages")
	}
	return view.Stored()
}

// Text masks a text that may quote m.
func (h *Hiding) Text(m *broker.Stored, text string) string {
	if view := h.view(m); view != nil {
		return view.Mask(text)
	}
	return text
}

// Quoted returns the hidden words in the error of m.
func (h *Hiding) Quoted(m *broker.Stored) redact.Words {
	if view := h.view(m); view != nil {
		return view.Quoted(triage.Failure(m))
	}
	return nil
}

// Entry is [triage.NewEntry]. It marks a line whose payload lacks hidden values, so that import and try refuse it.
func (h *Hiding) Entry(m *broker.Stored, show triage.Detail) triage.Entry {
	view := h.view(m)
	if view == nil {
		return triage.NewEntry(m, show)
	}
	e := view.Entry(triage.NewEntry(m, triage.Detail{})) // masks could change what the message says of its failure
	if h.MayBeSecret(m) {
		e.Token = ""
	}
	if !show.Body && !show.Headers {
		return e
	}
	payload := triage.NewEntry(h.Stored(m), show)
	e.Type = "message_without_hidden_values"
	e.Headers = payload.Headers
	e.Body = payload.Body
	e.BodyText = payload.BodyText
	e.BodyCut = payload.BodyCut
	e.Decoded = payload.Decoded
	e.DecodedFrom = payload.DecodedFrom
	e.DecodedCut = payload.DecodedCut
	if err := view.Body.Unread(); err != nil {
		e.NotDecoded = err.Error()
	}
	return e
}

// Diff is [msgdiff.Of].
func (h *Hiding) Diff(m *broker.Stored, e triage.Edit) []string {
	edited := *m
	edited.Message = content.Edited(m.Message, e.Body, e.Headers)
	after := h.Stored(&edited, m.Message).Message
	lines := msgdiff.Of(h.Stored(m, edited.Message), triage.Edit{Body: after.Body, Headers: after.Headers})
	if len(lines) == 0 && after != edited.Message {
		return []string{"  no visible value changes"}
	}
	return lines
}

// PatchDiff is [patch.Patch.Diff].
func (h *Hiding) PatchDiff(m *broker.Stored, changes patch.Patch) []string {
	if h.MayBeSecret(m) {
		return []string{"  " + redact.Mask}
	}
	return changes.Diff(m, h.Rules)
}

// WatchExport returns a function that warns of the first exported message with hidden values, and of the first secret one.
func (h *Hiding) WatchExport() func(*broker.Stored) {
	var hidden, secret bool
	return func(m *broker.Stored) {
		if !secret && moves.IsSecret(h.secrets, m) {
			secret = true
			h.printer.Warnf("this export has messages that match sensitive_keys, with their credentials: protect it, and delete it after use")
		}
		if !hidden && (h.view(m) != nil && !h.MayBeSecret(m) || hasCredentialHeader(m)) {
			hidden = true
			h.printer.Warnf("this export has hidden values or credentials in the clear, because an import needs whole messages: protect it")
		}
	}
}

func hasCredentialHeader(m *broker.Stored) bool {
	for name := range m.Message.Headers {
		if (redact.Rules{}).Header(name, nil, "") {
			return true
		}
	}
	return false
}

// WithPolicy returns h, or the rules of a store if the configuration has none.
func (h *Hiding) WithPolicy(p failures.Policy) *Hiding {
	if h.secrets.On() || !h.Rules.Empty() {
		return h
	}
	secrets, _ := sensitive.Parse(p.SensitiveKeys) // the store has checked them
	return &Hiding{Rules: redact.New(p.Hide.Headers, p.Hide.Fields), printer: h.printer, secrets: secrets, broken: h.broken}
}
