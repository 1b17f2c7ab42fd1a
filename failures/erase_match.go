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

// fieldMatcher finds the messages in which one field has a value, hidden or not.
type fieldMatcher struct{ field, value string }

func (f fieldMatcher) check() error {
	if !strings.Contains(f.field, ".") || columns.Check(f.field) != nil || f.field != sanitize(f.field, maxLine) {
		return errorf(ErrInvalid, "name the field as body.PATH or header.NAME, such as body.customer.id")
	}
	return nil
}

func (f fieldMatcher) is(text string) bool {
	return strings.EqualFold(strings.TrimSpace(text), f.value)
}

func (f fieldMatcher) inMessage(m *broker.Stored) (found bool, unreadable error) {
	if wanted, is := strings.CutPrefix(f.field, "header."); is {
		for name, header := range m.Message.Headers {
			found = found || strings.EqualFold(name, wanted) && f.is(headerText(header))
		}
		return found, nil
	}
	body := content.Decode(m.Message)
	tree, unreadable := body.Tree()
	if tree == nil && len(body.Text) > 0 {
		return false, cmp.Or(unreadable, errors.New("its body is a text without fields"))
	}
	tree.At(strings.ReplaceAll(strings.TrimPrefix(f.field, "body."), `"`, ""), func(v *content.Value) {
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

// afterName finds the value only where it follows the name of its field, as in a filter.
func (f fieldMatcher) afterName() scrub.Matcher {
	kind, path, _ := strings.Cut(f.field, ".")
	return scrub.NewMatcher(`(?:`+kind+`\.)?`+regexp.QuoteMeta(path)+`["'\\ :=!]+`, f.value)
}

// relatedRows names the groups and plans of the erased messages. In other rows, 42 is probably not customer 42.
type relatedRows struct {
	groups []string
	plans  []int64
}

func (e *eraser) findRelated(t *tx) {
	var id, root string
	t.Each(`SELECT DISTINCT g.id, g.root FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id WHERE s.seq = ANY($1)`,
		sqlArgs{e.Messages}, sqlArgs{&id, &root}, func() { e.related.groups = append(e.related.groups, id, root) })
	e.related.plans = queryColumn[int64](t, `SELECT DISTINCT plan_id FROM {items} WHERE -seq = ANY($1)`, negated(e.Messages))
}

// valueMatcher finds the messages that have a value anywhere.
type valueMatcher struct{ scrub.Matcher }

func (v valueMatcher) inMessage(m *broker.Stored) (found bool, unreadable error) {
	body := content.Decode(m.Message)
	e := triage.NewEntry(m, triage.Detail{})
	texts := []string{string(body.Text), triage.Failure(m), e.FirstError, e.ID, e.Key, m.Message.ID, m.Message.CorrelationID, m.Message.Type, m.Message.ReplyTo}
	body.BinaryTree().Walk(func(field *content.Value) { // the text has these in another form
		if field.Own != nil {
			texts = append(texts, field.Own.Text)
		} else if field.Encoded != "" && content.ParseNumber(field.Encoded) == nil { // day 20800 is not customer 20800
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

var errPartOfWord = errors.New("the value is within a text without spaces, and may be part of another name: search for it, and erase the right messages by their ids")
