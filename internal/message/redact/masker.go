package redact

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Masker masks the hidden values of a message in texts that may quote them, such as its errors. Programs reformat,
// escape and shorten what they print, so a search for the exact values would miss most of them. It goes by their words
// instead.
//
// [Rules.Masker] makes one. Add all values first (masker_values.go), and then call [Masker.Mask]. Use it from one
// goroutine.
type Masker struct {
	rules Rules

	// words has the words of the hidden values, in lower case. A distinctive one, such as a surname, is true, and is
	// masked wherever it stands. A common one, such as "not", is false, and needs more evidence, such as quotes.
	words map[string]bool
	// pairs has the words that are neighbours in a value, in either order.
	pairs map[[2]string]bool
	// fragments has runs of fragmentSize letters and digits from the values, which are found even with other spacing.
	fragments map[string]bool
	// edges has the beginnings and ends of the words, which remain when a program shortens a value. As in words, true
	// means distinctive.
	edges map[string]bool
	// numbers has the numeric values without their signs, which are found in any notation.
	numbers map[float64]bool

	guessing   bool   // a body could not be decoded, so its hidden values are unknown
	unreadable string // the first bytes of such bodies, in lower case
	masksAll   bool   // every text is masked entirely, as when there are too many words to keep

	harmless func(text string) bool // reports that a text has no hidden values; may be nil

	masksCredentials bool     // it also masks what [textfmt.FindCredentials] finds
	knownCredentials []string // the credentials that the message itself has

	// found caches the result of findValues for each text, since a message has its error in several places.
	found map[string][]span

	// These cache the last result of findCredentials.
	lastSearched    string
	lastCredentials []textfmt.Span
}

// span is a range of bytes.
type span struct{ start, end int }

// Masker returns a masker without values.
func (r Rules) Masker() *Masker { return &Masker{rules: r} }

// MaskAll returns a masker that masks every text entirely, except those for which harmless is true.
func MaskAll(harmless func(text string) bool) *Masker {
	return &Masker{masksAll: true, harmless: harmless}
}

// WithCredentials returns a copy of m that also masks credentials: anything that has the shape of one, and the known
// ones wherever they stand.
func (m *Masker) WithCredentials(known []string) *Masker {
	wider := *m
	wider.masksCredentials = true
	wider.knownCredentials = known
	wider.lastSearched = ""
	return &wider
}

// HasCredentials reports whether m would mask a credential in text.
func (m *Masker) HasCredentials(text string) bool { return len(m.findCredentials(text)) > 0 }

// MaskCredentials masks only the credentials in text. It suits a text that is not an error, where a word of a hidden
// value may occur by chance.
func (m *Masker) MaskCredentials(text string) string {
	return textfmt.MaskSpans(text, m.findCredentials(text))
}

func (m *Masker) findCredentials(text string) []textfmt.Span {
	if !m.masksCredentials || text == "" {
		return nil
	}
	if text != m.lastSearched {
		m.lastSearched = text
		m.lastCredentials = textfmt.FindCredentials(text, m.knownCredentials...)
	}
	return m.lastCredentials
}

// Empty reports whether m has no hidden values to mask. It may still mask credentials.
func (m *Masker) Empty() bool { return len(m.words) == 0 && !m.guessing && !m.masksAll }

// Mask returns text with [Mask] in the place of each hidden value.
func (m *Masker) Mask(text string) string {
	if len(m.findValues(text)) == 0 {
		return m.MaskCredentials(text)
	}
	spans := m.find(text)
	var out strings.Builder
	done := 0 // the end of the masked spans so far, which may overlap
	for i, s := range spans {
		// Spans with at most one byte between them share a mask, unless that byte ends a line.
		if gap := text[min(done, s.start):s.start]; i == 0 || len(gap) > 1 || gap == "\n" {
			out.WriteString(gap + Mask)
		}
		done = max(done, s.end)
	}
	return out.String() + text[done:]
}

// Quoted returns the words that [Masker.Mask] takes out of text, with and without their escapes. With them, a caller
// can mask an excerpt of text, such as a group's title, in which Mask would lack the context to find them.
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

