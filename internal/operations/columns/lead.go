package columns

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

// A dead letter has no error text if a redrive policy or a plain reject has made it. A value that most such dead
// letters share, such as the step "approval", then gives people a "lead" to the cause. But nobody has asked to see that
// value, and people paste the output of commands into chats. So a lead shows only a plain word, from a field whose name
// is known to be harmless. Start with [FindLead].

// LeadSample is how many of the newest messages a caller reads, if it needs them only for a lead.
const LeadSample = 50

const (
	// A value is a lead if at least this many, and this share, of the compared messages have it.
	minLeadMessages = 3
	minLeadPercent  = 75

	// These limit the field's name, and its value: as a whole, each word, and the number of words.
	maxLeadNameBytes  = 60
	maxLeadValueBytes = 24
	maxLeadWordBytes  = 15
	maxLeadWords      = 3

	// These bound the memory of a [LeadCounter]. A field with more values does not sort messages into kinds.
	maxLeadFields = 64
	maxLeadValues = 128
)

// No list of forbidden names could have every name of personal data, so these two lists have the permitted words.
var (
	// kindWords end the name of a field that says what kind of work a message is. "state" is missing, because addresses
	// have one.
	kindWords = strings.Fields("action cmd command currency event format kind method mode op operation phase stage status step task template type")

	// neutralWords may come before a kind word. None of them stands for a person, as in user.status or blood_type.
	neutralWords = strings.Fields(`args attributes body booking ce context current data delivery detail details document export file header import
		invoice item items job kwargs message meta metadata msg next notification order params payload payment process product refund report request
		shipment shipping sync transaction upload webhook workflow x`)
)

