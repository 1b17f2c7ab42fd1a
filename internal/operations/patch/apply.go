package patch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/edit"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file applies a patch to a message. Most of its checks are against two kinds of edit. One would let a person read
// a value that the configuration hides, for example by renaming its field. The other changes a part of a dead letter
// that is not sent: some libraries wrap a failed message in a report, and a replay sends only the message inside.

var errReveals = errors.New("that could reveal a hidden value")

// Apply returns a changed copy of m, or says why the patch does not fit. It refuses a change after which the rules
// would no longer hide a value that they hide in m.
func (p Patch) Apply(m *broker.Stored, rules redact.Rules) (*broker.Stored, error) {
	for i := range p {
		c := &p[i]
		next := *m
		next.Message = new(*m.Message)
		apply := c.applyToBody
		if c.isHeader {
			apply = c.applyToHeaders
		}
		if err := apply(m, &next, rules); err != nil {
			return nil, fmt.Errorf("cannot %s: %w", c.name(), err)
		}
		m = &next
	}
	if why := triage.Unreplayable(m); why != nil {
		return nil, why
	}
	return m, nil
}

// Stamp adds headers to the replay's action a, so that the copy of m says what was changed, and by whom.
func (p Patch) Stamp(m *broker.Message, a broker.Action, by string) {
	for _, c := range p {
		// a.Stamp has the headers that the replay sets on the copy. It may repeat the old value of one, such as a
		// library's used-up retry counter, and that would undo the change.
		if c.isHeader {
			delete(a.Stamp, headerName(m, c.Path))
		}
	}
	edit.Stamp(m, a, p.What(), by)
}

// applyToBody writes the new body to changed, which is a copy of original. It returns an error if the edit is unsafe.
func (c *change) applyToBody(original, changed *broker.Stored, rules redact.Rules) (err error) {
	changed.Message.Body, err = c.Apply(original.Message) // that of content.Change
	switch {
	case err != nil && content.HasEncodedPayload(original):
		return fmt.Errorf("%w. Its wrapper holds the message in encoded form, which no path reaches: replace the whole body with the corrected message", err)
	case err != nil:
		return err
	case (c.Verb == content.Rename || c.Verb == content.Move) && !staysHidden(original.Message, changed.Message, rules):
		return errReveals
	case !rules.Empty() && content.Decode(original.Message).Form() != content.Decode(changed.Message).Form():
		// The body is now decoded in another way. If an envelope is no longer opened, the rules miss the fields inside.
		return errReveals
	case c.writesOutsidePayload(original, changed):
		return dlqformat.ErrOutsidePayload
	}
	return content.CheckWrapper(original, changed.Message.Body)
}

// writesOutsidePayload reports whether the change has written to a part of the body that a replay does not send.
func (c *change) writesOutsidePayload(original, changed *broker.Stored) bool {
	before := original.FreshBody() // the payload, which a replay sends
	after := changed.FreshBody()
	if bytes.Equal(before, after) { // the payload is unchanged, so any change was made outside it
		return !bytes.Equal(original.Message.Body, changed.Message.Body)
	}
	// If a wrapper's payload has fewer values after a move, the field has gone to the wrapper.
	isWrapped := !bytes.Equal(after, changed.Message.Body)
	return c.Verb == content.Move && isWrapped && countValues(original.Message, after) < countValues(original.Message, before)
}

// countValues counts the values in a payload of m, apart from objects and nulls.
func countValues(m *broker.Message, payload []byte) (n int) {
	if tree, _ := content.Decode(&broker.Message{Body: payload, Formats: m.Formats}).Tree(); tree != nil {
		tree.Walk(func(v *content.Value) {
			if v.Kind != content.Object && v.Kind != content.Null {
				n++
			}
		})
	}
	return n
}

// staysHidden reports whether each value that the rules hide in the body of original is hidden in changed too, and as
// often.
func staysHidden(original, changed *broker.Message, rules redact.Rules) bool {
	_, _, hiddenBefore := rules.Message(original)
	if len(hiddenBefore) == 0 {
		return true
	}
	_, _, hiddenAfter := rules.Message(changed)
	counts := map[string]int{}
	for _, value := range hiddenAfter {
		counts[value]++
	}
	for _, value := range hiddenBefore {
		if counts[value] == 0 {
			return false
		}
		counts[value]--
	}
	return true
}

