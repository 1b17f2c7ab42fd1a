package redact

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Masker masks the hidden values of messages in texts that may quote them, such as errors. Programs reformat, escape
// and shorten what they print, so it goes by the words of each value. [Rules.Masker] makes one.
// Add all values first, and use it from one goroutine.
type Masker struct {
	rules Rules

	words     map[string]bool    // true for one that is masked wherever it stands, false for one that needs a neighbour
	pairs     map[[2]string]bool // neighbours, in either order
	fragments map[string]bool    // runs of fragmentSize letters and digits
	edges     map[string]bool    // the beginnings and ends of words; true for one that tells something without a neighbour
	numbers   map[float64]bool

	guessing   bool   // some hidden values are not known
	unreadable string // the bytes that have them, in lower case
	overflowed bool   // there are too many to keep

	harmless func(text string) bool // may be nil

	credentials bool     // it also masks what [textfmt.FindCredentials] finds
	known       []string // credentials of the message

	found map[string][]span // by text, since a message has its error in several places

	lastSearched    string // for credentials
	lastCredentials []textfmt.Span
}

// span is a range of bytes.
type span struct{ start, end int }

// Masker returns a masker without values.
func (r Rules) Masker() *Masker { return &Masker{rules: r} }

// MaskAll returns a masker that leaves nothing of any text, unless that is known to be harmless.
func MaskAll(harmless func(text string) bool) *Masker {
	return &Masker{overflowed: true, harmless: harmless}
}

// WithCredentials returns a masker that also masks the credentials in any text, and the known ones wherever they stand.
func (m *Masker) WithCredentials(known []string) *Masker {
	wider := *m
	wider.credentials = true
	wider.known = known
	wider.lastSearched = ""
	return &wider
}

// HasCredentials reports whether it would mask one in text.
func (m *Masker) HasCredentials(text string) bool { return len(m.findCredentials(text)) > 0 }

// MaskCredentials leaves the hidden values, which in a text that is no error may be there by chance.
func (m *Masker) MaskCredentials(text string) string {
	return textfmt.MaskSpans(text, m.findCredentials(text))
}

func (m *Masker) findCredentials(text string) []textfmt.Span {
	if !m.credentials || text == "" {
		return nil
	}
	if text != m.lastSearched {
		m.lastSearched = text
		m.lastCredentials = textfmt.FindCredentials(text, m.known...)
	}
	return m.lastCredentials
}

// Empty reports whether it has no hidden values.
func (m *Masker) Empty() bool { return len(m.words) == 0 && !m.guessing && !m.overflowed }

// Mask returns text with [Mask] in the place of each hidden value.
func (m *Masker) Mask(text string) string {
	if len(m.findValues(text)) == 0 {
		return m.MaskCredentials(text)
	}
	spans := m.find(text)
	var out strings.Builder
	done := 0
	for i, s := range spans {
		if gap := text[min(done, s.start):s.start]; i == 0 || len(gap) > 1 || gap == "\n" {
			out.WriteString(gap + Mask)
		}
		done = max(done, s.end)
	}
	return out.String() + text[done:]
}

// Quoted returns the words that [Masker.Mask] takes out of text. They identify a piece of it that has lost its context.
func (m *Masker) Quoted(text string) Words {
	quoted := Words{}
	for _, s := range m.find(text) {
		plain, _ := unescape(text[s.start:s.end])
		both := strings.ToLower(text[s.start:s.end] + " " + plain)
		for start, end := range wordSpans(both) {
			quoted[both[start:end]] = true
		}
	}
	return quoted
}

