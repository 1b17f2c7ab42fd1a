package filter

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// Result says whether a message matches. The opposite of Unknown is Unknown, so that a negation does not select a
// message whose value is hidden or unreadable.
//
// Neither a condition nor its negation selects a message in these cases, and a command says how many it could not
// check:
//   - The field cannot be read, because a schema is missing, or the body is damaged or too large.
//   - The compared value is hidden, or is an object.
//   - A word is not found, but only the first 256 KiB of the body were searched.
//   - The condition is about age, and the message records no time of failure. For a filter alone, a store uses the time
//     of its arrival.
type Result int

// The results, in an order in which AND is the minimum and OR the maximum.
const (
	No Result = iota
	Unknown
	Yes
)

// If returns Yes or No.
func If(matches bool) Result {
	if matches {
		return Yes
	}
	return No
}

// Eval evaluates the filter. test gives the result of each condition.
func (n *Node) Eval(test func(*Node) Result) Result {
	switch n.Kind {
	case Not:
		return Yes - n.Children[0].Eval(test) // swaps Yes and No, and keeps Unknown
	case All:
		return EvalAll(n.mergedChildren, test)
	case Any:
		r := No
		for i := 0; i < len(n.Children) && r != Yes; i++ {
			r = max(r, n.Children[i].Eval(test))
		}
		return r
	default:
		return test(n)
	}
}

// EvalAll combines parts that must all match.
func EvalAll(parts []*Node, test func(*Node) Result) Result {
	r := Yes
	for i := 0; i < len(parts) && r != No; i++ {
		r = min(r, parts[i].Eval(test))
	}
	return r
}

// errUndated is why a condition on the age cannot judge a message.
var errUndated = errors.New("no time of failure is recorded")

// Message is what a filter sees of a message. Its functions are called only if a condition needs them.
type Message struct {
	Field    func(*Node) bool // tests a condition on any field, also with :=, but since and before
	FailedAt time.Time        // zero if it is not known
	Texts    func() []string  // the texts in which words are searched
	Searched int              // how many bytes of the body are in Texts; 0 means all

	// Comparisons read Headers and Body, in which [content.Mask] replaces the values that the user may not see.
	Headers func() any
	Body    func() content.Body
	Format  func(any) string // writes the value of a header as text

	// Comparisons with := also read these. RawBody returns the body as it was sent, or nil if that has hidden values.
	// IsMasked says that [content.Mask] in a text stands for a hidden value.
	RawBody  func() []byte
	IsMasked bool

	// Undated says that FailedAt only stands in for an unknown time, so that since:= and before:= cannot use it.
	Undated bool

	// Doubt says why a result was Unknown. The first condition that could not read or compare a value sets it.
	Doubt error

	// These cache the words of each of Texts, and the parsed body.
	words [][]searchindex.Term
	tree  func() (*content.Value, error)
}

// noteUnknown records the cause in Doubt, and returns Unknown.
func (m *Message) noteUnknown(cause error) Result {
	m.Doubt = cmp.Or(m.Doubt, cause)
	return Unknown
}

// Test evaluates one condition for the message. Pass it to [Node.Eval].
func (m *Message) Test(c *Node) Result {
	switch {
	case c.Kind == Comparison && c.exact:
		return m.compareExactly(c)
	case c.Kind == Comparison:
		return m.compare(c)
	case c.Kind == Words:
		return m.hasWords(c)
	case !c.isOnTime():
		return If(m.Field(c))
	case m.FailedAt.IsZero(), c.exact && m.Undated:
		return m.noteUnknown(errUndated)
	case c.Name == "before":
		return If(m.FailedAt.Before(c.Time))
	}
	return If(!m.FailedAt.Before(c.Time))
}

// Matches reports whether one of a field's values satisfies the condition.
func (n *Node) Matches(values ...string) bool { return slices.ContainsFunc(values, n.matchesValue) }

func (n *Node) matchesValue(value string) bool {
	switch {
	case value == "" && !n.isOnQueueOrBroker(): // the message lacks the field, which not even * matches
		return false
	case n.Wild():
		return n.pattern.MatchString(value)
	case n.Is("error"), n.IsExact("error"):
		return strings.Contains(strings.ToLower(value), strings.ToLower(n.Value))
	case n.isOnQueueOrBroker():
		return value == n.Value
	}
	return strings.EqualFold(value, n.Value)
}

