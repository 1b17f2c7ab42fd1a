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

// These bound the memory and the time that one message takes.
const (
	maxWords           = 100_000 // with more, a whole text is masked
	maxTextBytes       = 1 << 20 // and so is a longer text
	maxNumberBytes     = 64
	maxFragments       = 1 << 16
	maxUnreadableBytes = 64 << 10
)

// AddBody adds the hidden values of a body, and returns what [Rules.Message] does.
func (m *Masker) AddBody(message *broker.Message) (body content.Body, hidden, values []string) {
	body, hidden, values = m.rules.Message(message)
	named := values
	switch {
	case len(values) == 0:
		return body, hidden, values
	case slices.Contains(hidden, WholeBody) && body.Problem != nil && !errors.Is(body.Problem, content.ErrGuessed):
		m.addUnreadable(values[0])
		if !json.Valid([]byte(values[0])) { // else it is protobuf without a schema
			named = nil
		}
	case slices.Contains(hidden, quotingText):
		for _, value := range values {
			m.addEncoded(value, 0)
		}
		onlyNamed := m.rules
		onlyNamed.onlyNamed = true
		_, _, named = onlyNamed.Message(message)
	}
	for _, value := range named {
		m.addEncoded(value, maxQuoteDepth)
	}
	if body.BinaryTree() != nil {
		m.addBinaryForms(message)
	}
	return body, hidden, values
}

func (m *Masker) addUnreadable(data string) {
	m.guessing = true
	m.unreadable += lowerBytes(data[:min(len(data), max(0, maxUnreadableBytes-len(m.unreadable)))])
}

// addBinaryForms adds what the text of a binary format lacks, such as the number behind a date.
func (m *Masker) addBinaryForms(message *broker.Message) {
	tree := content.Decode(message).BinaryTree()
	if tree == nil { // its registry has failed meanwhile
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

// authScheme is no secret. It must stay in a text, where it may announce another token.
var authScheme = regexp.MustCompile(`^(?i:bearer|basic) +`)

// AddHeader adds a header that [Rules.Header] hides. Of one that only contains hidden values, it adds those.
func (m *Masker) AddHeader(name, text string) {
	if m.rules.isHiddenHeader(name) {
		m.add(strings.TrimPrefix(text, authScheme.FindString(text)))
	} else {
		m.addDocument(text, 0, headersMember)
	}
}

// addEncoded adds all values in JSON, XML or other text. Below maxQuoteDepth, a text in it may be a document.
func (m *Masker) addEncoded(value string, depth int) {
	switch {
	case json.Valid([]byte(value)):
		m.addJSON(value, depth)
	case !m.addXML(value):
		m.add(value)
	}
}

func (m *Masker) addJSON(value string, depth int) {
	d := json.NewDecoder(strings.NewReader(value))
	d.UseNumber()
	for !m.overflowed {
		token, err := d.Token()
		if err != nil {
			return
		}
		switch token := token.(type) {
		case json.Number:
			m.add(token.String())
		case string:
			switch isKey := strings.HasPrefix(strings.TrimSpace(value[d.InputOffset():]), ":"); {
			case isKey && !likelyValue.MatchString(token):
			case depth < maxQuoteDepth && (m.rules.mayQuoteField(token) || m.rules.hiddenInJSON(token)):
				m.addDocument(token, depth+1)
			default:
				m.add(token)
			}
		}
	}
}

// addXML reports whether all of value is XML.
func (m *Masker) addXML(value string) bool {
	d := content.XMLDecoder([]byte(value))
	for d != nil && d.InputOffset() < int64(len(value)) {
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
	return d != nil
}

// addDocument adds only what has a hidden name. The text may be the error itself, whose other words must stay.
func (m *Masker) addDocument(text string, depth int, path ...string) {
	if json.Valid([]byte(text)) {
		for _, value := range m.rules.redactJSON([]byte(text), path...).values {
			m.addEncoded(value, depth)
		}
		return
	}
	if len(text) > maxTextBytes {
		m.add(text)
		return
	}
	plain, _ := unescape(text)
	for _, s := range m.rules.namedValues(plain) {
		m.addEncoded(plain[s.start:s.end], maxQuoteDepth)
	}
}

// add adds one value.
func (m *Masker) add(value string) {
	if m.words == nil {
		m.words = map[string]bool{}
		m.pairs = map[[2]string]bool{}
		m.fragments = map[string]bool{}
		m.edges = map[string]bool{}
		m.numbers = map[float64]bool{}
	}
	if n, err := strconv.ParseFloat(value, 64); err == nil && strings.ContainsAny(value, digits) {
		m.numbers[math.Abs(n)] = true
		m.addWords(strconv.FormatFloat(n, 'f', -1, 64))
	}
	m.addWords(value)
	if len(value) <= maxUnreadableBytes {
		if plain, offsets := unescape(value); offsets != nil {
			m.addWords(plain)
		}
	}
}

func (m *Masker) addWords(value string) {
	var words []word
	names := m.rules.names()
	for w := range eachWord(value) {
		if len(words)+len(m.words)+len(m.pairs) > maxWords {
			m.overflowed = true
			return
		}
		if !slices.Contains(names, w.text) {
			words = append(words, w)
		}
	}
	if len(words) == 1 { // a program may print the whole value 0504 as a number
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
	if joined.Len() > minEdge {
		m.addWord(word{text: joined.String()}, true)
	}
	eachFragment(words, func(fragment string, first, last word) {
		if len(m.fragments) < maxFragments && (first == last && m.words[first.text] || strings.ContainsAny(fragment, digits)) {
			m.fragments[fragment] = true
		}
	})
}

func (m *Masker) addWord(w word, alone bool) {
	m.words[w.text] = m.words[w.text] || alone
	m.words[w.key()] = m.words[w.key()] || alone && len(w.key()) > minEdge // the block 0504 is not the status 504
	for n := minEdge; n <= min(len(w.text), fragmentSize) && len(m.edges) < maxFragments; n++ {
		for _, edge := range []string{w.text[:n], w.text[len(w.text)-n:]} {
			m.edges[edge] = m.edges[edge] || alone && (n > minEdge || !isDigits(edge))
		}
	}
}

// isDistinctive reports whether one word of a longer value gives something away, as a surname does. Short numbers,
// words such as "not", and the domains of e-mail addresses are in every trace.
func isDistinctive(value string, w word) bool {
	before := value[max(0, w.start-maxNameBytes):w.start]
	if at := strings.LastIndexByte(before, '@'); at >= 0 && !strings.ContainsAny(before[at:], " ,;&\"'<\n") {
		return false
	}
	first, _ := utf8.DecodeRuneInString(value[w.start:])
	return len(w.text) > minEdge || !unicode.IsLower(first) && !unicode.IsDigit(first) || strings.HasPrefix(value[w.end:], "@")
}