// find looks for credentials in the unmasked text, because a hidden value may be the word that announces one.
func (m *Masker) find(text string) []span {
	spans := slices.Clone(m.findValues(text))
	for _, s := range m.findCredentials(text) {
		spans = append(spans, span{s.Start, s.End})
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	return spans
}

// findValues reads the text both with and without its escapes, since a backslash may be just that.
func (m *Masker) findValues(text string) []span {
	switch {
	case m.Empty(), text == "", m.harmless != nil && m.harmless(text):
		return nil
	case m.overflowed, len(text) > maxTextBytes:
		return []span{{0, len(text)}}
	}
	if spans, known := m.found[text]; known {
		return spans
	}
	spans := m.findPlain(text)
	if plain, offsets := unescape(text); offsets != nil {
		for _, s := range m.findPlain(plain) {
			spans = append(spans, span{offsets[s.start], offsets[s.end]})
		}
	}
	for s, data := range dumpedBytes(text) {
		if m.guessing && len(data) >= fragmentSize && strings.Contains(m.unreadable, lowerBytes(data[:fragmentSize])) || m.hasLongValue(data) {
			spans = append(spans, s)
		}
	}
	if m.found == nil {
		m.found = map[string][]span{}
	}
	m.found[text] = spans
	return spans
}

// hasLongValue ignores short values, which any bytes have by chance.
func (m *Masker) hasLongValue(data string) bool {
	return slices.ContainsFunc(m.findKnown(data, splitWords(data)), func(s span) bool { return s.end-s.start >= minEdge })
}

func (m *Masker) findPlain(text string) []span {
	words := splitWords(text)
	return append(m.findKnown(text, words), m.guess(text, words)...)
}

func (m *Masker) findKnown(text string, words []word) []span {
	spans := append(m.findFragments(words), m.findNumbers(text)...)
	for i, w := range words {
		if m.isValue(text, w) || m.isShortened(text, words[:i+1]) {
			spans = append(spans, w.span)
		}
		if i > 0 && words[i-1].touches(w) && m.pairs[pairOf(words[i-1], w)] {
			spans = append(spans, span{words[i-1].start, w.end})
		}
	}
	return spans
}

// isValue masks a single character only in quotes or behind a hidden name. It would ruin the text, and reveal itself.
func (m *Masker) isValue(text string, w word) bool {
	alone, known := m.words[w.key()]
	alone = alone || m.words[w.text]
	if !known || alone && len(w.text) > 1 {
		return known
	}
	inQuotes := w.end < len(text) && isQuote(text[w.end]) && strings.HasSuffix(text[:w.start], text[w.end:w.end+1])
	return inQuotes || m.followsName(text, w)
}

func (m *Masker) followsName(text string, w word) bool {
	before := strings.ToLower(text[max(0, w.start-maxNameBytes):w.start])
	before = strings.TrimRight(before, ` :="'\(`)
	return slices.ContainsFunc(m.rules.names(), func(name string) bool { return strings.HasSuffix(before, name) })
}

// isShortened reports whether the last of the words is what a cut has left of a hidden one. Every text ends somewhere,
// so its end alone is a weak sign.
func (m *Masker) isShortened(text string, words []word) bool {
	w := words[len(words)-1]
	telling, known := m.edges[w.text]
	if !known {
		return false
	}
	if !telling && len(words) > 1 {
		_, telling = m.words[words[len(words)-2].key()]
	}
	before := strings.TrimSuffix(text[:w.start], " ")
	after := strings.TrimLeft(text[w.end:], " [\n")
	return after == "" && (telling || m.followsName(text, w)) || slices.ContainsFunc([]string{"...", "…", "**"}, func(mark string) bool {
		return strings.HasSuffix(before, mark) || strings.HasPrefix(after, mark)
	})
}

// findFragments finds long values with other spacing, or within other words.
func (m *Masker) findFragments(words []word) (spans []span) {
	if len(m.fragments) == 0 {
		return nil
	}
	eachFragment(words, func(fragment string, first, last word) {
		if m.fragments[fragment] {
			spans = append(spans, span{first.start, last.end})
		}
	})
	return slices.Compact(spans)
}

var formattedNumber = regexp.MustCompile(`^\d+(?:[.,_' \x{a0}\x{202f}]\d{3}\b)*(?:[.,]\d+)?(?:[eE][-+]?\d+)?`)

// findNumbers finds 85000.5 as 85,000.50, as 85.000,50 and as 8.50005e+04.
func (m *Masker) findNumbers(text string) (spans []span) {
	if len(m.numbers) == 0 {
		return nil
	}
	for start := 0; start < len(text); start++ {
		if text[start] < '0' || text[start] > '9' {
			continue
		}
		printed := formattedNumber.FindString(text[start:min(len(text), start+maxNumberBytes)])
		if !isDigits(printed) && (m.isNumber(printed, '.') || m.isNumber(printed, ',')) {
			spans = append(spans, span{start, start + len(printed)})
		}
		start += len(printed) - 1
	}
	return spans
}

func (m *Masker) isNumber(printed string, point rune) bool {
	n, err := strconv.ParseFloat(strings.Map(func(c rune) rune {
		switch {
		case c == point:
			return '.'
		case strings.ContainsRune(digits+"eE+-", c):
			return c
		}
		return -1
	}, printed), 64)
	return err == nil && m.numbers[n]
}

// likelyValue matches e-mail addresses, long numbers and quoted texts. Its group is set for keys and Python's frames.
var likelyValue = regexp.MustCompile(`[\pL\pN.+_-]+@[\pL\pN.-]+|\pL*\d(?:[ .,/-]?\d){3,}\w*|(?:"[^"\n]+"|\B'[^'\n]+'|\bb'[^'\n]+')(: ?["'\d{\[(]|, line )?`)

// guess finds what may be a value of a body that cannot be read.
func (m *Masker) guess(text string, words []word) (spans []span) {
	if !m.guessing {
		return nil
	}
	for from := 0; ; {
		at := likelyValue.FindStringSubmatchIndex(text[from:])
		if at == nil {
			break
		}
		if at[2] >= 0 {
			from += at[2]
			continue
		}
		spans = append(spans, span{from + at[0], from + at[1]})
		from += at[1]
	}
	for _, w := range words {
		if len(w.text) >= minEdge && strings.Contains(m.unreadable, w.text) {
			spans = append(spans, w.span)
		}
	}
	return append(spans, m.rules.namedValues(text)...)
}
