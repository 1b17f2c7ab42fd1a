package redact

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
)

// This file collects the hidden values of a message in a [Masker]. It splits each value into the words, pairs,
// fragments and edges for which masker_find.go searches a text.

// These bound the memory and the time that one message takes.
const (
	maxWords           = 100_000  // words and pairs of all values; with more, every text is masked entirely
	maxTextBytes       = 1 << 20  // a longer text is masked entirely
	maxNumberBytes     = 64       // of a printed number
	maxFragments       = 1 << 16  // also limits the edges
	maxUnreadableBytes = 64 << 10 // kept of bodies that cannot be decoded
	maxUnescapedBytes  = 64 << 10 // a longer value is added only with its escapes
)

// everyWord is the depth to pass to [Masker.addAllValues] for a value of which every word is hidden.
const everyWord = maxQuoteDepth

// AddBody adds the hidden values of a message's body, and returns the results of [Rules.Message].
func (m *Masker) AddBody(message *broker.Message) (body content.Body, hidden, values []string) {
	body, hidden, values = m.rules.Message(message)
	whollyHidden := values // the values of which every word is hidden
	decodingFailed := body.Problem != nil && !errors.Is(body.Problem, content.ErrGuessed)
	switch {
	case len(values) == 0:
		return body, hidden, values
	case slices.Contains(hidden, WholeBody) && decodingFailed:
		// The body could not be decoded, so values[0] is all of it. Its values can still be added if it is JSON, which
		// is how protobuf without a schema is shown.
		m.addUnreadable(values[0])
		if !json.Valid([]byte(values[0])) {
			whollyHidden = nil
		}
	case slices.Contains(hidden, reasonQuotesField):
		// A whole string was hidden because it quotes a hidden field. That string may be the error itself, whose other
		// words must stay readable. So take only the quoted field from it.
		for _, value := range values {
			m.addAllValues(value, 0)
		}
		// Redact again without such strings, to get the values that are hidden for their own names.
		byNameOnly := m.rules
		byNameOnly.ignoreQuotedFields = true
		_, _, whollyHidden = byNameOnly.Message(message)
	}
	for _, value := range whollyHidden {
		m.addAllValues(value, everyWord)
	}
	if body.BinaryTree() != nil {
		m.addBinaryForms(message)
	}
	return body, hidden, values
}

// addUnreadable records a body whose hidden values are unknown, so that [Masker.guessValues] looks for them.
func (m *Masker) addUnreadable(data string) {
	m.hasUnreadableBody = true
	room := max(0, maxUnreadableBytes-len(m.unreadableBytes))
	m.unreadableBytes += lowerBytes(data[:min(len(data), room)])
}

// addBinaryForms adds the forms of hidden values that the JSON of a binary format does not show, such as the number
// behind a date. It decodes the body again, because the first tree is masked by now.
func (m *Masker) addBinaryForms(message *broker.Message) {
	tree := content.Decode(message).BinaryTree()
	if tree == nil { // decoding can fail this time, if it needs the schema registry again
		return
	}
	raw := string(message.Body)
	for _, hidden := range m.rules.redactTree(tree).values {
		hidden.Walk(func(v *content.Value) {
			switch {
			case v.Kind == content.Unreadable:
				m.addUnreadable(raw)
			case v.Own != nil:
				m.add(v.Own.Text)
			case v.Encoded != "":
				m.add(v.Encoded)
			}
		})
	}
}

// authScheme matches the start of an Authorization header. That word is no secret, and must stay in a text, where it
// may announce another token.
var authScheme = regexp.MustCompile(`^(?i:bearer|basic) +`)

// AddHeader adds a header that [Rules.Header] hides. If the header is hidden not for its name but for what it contains,
// only the hidden values within it are added.
func (m *Masker) AddHeader(name, text string) {
	if m.rules.isHiddenHeader(name) {
		m.add(strings.TrimPrefix(text, authScheme.FindString(text)))
	} else {
		m.addNamedValues(text, 0, headersSuffix)
	}
}

// addAllValues adds all values in a piece of JSON or XML, or else the text itself.
//
// depth counts the JSON strings around value. From a JSON string that seems to quote hidden fields, only those fields
// are added. At maxQuoteDepth such a string is added whole.
func (m *Masker) addAllValues(value string, depth int) {
	if json.Valid([]byte(value)) {
		m.addJSON(value, depth)
		return
	}
	if isXML := m.addXML(value); !isXML {
		m.add(value)
	}
}

// addJSON is addAllValues for valid JSON.
func (m *Masker) addJSON(value string, depth int) {
	d := json.NewDecoder(strings.NewReader(value))
	d.UseNumber()
	for !m.masksAll {
		token, err := d.Token()
		if err != nil {
			return
		}
		switch token := token.(type) {
		case json.Number:
			m.add(token.String())
		case string:
			isKey := strings.HasPrefix(strings.TrimSpace(value[d.InputOffset():]), ":")
			switch {
			case isKey && !likelyValue.MatchString(token):
				// A key is a name and no value, unless it looks like one, such as an e-mail address.
			case depth < maxQuoteDepth && (m.rules.mayQuoteField(token) || m.rules.isJSONWithHidden(token)):
				m.addNamedValues(token, depth+1)
			default:
				m.add(token)
			}
		}
	}
}