// headerName returns the name by which m has a header. It ignores case, as filters do, unless a header has exactly this
// name. If m has no such header, it returns name.
func headerName(m *broker.Message, name string) string {
	if _, has := m.Headers[name]; has {
		return name
	}
	var inOtherCase []string
	for other := range m.Headers {
		if strings.EqualFold(other, name) {
			inOtherCase = append(inOtherCase, other)
		}
	}
	if len(inOtherCase) == 0 {
		return name
	}
	return slices.Min(inOtherCase) // the same one each time, whatever the map's order
}

func (c *change) applyToHeaders(original, changed *broker.Stored, rules redact.Rules) error {
	if inner, _ := original.Unwrapped(); inner != original.Message { // a replay sends the headers that are inside the report
		return dlqformat.ErrOutsidePayload
	}
	isRenamedToFailure := c.Verb == content.Rename && broker.FailureFieldOf(original.Message, c.Value)
	if broker.FailureFieldOf(original.Message, c.Path) || isRenamedToFailure { // Parse does not know the user's own
		return errFailureHeader
	}
	m := changed.Message
	m.Headers = make(map[string]any, len(m.Headers)+1)
	maps.Copy(m.Headers, original.Message.Headers)
	name := headerName(m, c.Path)
	old, had := m.Headers[name]
	err := msgdiff.CheckHeader(m, name)
	switch {
	case err != nil: // it is returned below
	case c.Verb == content.Set:
		m.Headers[name], err = c.headerValue(old)
	case !had:
		err = errors.New("the message has no such header")
	case c.Verb == content.Remove:
		delete(m.Headers, name)
	case c.Verb == content.Convert:
		m.Headers[name], err = c.convertedHeader(old)
	default: // a rename, since Parse refuses to move a header
		err = renameHeader(m, name, c.Value, rules)
	}
	if err != nil {
		return err
	}
	if !staysHidden(original.Message, m, rules) { // a header may choose the body's schema, and so the names of its fields
		return errReveals
	}
	if content.Check(original.Message, m) != nil { // do not return that error, which may quote the body
		return errors.New("the body is not in the format that the headers would declare")
	}
	return nil
}

// headerValue parses the value that c sets. Plain text gets the type of the header's old value, which may be nil. JSON
// has its own type.
func (c *change) headerValue(old any) (value any, err error) {
	switch {
	case !c.IsJSON:
		value, err = typed.ParseLike(old, c.Value)
	case strings.Trim(c.Value, "-0123456789") == "": // json.Unmarshal would make a float of an integer
		value, err = strconv.ParseInt(c.Value, 10, 64)
	default:
		err = json.Unmarshal([]byte(c.Value), &value)
	}
	if err != nil { // do not return err, which quotes the value
		return nil, errors.New("the value does not fit the header's type; for another type, write := and JSON")
	}
	return value, nil
}

// convertedHeader returns a header's old value as the type that c.Value names.
func (c *change) convertedHeader(old any) (any, error) {
	switch plain := typed.Plain(old).(type) {
	case nil, []any, map[string]any:
		return nil, errors.New("the header has no single value")
	case []byte:
		if !utf8.Valid(plain) {
			return nil, errors.New("the header is binary")
		}
		old = string(plain)
	}
	text, err := content.Converted(triage.Text(old), content.Types[c.Value])
	if err != nil {
		return nil, err
	}
	set := change{Change: content.Change{Value: text, IsJSON: true}}
	return set.headerValue(nil)
}

func renameHeader(m *broker.Message, from, to string, rules redact.Rules) error {
	value := m.Headers[from]
	if _, taken := m.Headers[to]; taken {
		return errors.New("the message already has a header with the new name")
	}
	if text := triage.Text(value); rules.Header(from, value, text) && !rules.Header(to, value, text) {
		return errReveals
	}
	if err := msgdiff.CheckHeader(m, to); err != nil {
		return err
	}
	delete(m.Headers, from)
	m.Headers[to] = value
	return nil
}

// Diff shows what the patch does to m. It compares the masked messages, so it does not show whether a hidden value
// changes. Otherwise a person could confirm a guess by setting that value.
func (p Patch) Diff(m *broker.Stored, rules redact.Rules) []string {
	edited, err := p.Apply(m, rules)
	if err != nil {
		return []string{"  " + err.Error()}
	}
	before := masked.Of(rules, m, edited.Message).Stored()
	after := masked.Of(rules, edited, m.Message).Stored().Message
	lines := msgdiff.Of(before, triage.Edit{Body: after.Body, Headers: after.Headers})
	for i := range lines {
		lines[i] = strings.ReplaceAll(lines[i], "\n", `\n`) // a line break in a header must not pass for another change
	}
	if len(lines) == 0 {
		return []string{"  no visible value changes"}
	}
	return lines
}
