package failures

import (
	"bytes"
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/scrub"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file says whether a message has the value that is to be erased, either in one field or anywhere, even if the
// policy hides that part. Stored messages and those on a broker get the same answer. Start at [valueFinder.inMessage].

// unsureMatchError reports a message that was read and has the value, but that may be another person's.
type unsureMatchError string

func (e unsureMatchError) Error() string { return string(e) }

const (
	// The search finds ada@example.org in the file name ada@example.org.pdf, but also in x.ada@example.org. And without
	// spaces, 王伟 is the start of the name 王伟明.
	errPartOfText  unsureMatchError = "the value is there only as part of a longer text, such as a file name or another address"
	errInBase64    unsureMatchError = "a part in Base64 seems to have the value"
	errNestedField unsureMatchError = "the value is in a field of the same name, within a nested or encoded document"
)

// Any Base64 has a short value somewhere by chance, if there is enough of it. So a value of fewer than minTellingBytes
// counts only amid minTextAroundShort readable bytes, or if the whole run is readable, and is never certain there.
const (
	minTellingBytes    = 8
	minTextAroundShort = 32
)

// valueFinder looks for the value of one request in one message after the other.
type valueFinder struct {
	ErasureRequest
	erasureFindings

	whole    scrub.Matcher            // finds the value where it is no part of a longer word or address
	searches []func(text string) bool // find it wherever a search does

	mistake error // the first name in Also or Keep that cannot be meant
}

// erasureFindings is what a [valueFinder] has learnt so far, besides its answer for each message.
type erasureFindings struct {
	HasField  bool // some message has the request's field with any value, or the value in such a field further in
	Uncertain []UncertainMatch
}

func newValueFinder(request ErasureRequest) (*valueFinder, error) {
	const shortest = 3
	field, value := request.Field, request.Value
	isOneLine := utf8.ValidString(value) && !strings.ContainsAny(value, "\r\n")
	isFieldName := strings.Contains(field, ".") && columns.Check(field) == nil && field == sanitize(field, maxLine)
	switch {
	case value == "" || len(value) > maxName || !isOneLine:
		return nil, errorf(ErrInvalid, "the value to erase must be one line of 1 to %d bytes", maxName)
	case field == "" && len(value) < shortest:
		return nil, errorf(ErrInvalid, "a value of fewer than %d bytes would match other people's messages: name its field, such as body.customer.id", shortest)
	case field != "" && !isFieldName:
		return nil, errorf(ErrInvalid, "name the field as body.PATH or header.NAME, such as body.customer.id")
	}
	f := &valueFinder{ErasureRequest: request, whole: scrub.NewMatcher("", value)}
	for _, form := range slices.Compact([]string{value, url.QueryEscape(value)}) {
		f.searches = append(f.searches, filter.Finder(form))
	}
	return f, checkDecisions(request)
}

// inMessage reports whether a message has the value for certain. If not, doubt says why it may have it all the same:
// it is an [unsureMatchError], or says that a part could not be read.
func (f *valueFinder) inMessage(m *broker.Stored) (found bool, doubt error) {
	look := f.inAnyPart
	if name, isHeader := strings.CutPrefix(f.Field, "header."); isHeader {
		look = func(m *broker.Stored) (bool, error) { return f.inHeader(m.Message, name) }
	} else if f.Field != "" {
		look = f.inBodyField
	}
	found, doubt = look(m)
	if inner := wrappedMessage(m); inner != nil && !found {
		inInner, doubtOfInner := look(&broker.Stored{Message: inner})
		return inInner, cmp.Or(doubt, doubtOfInner)
	}
	return found, doubt
}

// wrappedMessage returns the message that a replay would take out of a report of its failure, or nil if m is no such
// report. The report may have it in a form that no search reads, such as a list of bytes.
func wrappedMessage(m *broker.Stored) *broker.Message {
	if inner, _ := m.Unwrapped(); inner != m.Message {
		return inner
	}
	if body := m.FreshBody(); !bytes.Equal(body, m.Message.Body) {
		return &broker.Message{Body: body, Formats: m.Message.Formats}
	}
	return nil
}

// mayBeIn reports whether a text has the value in any way, even within a longer word or address.
func (f *valueFinder) mayBeIn(text string) bool {
	return f.whole.In(text) || slices.ContainsFunc(f.searches, func(finds func(string) bool) bool { return finds(text) })
}

// inAnyPart looks for the value in the body, the errors, the ids and the headers.
func (f *valueFinder) inAnyPart(m *broker.Stored) (found bool, doubt error) {
	body := content.Decode(m.Message)
	parsed := parsedMessage{storedMessage: storedMessage{Stored: m}, entry: triage.NewEntry(m, triage.Detail{NoGroup: true}), errorText: triage.Failure(m)}
	texts := []string{
		string(body.Text), parsed.errorText, parsed.entry.FirstError, parsed.entry.ID, parsed.entry.Key,
		m.Message.ID, m.Message.CorrelationID, m.Message.Type, m.Message.ReplyTo,
	}
	// A field may have a second form that body.Text lacks, such as the text behind Base64. But leave out the number that
	// encodes a date or an enum, because day 20800 is not customer 20800.
	tree, err := body.OpenedTree()
	tree.Walk(func(field *content.Value) {
		if asScalar := field.Own; asScalar != nil { // an object that is also one value, such as an amount of money
			texts = append(texts, asScalar.Text)
		}
		if field.Encoded != "" && content.ParseNumber(field.Encoded) == nil {
			texts = append(texts, field.Encoded)
		}
	})
	for name, header := range m.Message.Headers {
		if name != broker.HeaderEditedBy { // an operator's address does not make the messages that she has edited hers
			texts = append(texts, headerText(header))
		}
	}
	if slices.ContainsFunc(texts, f.whole.CertainlyIn) {
		return true, nil
	}
	found, doubt = f.inBase64(texts)
	switch {
	case found:
		return true, nil
	case slices.ContainsFunc(slices.Concat(texts, parsed.searchableTexts(body.Text)), f.mayBeIn):
		return false, errPartOfText
	case errors.Is(err, content.ErrNotOpened): // any other error of the tree leaves the text readable
		return false, cmp.Or(doubt, err)
	}
	return false, cmp.Or(doubt, body.Unread())
}

// inBase64 looks for the value in each run of Base64 that the texts have.
func (f *valueFinder) inBase64(texts []string) (found bool, doubt error) {
	isTelling, minFragment := len(f.Value) >= minTellingBytes, minTextAroundShort
	if isTelling {
		minFragment = max(minTellingBytes, utf8.RuneCountInString(f.Value))
	}
	for _, text := range texts {
		decoded, err := content.Base64Texts(text, minFragment)
		doubt = cmp.Or(doubt, err)
		for _, d := range decoded {
			switch {
			case isTelling && d.Whole && f.whole.CertainlyIn(d.Text):
				return true, nil
			case f.mayBeIn(d.Text):
				doubt = errInBase64
			case isTelling && !d.Whole && strings.Contains(strings.ToLower(d.Text), strings.ToLower(f.Value)):
				doubt = errInBase64 // the letters next to it may be chance bytes
			}
		}
	}
	return false, doubt
}

func (f *valueFinder) is(text string) bool {
	return strings.EqualFold(strings.TrimSpace(text), f.Value)
}

// inField compares the value with the forms of one field.
func (f *valueFinder) inField(forms ...string) (found bool, doubt error) {
	f.HasField = true
	return f.inForms(forms)
}

func (f *valueFinder) inForms(forms []string) (found bool, doubt error) {
	if slices.ContainsFunc(forms, f.is) {
		return true, nil
	}
	if slices.ContainsFunc(forms, f.mayBeIn) {
		return false, errPartOfText
	}
	if found, doubt = f.inBase64(forms); found { // the field has more than the value, as a token does
		return false, errInBase64
	}
	return false, doubt
}

func (f *valueFinder) inHeader(m *broker.Message, wanted string) (found bool, doubt error) {
	var forms []string
	for _, headers := range []map[string]any{m.Headers, dlqformat.DecodedHeaders(m.Headers, m.Body)} {
		for name, header := range headers {
			if strings.EqualFold(name, wanted) {
				forms = append(forms, headerText(header))
			}
		}
	}
	if forms == nil {
		return false, nil
	}
	return f.inField(forms...)
}

func (f *valueFinder) inBodyField(m *broker.Stored) (found bool, doubt error) {
	body := content.Decode(m.Message)
	tree, doubt := body.OpenedTree()
	path := strings.ReplaceAll(strings.TrimPrefix(f.Field, "body."), `"`, "")
	if tree == nil && len(body.Text) > 0 {
		if body.Unread() == nil && utf8.Valid(body.Text) && !f.mayBeIn(string(body.Text)) {
			// Whatever its fields are meant to be, none has the value, unless it is encoded.
			return false, f.inNested(&content.Value{Kind: content.String, Text: string(body.Text)}, m.Message, path)
		}
		return false, cmp.Or(doubt, errors.New("its body is a text without fields"))
	}
	tree.At(path, func(v *content.Value) {
		switch scalar := v.Scalar(); {
		case v.Kind == content.Unreadable:
			doubt = cmp.Or(doubt, content.ErrField)
		case scalar == nil:
			f.HasField = true
			doubt = cmp.Or(doubt, content.ErrObject)
		default:
			inThis, doubtOfThis := f.inField(scalar.Forms()...)
			found, doubt = found || inThis, cmp.Or(doubt, doubtOfThis)
		}
	})
	if found || doubt != nil {
		return found, doubt
	}
	return false, f.inNested(tree, m.Message, path)
}

// inNested returns a doubt if the value is in a field whose path only ends like the wanted one, in the body or in a
// document that a header has. That is probably the same person, as in an envelope, but it is not the field that was named.
func (f *valueFinder) inNested(body *content.Value, m *broker.Message, path string) (doubt error) {
	parts := []*content.Value{body}
	for _, header := range m.Headers {
		parts = append(parts, &content.Value{Kind: content.String, Text: headerText(header)})
	}
	for _, part := range parts {
		err := part.AtAnyDepth(path, func(v *content.Value) {
			if scalar := v.Scalar(); scalar != nil {
				if found, unsure := f.inForms(scalar.Forms()); found || isUnsureMatch(unsure) {
					f.HasField = true // so its name is not mistyped
					doubt = errNestedField
				}
			}
		})
		doubt = cmp.Or(doubt, err)
	}
	return doubt
}

func isUnsureMatch(doubt error) bool {
	_, ok := errors.AsType[unsureMatchError](doubt)
	return ok
}

func headerText(header any) string {
	if raw, ok := header.([]byte); ok {
		header = string(raw)
	}
	return triage.Text(header)
}

// afterFieldName returns a matcher that finds the value only where it follows the name of its field, as in the filter
// customer.id=42.
func (f *valueFinder) afterFieldName() scrub.Matcher {
	kind, path, _ := strings.Cut(f.Field, ".")
	return scrub.NewMatcher(`(?:`+kind+`\.)?`+regexp.QuoteMeta(path)+`["'\\ :=!]+`, f.Value)
}