// addXML adds the texts and attributes in value, and reports whether all of value is XML.
func (m *Masker) addXML(value string) bool {
	d := content.XMLDecoder([]byte(value))
	if d == nil {
		return false
	}
	for d.InputOffset() < int64(len(value)) {
		token, err := d.Token()
		if err != nil {
			return false
		}
		switch token := token.(type) {
		case xml.CharData:
			m.add(string(token))
		case xml.StartElement:
			for _, a := range token.Attr {
				m.add(a.Value)
			}
		}
	}
	return true
}

// addNamedValues adds only those values in text that have a hidden name. The text may be the error itself, whose other
// words must stay readable. If text is JSON, it is assumed to lie at path.
func (m *Masker) addNamedValues(text string, depth int, path ...string) {
	if json.Valid([]byte(text)) {
		for _, value := range m.rules.redactJSON([]byte(text), path...).values {
			m.addAllValues(value, depth)
		}
		return
	}
	if len(text) > maxTextBytes { // too long to search for names, so all of it counts as hidden
		m.add(text)
		return
	}
	plain, _ := unescape(text)
	for _, s := range m.rules.namedValues(plain) {
		m.addAllValues(plain[s.start:s.end], everyWord)
	}
}

// add adds one value: as it is, without its escapes, and also as a number if it is one.
func (m *Masker) add(value string) {
	if m.words == nil {
		m.words = map[string]bool{}
		m.pairs = map[[2]string]bool{}
		m.fragments = map[string]bool{}
		m.edges = map[string]bool{}
		m.numbers = map[float64]bool{}
	}
	// ParseFloat also accepts words such as NaN.
	if n, err := strconv.ParseFloat(value, 64); err == nil && strings.ContainsAny(value, digits) {
		m.numbers[math.Abs(n)] = true
		m.addWords(strconv.FormatFloat(n, 'f', -1, 64))
	}
	m.addWords(value)
	if len(value) <= maxUnescapedBytes {
		if plain, offsets := unescape(value); offsets != nil {
			m.addWords(plain)
		}
	}
}

// addWords adds the words, pairs and fragments of one value. It leaves out the names of hidden fields and headers.
func (m *Masker) addWords(value string) {
	var words []word
	names := m.rules.hiddenNames()
	for w := range eachWord(value) {
		if len(words)+len(m.words)+len(m.pairs) > maxWords {
			m.masksAll = true
			return
		}
		if !slices.Contains(names, w.text) {
			words = append(words, w)
		}
	}
	if len(words) == 1 { // a program may print a whole value such as 0504 as the number 504
		m.words[words[0].key()] = true
	}
	var joined strings.Builder
	for i, w := range words {
		m.addWord(w, len(words) == 1 || isDistinctive(value, w))
		if i > 0 {
			m.pairs[pairOf(words[i-1], w)] = true
		}
		joined.WriteString(w.text)
	}
	if joined.Len() > minPartBytes { // the value may be printed without its separators
		const distinctive = true
		m.addWord(word{text: joined.String()}, distinctive)
	}
	eachFragment(words, m.addFragment)
}

// addFragment keeps a fragment if it lies within one distinctive word, or has a digit.
func (m *Masker) addFragment(fragment string, first, last word) {
	if len(m.fragments) >= maxFragments {
		return
	}
	inDistinctiveWord := first == last && m.words[first.text]
	if inDistinctiveWord || strings.ContainsAny(fragment, digits) {
		m.fragments[fragment] = true
	}
}

// addWord adds a word with its edges. A word that is distinctive in one value stays so.
func (m *Masker) addWord(w word, distinctive bool) {
	m.words[w.text] = m.words[w.text] || distinctive

	// A short number is not distinctive without its zeros: an IBAN's block 0504 must not mask the status 504.
	keyIsDistinctive := distinctive && len(w.key()) > minPartBytes
	m.words[w.key()] = m.words[w.key()] || keyIsDistinctive
	for n := minPartBytes; n <= min(len(w.text), fragmentSize) && len(m.edges) < maxFragments; n++ {
		for _, edge := range []string{w.text[:n], w.text[len(w.text)-n:]} {
			isShortNumber := n == minPartBytes && isDigits(edge)
			edgeIsDistinctive := distinctive && !isShortNumber
			m.edges[edge] = m.edges[edge] || edgeIsDistinctive
		}
	}
}

// isDistinctive reports whether the word w of a longer value gives something away by itself, as a surname does. Short
// numbers, short words such as "not", and the domains of e-mail addresses do not, and occur in many stack traces.
func isDistinctive(value string, w word) bool {
	before := value[max(0, w.start-maxNameBytes):w.start]
	if at := strings.LastIndexByte(before, '@'); at >= 0 && !strings.ContainsAny(before[at:], " ,;&\"'<\n") {
		return false // w is in the domain of an e-mail address
	}
	first, _ := utf8.DecodeRuneInString(value[w.start:])
	looksLikeName := !unicode.IsLower(first) && !unicode.IsDigit(first) // a capital, or a script without case
	isMailbox := strings.HasPrefix(value[w.end:], "@")
	return len(w.text) > minPartBytes || looksLikeName || isMailbox
}