// find returns the spans of the hidden values and the credentials in text, ordered by their start. It looks for both in
// the unmasked text, because a hidden value may be the very word that announces a credential.
func (m *Masker) find(text string) []span {
	spans := slices.Clone(m.findValues(text))
	for _, s := range m.findCredentials(text) {
		spans = append(spans, span{s.Start, s.End})
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	return spans
}

// findValues returns the spans of the hidden values in text. It searches the text both as it is and without its
// escapes, since a backslash may also be a part of a value.
func (m *Masker) findValues(text string) []span {
	switch {
	case m.Empty(), text == "", m.harmless != nil && m.harmless(text):
		return nil
	case m.masksAll, len(text) > maxTextBytes:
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

// hasLongValue reports whether the bytes of a dump contain a hidden value. It ignores the shortest matches, which any
// bytes have by chance.
func (m *Masker) hasLongValue(data string) bool {
	return slices.ContainsFunc(m.findKnown(data, splitWords(data)), func(s span) bool { return s.end-s.start >= minPartBytes })
}

// findPlain is findValues for a text as it stands, without decoding escapes or dumps.
func (m *Masker) findPlain(text string) []span {
	words := splitWords(text)
	return append(m.findKnown(text, words), m.guess(text, words)...)
}

// findKnown finds the values that were added, in a text that has these words.
func (m *Masker) findKnown(text string, words []word) []span {
	spans := append(m.findFragments(words), m.findNumbers(text)...)
	for i, w := range words {
		if m.isValue(text, w) || m.isShortened(text, words[:i+1]) {
			spans = append(spans, w.span)
		}
		if i > 0 && words[i-1].isNeighbourOf(w) && m.pairs[pairOf(words[i-1], w)] {
			spans = append(spans, span{words[i-1].start, w.end})
		}
	}
	return spans
}

// isValue reports whether the word w of text must be masked by itself. A common word or a single character is masked
// only in quotes or behind a hidden name. Masking it everywhere would ruin the text, and the gaps would give it away.
func (m *Masker) isValue(text string, w word) bool {
	distinctive, known := m.words[w.key()]
	distinctive = distinctive || m.words[w.text]
	if !known || distinctive && len(w.text) > 1 {
		return known
	}
	inQuotes := w.end < len(text) && isQuote(text[w.end]) && strings.HasSuffix(text[:w.start], text[w.end:w.end+1])
	return inQuotes || m.followsName(text, w)
}

// followsName reports whether w stands behind the name of a hidden field or header, as in sex='F'.
func (m *Masker) followsName(text string, w word) bool {
	before := strings.ToLower(text[max(0, w.start-maxNameBytes):w.start])
	before = strings.TrimRight(before, ` :="'\(`)
	return slices.ContainsFunc(m.rules.names(), func(name string) bool { return strings.HasSuffix(before, name) })
}

// isShortened reports whether the last of the words is the beginning or the end of a hidden word that a program has
// shortened, as in DE893...13000 or ****1111.
func (m *Masker) isShortened(text string, words []word) bool {
	w := words[len(words)-1]
	distinctive, known := m.edges[w.text]
	if !known {
		return false
	}
	if !distinctive && len(words) > 1 {
		_, distinctive = m.words[words[len(words)-2].key()]
	}
	before := strings.TrimSuffix(text[:w.start], " ")
	after := strings.TrimLeft(text[w.end:], " [\n")
	return after == "" && (distinctive || m.followsName(text, w)) || slices.ContainsFunc([]string{"...", "…", "**"}, func(mark string) bool {
		return strings.HasSuffix(before, mark) || strings.HasPrefix(after, mark)
	})
}

// findFragments finds long values that are printed with other spacing, or within other words.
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

// formattedNumber matches digits with separators of thousands (including no-break spaces), a fraction and an exponent.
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
		// Plain digits are found as a word.
		if !isDigits(printed) && (m.isNumber(printed, '.') || m.isNumber(printed, ',')) {
			spans = append(spans, span{start, start + len(printed)})
		}
		start += len(printed) - 1
	}
	return spans
}

// isNumber reports whether printed is one of the hidden numbers, if point is its decimal separator.
func (m *Masker) isNumber(printed string, point rune) bool {
	n, err := strconv.ParseFloat(strings.Map(func(c rune) rune {
		switch {
		case c == point:
			return '.'
		case strings.ContainsRune(digits+"eE+-", c):
			return c
		}
		return -1 // drop a separator of thousands
	}, printed), 64)
	return err == nil && m.numbers[n]
}

// likelyValue matches what is typically personal data: e-mail addresses, numbers of four digits or more, and quoted
// texts. Its only group is set if a quoted text is no value after all: the key in "name": "Eva", or the file in
// Python's File "pay.py", line 55.
var likelyValue = regexp.MustCompile(`[\pL\pN.+_-]+@[\pL\pN.-]+|\pL*\d(?:[ .,/-]?\d){3,}\w*|(?:"[^"\n]+"|\B'[^'\n]+'|\bb'[^'\n]+')(: ?["'\d{\[(]|, line )?`)

// guess finds what may be a hidden value of a body that could not be decoded: anything that looks like a value, words
// that occur in the body's bytes, and values behind hidden names.
func (m *Masker) guess(text string, words []word) (spans []span) {
	if !m.guessing {
		return nil
	}
	for from := 0; ; {
		at := likelyValue.FindStringSubmatchIndex(text[from:])
		if at == nil {
			break
		}
		if at[2] >= 0 { // the group is set, so go on after the quoted text
			from += at[2]
			continue
		}
		spans = append(spans, span{from + at[0], from + at[1]})
		from += at[1]
	}
	for _, w := range words {
		if len(w.text) >= minPartBytes && strings.Contains(m.unreadable, w.text) {
			spans = append(spans, w.span)
		}
	}
	return append(spans, m.rules.namedValues(text)...)
}
