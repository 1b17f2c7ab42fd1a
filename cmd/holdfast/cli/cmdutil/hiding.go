package cmdutil

import (
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/triage"
)

// A failed message may contain secrets, so commands print it through Hiding. That masks three things:
//
//   - hidden values: the headers and body fields that the setting hide names
//   - credentials, which are recognised by their shape, such as the password in a URL
//   - all of a secret message, which is one that the setting sensitive_keys matches
//
// The two settings come from the file in HOLDFAST_CONFIG, and from the policy of the failure store if the command has
// opened one. Text for people gets every mask. Output for programs, such as JSON and --body, gets fewer, because
// scripts need whole messages. hiding_rules.go loads the settings.
//
// A "view" is a message with one such set of masks, from package masked.

// MaskedByConsole is a key of a message's Native map, in which drivers keep their own facts. It is set if the command
// got the message from the API of a web console, which has already masked hidden values. It is in that map so that it
// stays with the message through a scan.
const MaskedByConsole = "masked-by-console"

// Hiding masks the messages that a command prints. Get it from [Runtime.Hiding], and use it from one goroutine at a
// time.
type Hiding struct {
	// Rules restrict edits: one that would reveal a value that these rules hide is refused. They are the setting hide
	// of HOLDFAST_CONFIG alone. The store's policy does not restrict edits in this way.
	Rules redact.Rules

	// These decide what is masked in output.
	configRules         hidingRules
	configAndStoreRules hidingRules

	printer      *Printer
	notedHidden  bool // the user has been told that values are hidden
	warnedOfJSON bool // the user has been told that JSON shows such values
	cache        cachedView
}

// cachedView is the last result of [Hiding.view]. It is kept so that a body is not decoded again for each line that a
// command prints about it.
type cachedView struct {
	original broker.Stored
	view     *masked.Message
}

// MayBeSecret reports whether m matches sensitive_keys. It is also true if that setting cannot be read.
func (h *Hiding) MayBeSecret(m *broker.Stored) bool { return h.configAndStoreRules.mayBeSecret(m) }

// IsSecret reports whether m is known to match sensitive_keys, so that a replay refuses it.
func (h *Hiding) IsSecret(m *broker.Stored) bool { return h.configAndStoreRules.isSecret(m) }

// rulesFor returns the rules that apply to m. If a console has masked m, the store's policy is applied already. A
// second pass could hide the whole body, because a masked body may no longer fit its content type or encoding.
func (h *Hiding) rulesFor(m *broker.Stored) *hidingRules {
	if m.Native[MaskedByConsole] != "" {
		return &h.configRules
	}
	return &h.configAndStoreRules
}

// view returns m as people may see it.
func (h *Hiding) view(m *broker.Stored) *masked.Message {
	cached := &h.cache.original
	sameContent := cached.Message == m.Message && cached.Capture == m.Capture // Capture describes the failure
	samePosition := cached.Queue == m.Queue && cached.Position == m.Position
	if !sameContent || !samePosition {
		h.cache = cachedView{original: *m, view: h.rulesFor(m).view(m)}
	}
	return h.cache.view
}

// maskAndNote returns the masked copy of m that view has, or m itself if view is nil or hides nothing. The first time
// that it masks a message, it prints a note that holdfast export writes whole messages. A message that came from a
// console gets no such note.
func (h *Hiding) maskAndNote(m *broker.Stored, view *masked.Message) *broker.Stored {
	if view == nil || len(view.Hidden()) == 0 {
		return m
	}
	if !h.notedHidden && m.Native[MaskedByConsole] == "" {
		h.notedHidden = true
		h.printer.Notef("some values are hidden: holdfast export writes whole messages")
	}
	return view.Stored()
}

// Stored returns m without its hidden values, or m itself if it has none.
func (h *Hiding) Stored(m *broker.Stored) *broker.Stored { return h.maskAndNote(m, h.view(m)) }

// ForJSON returns m for the JSON of a whole message. Scripts import that JSON, so it keeps credentials, and the values
// that only the store's policy hides. It masks the values that HOLDFAST_CONFIG hides, and all of a message that this
// file, the store or the message's own header declares secret. A mistake in that file masks every message.
func (h *Hiding) ForJSON(m *broker.Stored) *broker.Stored {
	return h.maskAndNote(m, h.viewForJSON(m))
}

// viewForJSON returns the view behind [Hiding.ForJSON], which may be nil. It warns once if the JSON shows a value that
// text output would hide.
func (h *Hiding) viewForJSON(m *broker.Stored) *masked.Message {
	jsonView := h.configRules.viewForPrograms(m)
	showsInJSON := func(name string) bool { return jsonView == nil || !slices.Contains(jsonView.Hidden(), name) }
	if !h.warnedOfJSON && slices.ContainsFunc(h.view(m).Hidden(), showsInJSON) {
		h.warnedOfJSON = true
		h.printer.Warnf("this JSON has hidden values or credentials in the clear, because scripts need whole messages: protect it")
	}
	return jsonView
}

// ForBody returns m for --body. That flag writes the exact bytes, so it masks nothing unless the file or the store has
// a rule, or the message is flagged as secret.
func (h *Hiding) ForBody(m *broker.Stored) *broker.Stored {
	return h.maskAndNote(m, h.rulesFor(m).viewForPrograms(m))
}

// Text masks a text that may quote m.
func (h *Hiding) Text(m *broker.Stored, text string) string { return h.view(m).Mask(text) }