// MatchesQueue is [Node.Matches] for the name of a queue on one broker. Some brokers have several spellings of a
// queue's name, and the table lists those.
func (n *Node) MatchesQueue(names resolve.Table, broker, queue string) bool {
	if !n.Wild() {
		return names.Means(broker, n.Value, queue)
	}
	return names.Matches(broker, n.queuePattern, queue)
}

// TestQueue is [Node.MatchesQueue], but Unknown in doubt: see [resolve.Table.MayMatch].
func (n *Node) TestQueue(names resolve.Table, broker, queue string) Result {
	matches := n.MatchesQueue(names, broker, queue)
	if !matches && n.Wild() && names.MayMatch(broker, n.queuePattern, queue) {
		return Unknown
	}
	return If(matches)
}

// MatchesSource is [Node.MatchesQueue] for a filter that selects messages. A negated topic also matches its consumer
// groups, so that NOT queue:orders leaves the messages of orders/billing alone. A negated pattern also matches in doubt.
// Both can only narrow a replay or discard.
func (n *Node) MatchesSource(names resolve.Table, broker, queue string) bool {
	isExcludedGroup := n.Negated && !n.Wild() && names.IsGroupOf(broker, n.Value, queue)
	mayBeExcluded := n.Negated && n.Wild() && names.MayMatch(broker, n.queuePattern, queue)
	return isExcludedGroup || mayBeExcluded || n.MatchesQueue(names, broker, queue)
}

// MayBePartOf reports whether the condition names a topic that queue may include. That concerns a Kafka group which
// reads a list of topics, and whose queue is named */GROUP. The condition may have TOPIC or TOPIC/GROUP.
func (n *Node) MayBePartOf(queue string) bool {
	return n.Is("queue") && !n.Wild() && resolve.TopicInList(n.Value, queue) != ""
}

var jsonEscapes = regexp.MustCompile(`(\\(u[0-9a-fA-F]{4}|[nrt/\\]))+`)

func decodeJSONEscapes(text string) string {
	return jsonEscapes.ReplaceAllStringFunc(text, func(escapes string) string {
		_ = json.Unmarshal([]byte(`"`+escapes+`"`), &escapes) // the pattern takes only valid ones
		return escapes
	})
}

// hasWords searches the message's texts. If the words are not found, and the body was not searched in full, the result
// is Unknown.
func (m *Message) hasWords(c *Node) Result {
	for i, text := range m.Texts() {
		if m.textHasWords(c, i, text) {
			return Yes
		}
	}
	switch body := m.Body(); {
	case body.Unread() != nil:
		return m.noteUnknown(body.Unread())
	case m.Searched > 0 && len(body.Text) > m.Searched:
		return m.noteUnknown(fmt.Errorf("only the first %d KiB of its body are searched for words", m.Searched>>10))
	}
	return No
}

func (m *Message) textHasWords(c *Node, i int, text string) bool {
	if c.Wild() {
		return c.pattern.MatchString(decodeJSONEscapes(text))
	}
	return hasPhrase(m.wordsOf(i, text), c.Phrase)
}

// wordsOf yields the words of text, which is number i of Texts. It caches them unless the text is very long, since a
// filter may have many conditions.
func (m *Message) wordsOf(i int, text string) iter.Seq[searchindex.Term] {
	const maxCachedBytes = 1 << 20
	if len(text) > maxCachedBytes {
		return termsOf(text)
	}
	if m.words == nil {
		m.words = make([][]searchindex.Term, len(m.Texts()))
	}
	if m.words[i] == nil {
		m.words[i] = searchindex.Phrase(text)
	}
	return slices.Values(m.words[i])
}

// Finder returns a function that reports whether a search for value, in quotes, finds it in a text.
func Finder(value string) func(text string) bool {
	phrase := searchindex.Phrase(LiteralBackslashes.Replace(value))
	return func(text string) bool { return len(phrase) > 0 && hasPhrase(termsOf(text), phrase) }
}

// termsOf yields the words of a text, without their lengths.
func termsOf(text string) iter.Seq[searchindex.Term] {
	return func(yield func(searchindex.Term) bool) {
		for word := range searchindex.Tokenize(text) {
			if !yield(word) {
				return
			}
		}
	}
}

// hasPhrase slides a window over words, and reports whether it ever equals phrase.
func hasPhrase(words iter.Seq[searchindex.Term], phrase []searchindex.Term) bool {
	window := make([]searchindex.Term, len(phrase))
	for word := range words {
		copy(window, window[1:])
		window[len(window)-1] = word
		if slices.Equal(window, phrase) {
			return true
		}
	}
	return false
}