// wordPattern matches one word of a name in snake_case, camelCase or UPPER_CASE. A capital needs a second letter, so
// that random mixes of both cases do not pass for words.
var wordPattern = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]{2,}`)

// wordsOf splits a name into its words, in lower case. It returns nil if there is anything else in it, such as a digit.
func wordsOf(name string) (words []string) {
	for part := range strings.SplitSeq(strings.NewReplacer("_", ".", "-", ".").Replace(name), ".") {
		found := wordPattern.FindAllString(part, -1)
		if part == "" || strings.Join(found, "") != part {
			return nil
		}
		for _, word := range found {
			words = append(words, strings.ToLower(word))
		}
	}
	return words
}

// isKindField reports whether a field may give a lead: its name ends in a kind word, and has only permitted words. It
// must be in the body or a header, because the rules for hiding values do not cover a property such as the key.
func isKindField(name string) bool {
	isMaskable := strings.HasPrefix(name, "body.") || strings.HasPrefix(name, "header.")
	if !isMaskable || len(name) > maxLeadNameBytes {
		return false
	}
	words := wordsOf(name)
	if len(words) == 0 || !slices.Contains(kindWords, words[len(words)-1]) {
		return false
	}
	return !slices.ContainsFunc(words, func(word string) bool {
		return !slices.Contains(kindWords, word) && !slices.Contains(neutralWords, word)
	})
}

// isPlainWord accepts approval, order.created and PaymentFailed. It refuses masks, numbers, addresses, ids and
// sentences.
func isPlainWord(value string) bool {
	if len(value) > maxLeadValueBytes || textfmt.IsCredentialName(value) {
		return false
	}
	words := wordsOf(value)
	isTooLong := func(word string) bool { return len(word) > maxLeadWordBytes }
	return len(words) > 0 && len(words) <= maxLeadWords && !slices.ContainsFunc(words, isTooLong)
}

// WantsLead reports whether the group with this title has no error, so that its messages are worth reading for a lead.
func WantsLead(title string) bool { return fingerprint.IsErrorless(title) }

// maskHiddenCopies masks each field that could become a lead, if it repeats a hidden value of its message. That must
// happen when the row is made. Code that counts the rows later, such as a command that gets them from a console, does
// not know the hidden values.
func maskHiddenCopies(row Row, hidden *redact.Masker) {
	if hidden.Empty() || hasHiddenBody(row) {
		return
	}
	repeatsHidden := func(text string) bool {
		quoted := `"` + text + `"` // the masker takes a short word for a value only in quotes
		return hidden.Mask(quoted) != quoted
	}
	for name, value := range row {
		if !isKindField(name) || !isPlainWord(value) {
			continue
		}
		if repeatsHidden(value) || slices.ContainsFunc(wordsOf(value), repeatsHidden) {
			row[name] = redact.Mask
		}
	}
}

// hasHiddenBody reports whether the whole body is masked, as that of a secret message is. It is false for a body that
// was only not read.
func hasHiddenBody(row Row) bool { return row["body"] != Unread && !Visible(row["body"]) }

// LeadCounter counts the values of one group's messages, in bounded memory. Its zero value is ready for use.
type LeadCounter struct {
	compared int64
	fields   map[string]map[string]int64 // counts by field and value; the inner map is nil once a field is ruled out
}

// Add counts a message. Hidden values must be masked in row, which is nil if the person may not see the body. A field
// is ruled out if it is hidden, or is no plain word, in any message.
func (c *LeadCounter) Add(row Row) {
	if row == nil || hasHiddenBody(row) {
		return
	}
	c.compared++
	for name, value := range row {
		if isKindField(name) {
			c.addValue(name, value)
		}
	}
}

func (c *LeadCounter) addValue(field, value string) {
	if c.fields == nil {
		c.fields = map[string]map[string]int64{}
	}
	counts, isKnown := c.fields[field]
	if !isKnown && len(c.fields) < maxLeadFields {
		counts = map[string]int64{}
		c.fields[field] = counts
	}
	if counts == nil {
		return
	}
	if !isPlainWord(value) {
		c.fields[field] = nil
		return
	}
	counts[value]++
	if len(counts) > maxLeadValues {
		c.fields[field] = nil
	}
}

// Lead returns the best lead among the counted messages, or nil. title is the error of their group, and total is how
// many messages that has.
func (c *LeadCounter) Lead(title string, total int64) *Lead {
	if !WantsLead(title) {
		return nil
	}
	var best *Lead
	for _, field := range slices.Sorted(maps.Keys(c.fields)) {
		counts := c.fields[field]
		if counts == nil {
			continue
		}
		value := textfmt.LargestFirst(counts)[0]
		lead := &Lead{field: field, value: value, count: counts[value], compared: c.compared, isSample: c.compared < total}
		isInTitle := strings.HasSuffix(title, " "+value) // the title may already end with the messages' type or task
		if lead.isFrequentEnough() && !isInTitle && lead.isBetterThan(best) {
			best = lead
		}
	}
	return best
}

// Lead is a value that most messages of a group have. It has no exported fields, so that no JSON can carry it.
type Lead struct {
	field, value    string
	count, compared int64 // how many messages have the value, and how many were compared
	isSample        bool  // the group has more messages than were compared
	isOfNewest      bool  // the sample is the group's newest messages, without a gap
}

// FindLead returns the lead of a group of total messages, or nil. newest has the rows of its newest messages, as for
// [LeadCounter.Add].
func FindLead(title string, newest map[int64]Row, total int64) *Lead {
	var counter LeadCounter
	for _, row := range newest {
		counter.Add(row)
	}
	lead := counter.Lead(title, total)
	if lead != nil {
		lead.isOfNewest = lead.compared == int64(len(newest))
	}
	return lead
}

func (l *Lead) isFrequentEnough() bool {
	return l.count >= minLeadMessages && 100*l.count >= minLeadPercent*l.compared
}

// isBetterThan prefers a field that has several values, and then the more frequent value. A field that never varies may
// be the same in healthy messages, too.
func (l *Lead) isBetterThan(other *Lead) bool {
	if other == nil {
		return true
	}
	if l.IsShared() != other.IsShared() {
		return other.IsShared()
	}
	return l.count > other.count
}

// IsShared reports whether all compared messages have the value.
func (l *Lead) IsShared() bool { return l.count == l.compared }

// Field is the name of the field, as in a filter.
func (l *Lead) Field() string { return l.field }

// Value is the plain word that the field has.
func (l *Lead) Value() string { return l.value }

// Subject counts the messages that have the value, as in "20 of 23".
func (l *Lead) Subject() string {
	switch {
	case l.isSample && l.isOfNewest:
		return fmt.Sprintf("%d of the newest %d", l.count, l.compared)
	case l.isSample:
		return fmt.Sprintf("%d of the %d that were read", l.count, l.compared)
	case l.IsShared():
		return fmt.Sprintf("all %d", l.count)
	}
	return fmt.Sprintf("%d of %d", l.count, l.compared)
}

// Text states the fact, and claims no cause. It is empty for nil.
func (l *Lead) Text() string {
	if l == nil {
		return ""
	}
	return l.Subject() + " have " + l.field + ": " + l.value
}