// Line returns the line of m's error that names the cause, masked.
func (h *Hiding) Line(m *broker.Stored) string { return h.view(m).Line(triage.Failure(m)) }

// Columns returns the masked fields of m for a table. e is the entry of m.
func (h *Hiding) Columns(m *broker.Stored, e *triage.Entry) columns.Row {
	row, _ := columns.ReadView(h.view(m), m, e) // the second result is a size, not an error
	return row
}

// Quoted returns the words that [Hiding.Text] would mask in failure, the error text of m. With them, a caller can mask
// an excerpt of that text.
func (h *Hiding) Quoted(m *broker.Stored, failure string) redact.Words {
	return h.view(m).Quoted(failure)
}

// Entry is like [triage.NewEntry], but masks the entry. An entry has two parts, which may get different masks: the
// payload (body and headers), and the description of the failure. In JSON, the payload is masked as by
// [Hiding.ForJSON].
func (h *Hiding) Entry(m *broker.Stored, detail triage.Detail) triage.Entry {
	failureView := h.view(m)
	payloadView := failureView
	if h.printer.JSON() && detail.Body {
		payloadView = h.viewForJSON(m)
		if detail.Headers { // the headers repeat the error, so masking more of the description would be in vain
			failureView = payloadView
		}
	}
	var e triage.Entry
	showsPayload := detail.Body || detail.Headers
	if payloadView == nil || !showsPayload || len(payloadView.Hidden()) == 0 {
		e = triage.NewEntry(m, detail)
	} else {
		e = h.entryWithMaskedPayload(m, payloadView, detail)
	}
	if failureView == nil {
		return e
	}
	if h.MayBeSecret(m) {
		e.Token = "" // this is the producer's message id, which is hidden with the rest
	}
	return failureView.Entry(e)
}

// entryWithMaskedPayload returns the entry of m with the body and headers of view. It gives the entry a type that
// import and try refuse, since they would send the masks as if they were values.
func (h *Hiding) entryWithMaskedPayload(m *broker.Stored, view *masked.Message, detail triage.Detail) triage.Entry {
	// Describe the failure from the original, because masks could change what the message says about it.
	e := triage.NewEntry(m, triage.Detail{})
	payload := triage.NewEntry(h.maskAndNote(m, view), detail)
	e.Type = "message_without_hidden_values"
	e.Headers = payload.Headers
	e.Body = payload.Body
	e.BodyText = payload.BodyText
	e.BodyCut = payload.BodyCut
	e.Decoded = payload.Decoded
	e.DecodedFrom = payload.DecodedFrom
	e.DecodedCut = payload.DecodedCut
	if decodeErr := view.Body().Unread(); decodeErr != nil {
		e.NotDecoded = decodeErr.Error()
	}
	return e
}

// Diff returns lines that show what edit changes in m. It compares the masked versions of the message.
func (h *Hiding) Diff(m *broker.Stored, edit triage.Edit) []string {
	edited := *m
	edited.Message = content.Edited(m.Message, edit.Body, edit.Headers)
	rules := h.rulesFor(m)
	// Each view also gets the other version, since the message's error may quote a hidden value that only one has.
	before := h.maskAndNote(m, rules.view(m, edited.Message))
	after := h.maskAndNote(&edited, rules.view(&edited, m.Message)).Message
	lines := msgdiff.Of(before, triage.Edit{Body: after.Body, Headers: after.Headers})
	isMasked := after != edited.Message // maskAndNote returns its argument if it masks nothing
	if len(lines) == 0 && isMasked {
		return []string{"  no visible value changes"}
	}
	if !masked.SameCredentials(m.Message, edited.Message) {
		lines = append(lines, "  a hidden credential changes, too")
	}
	return lines
}

// PatchDiff returns lines that show what changes do to m, as [patch.Patch.Diff] does. It shows only a mask for a secret
// message, and for a change that is allowed but would reveal a value that the store's policy hides.
func (h *Hiding) PatchDiff(m *broker.Stored, changes patch.Patch) []string {
	rules := h.rulesFor(m).compiledHide
	// Apply refuses a change that would reveal a hidden value. If it does so only once the store's rules are added, the
	// value is one that the store hides.
	_, errByConfig := changes.Apply(m, h.Rules)
	_, errByAllRules := changes.Apply(m, rules)
	revealsStoreValue := errByAllRules != nil && errByConfig == nil
	if h.MayBeSecret(m) || revealsStoreValue {
		return []string{"  " + redact.Mask}
	}
	return changes.Diff(m, rules)
}

// WatchExport returns a function to call with each exported message. An export is not masked, so that function warns at
// the first message with hidden values, and at the first secret one.
func (h *Hiding) WatchExport() func(*broker.Stored) {
	hasHiddenValues := func(m *broker.Stored) bool {
		return len(masked.Of(h.configAndStoreRules.compiledHide, m).Hidden()) > 0
	}
	var warnedOfHidden, warnedOfSecret bool
	return func(m *broker.Stored) {
		if !warnedOfSecret && h.IsSecret(m) {
			warnedOfSecret = true
			h.printer.Warnf("this export has messages that match sensitive_keys, with their credentials: protect it, and delete it after use")
		}
		if !warnedOfHidden && !h.IsSecret(m) && hasHiddenValues(m) {
			warnedOfHidden = true
			h.printer.Warnf("this export has hidden values or credentials in the clear, because an import needs whole messages: protect it")
		}
	}
}
