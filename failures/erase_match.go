package failures

import (
	"encoding/json"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/triage"
)

// Chinese and Japanese have no spaces, so their letters do not continue a value.
const valueLetter = `[\p{Latin}\p{Greek}\p{Cyrillic}\p{Arabic}\p{Hebrew}\pN]`

var (
	continuesBefore = regexp.MustCompile(valueLetter + `[-._+]*$`)
	continuesAfter  = regexp.MustCompile(`^[-_]*[.+@]?` + valueLetter)
	jsonEscapes     = regexp.MustCompile(`(\\u[0-9a-fA-F]{4}|\\["\\/nrt])+`)
)

// valueMatcher finds a whole value, in any case.
type valueMatcher struct{ pattern *regexp.Regexp }

// newValueMatcher takes a pattern for the text before the value, which stays.
func newValueMatcher(before, value string) valueMatcher {
	return valueMatcher{regexp.MustCompile(`(?i)` + before + `(` + regexp.QuoteMeta(value) + `|` + regexp.QuoteMeta(url.QueryEscape(value)) + `)`)}
}

func (v valueMatcher) replace(text string) string {
	var out strings.Builder
	done := 0
	for _, at := range v.pattern.FindAllStringSubmatchIndex(text, -1) {
		if !continuesBefore.MatchString(text[max(0, at[0]-2*utf8.UTFMax):at[0]]) && !continuesAfter.MatchString(text[at[1]:]) {
			out.WriteString(text[done:at[2]] + "***")
			done = at[1]
		}
	}
	return out.String() + text[done:]
}

// scrub returns text without the value. It resolves escapes only in a text that has the value.
func (v valueMatcher) scrub(text string) string {
	text = v.replace(text)
	plain := html.UnescapeString(unescapeJSON(unescapeJSON(text))) // JSON is often within JSON
	if clean := v.replace(plain); clean != plain {
		return strings.ReplaceAll(clean, "\x00", "")
	}
	return text
}

func unescapeJSON(text string) string {
	return jsonEscapes.ReplaceAllStringFunc(text, func(escapes string) (plain string) {
		_ = json.Unmarshal([]byte(`"`+escapes+`"`), &plain) // the pattern only finds valid ones
		return plain
	})
}

func (v valueMatcher) in(text string) bool { return v.scrub(text) != text }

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
	return slices.ContainsFunc(texts, v.in), body.Unread()
}
