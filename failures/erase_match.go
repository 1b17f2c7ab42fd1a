package failures

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/scrub"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/triage"
)

// This section finds a value that is to be erased: either in one field of a message, or anywhere in it.

// fieldMatcher finds the messages in which one field has a value, even if the policy hides that field. The field is
// written as body.PATH or header.NAME.
type fieldMatcher struct{ field, value string }

func (f fieldMatcher) checkFieldName() error {
	if !strings.Contains(f.field, ".") || columns.Check(f.field) != nil || f.field != sanitize(f.field, maxLine) {
		return errorf(ErrInvalid, "name the field as body.PATH or header.NAME, such as body.customer.id")
	}
	return nil
}

func (f fieldMatcher) is(text string) bool {
	return strings.EqualFold(strings.TrimSpace(text), f.value)
}

// inMessage reports whether the field has the value. unreadable says why the field, or an item of it, could not be
// compared.
func (f fieldMatcher) inMessage(m *broker.Stored) (found bool, unreadable error) {
	if wanted, isHeader := strings.CutPrefix(f.field, "header."); isHeader {
		for name, header := range m.Message.Headers {
			if strings.EqualFold(name, wanted) && f.is(headerText(header)) {
				return true, nil
			}
		}
		return false, nil
	}
	body := content.Decode(m.Message)
	tree, unreadable := body.Tree()
	if tree == nil && len(body.Text) > 0 {
		return false, cmp.Or(unreadable, errors.New("its body is a text without fields"))
	}
	quotedPath := strings.TrimPrefix(f.field, "body.")
	path := strings.ReplaceAll(quotedPath, `"`, "")
	tree.At(path, func(v *content.Value) {
		switch scalar := v.Scalar(); {
		case v.Kind == content.Unreadable:
			unreadable = cmp.Or(unreadable, content.ErrField)
		case scalar == nil:
			unreadable = cmp.Or(unreadable, content.ErrObject)
		default:
			found = found || slices.ContainsFunc(scalar.Forms(), f.is)
		}
	})
	return found, unreadable
}

func headerText(header any) string {
	if raw, ok := header.([]byte); ok {
		header = string(raw)
	}
	return triage.Text(header)
}

// afterName returns a matcher that finds the value only where it follows the name of its field, as in the filter
// customer.id=42.
func (f fieldMatcher) afterName() scrub.Matcher {
	kind, path, _ := strings.Cut(f.field, ".")
	return scrub.NewMatcher(`(?:`+kind+`\.)?`+regexp.QuoteMeta(path)+`["'\\ :=!]+`, f.value)
}

// relatedRows names the groups and plans of the erased messages. An erasure by field replaces the bare value only in
// these: in other rows, 42 is probably not customer 42.
type relatedRows struct {
	groups []string
	plans  []int64
}

// findRelated adds to e.related the plans and groups of the messages, and the groups to which those were joined.
func (e *eraser) findRelated(t *tx) {
	var id, root string
	t.Each(`SELECT DISTINCT g.id, g.root FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id WHERE s.seq = ANY($1)`,
		sqlArgs{e.Messages}, sqlArgs{&id, &root}, func() { e.related.groups = append(e.related.groups, id, root) })
	// The index of items is on -seq.
	e.related.plans = queryColumn[int64](t, `SELECT DISTINCT plan_id FROM {items} WHERE -seq = ANY($1)`, negated(e.Messages))
}

// valueMatcher finds the messages that have a value anywhere.
type valueMatcher struct{ scrub.Matcher }

// inMessage looks for the value in the body, the errors, the ids and the headers. unreadable says why the answer is not
// certain: a part of the body could not be decoded, or the value may be only a part of a word.
func (v valueMatcher) inMessage(m *broker.Stored) (found bool, unreadable error) {
	body := content.Decode(m.Message)
	entry := triage.NewEntry(m, triage.Detail{})
	texts := []string{
		string(body.Text), triage.Failure(m), entry.FirstError, entry.ID, entry.Key,
		m.Message.ID, m.Message.CorrelationID, m.Message.Type, m.Message.ReplyTo,
	}
	// A field of a binary body, such as protobuf, may have a second form that body.Text lacks, so search that too. But
	// leave out the number that encodes a date or an enum, because day 20800 is not customer 20800.
	body.BinaryTree().Walk(func(field *content.Value) {
		if asScalar := field.Own; asScalar != nil { // an object that is also one value, such as an amount of money
			texts = append(texts, asScalar.Text)
		} else if field.Encoded != "" && content.ParseNumber(field.Encoded) == nil {
			texts = append(texts, field.Encoded)
		}
	})
	for _, header := range m.Message.Headers {
		texts = append(texts, headerText(header))
	}
	found = slices.ContainsFunc(texts, v.In)
	if found && !slices.ContainsFunc(texts, v.CertainlyIn) {
		return false, errPartOfWord
	}
	return found, body.Unread()
}

// errPartOfWord reports an uncertain match in a language that is written without spaces. There, one name can be the
// start of another person's: 王伟明 is not 王伟.
var errPartOfWord = errors.New("the value is within a text without spaces, and may be part of another name: search for it, and erase the right messages by their ids")
