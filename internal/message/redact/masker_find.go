package redact

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file searches a text for the hidden values that a [Masker] has collected, in the forms in which programs print
// them: escaped, shortened, spaced differently, formatted as numbers or dumped as bytes. Start with findValues.

// findValues returns the spans of the hidden values in text. It searches the text both as it is and without its
// escapes, since a backslash may also be a part of a value.
func (m *Masker) findValues(text string) []span {
	switch {
	case m.Empty(), text == "", m.harmless != nil && m.harmless(text):
		return nil
	case m.masksAll, len(text) > maxTextBytes:
		return []span{{0, len(text)}}
	}
	if spans, known := m.spansByText[text]; known {
		return spans
	}
	spans := m.findLiteral(text)
	if plain, offsets := unescape(text); offsets != nil {
		for _, s := range m.findLiteral(plain) {
			spans = append(spans, span{offsets[s.start], offsets[s.end]})
		}
	}
	for s, data := range dumpedBytes(text) {
		if m.isFromUnreadableBody(data) || m.hasLongValue(data) {
			spans = append(spans, s)
		}
	}
	if m.spansByText == nil {
		m.spansByText = map[string][]span{}
	}
	m.spansByText[text] = spans
	return spans
}

// isFromUnreadableBody reports whether the bytes of a dump begin with a piece of a body that could not be decoded.
func (m *Masker) isFromUnreadableBody(data string) bool {
	return m.hasUnreadableBody && len(data) >= fragmentSize && strings.Contains(m.unreadableBytes, lowerBytes(data[:fragmentSize]))
}

// hasLongValue reports whether the bytes of a dump contain a hidden value. It ignores the shortest matches, which any
// bytes have by chance.
func (m *Masker) hasLongValue(data string) bool {
	return slices.ContainsFunc(m.findKnown(data, splitWords(data)), func(s span) bool { return s.end-s.start >= minPartBytes })
}

// findLiteral is findValues for a text as it stands, without decoding escapes or dumps.
func (m *Masker) findLiteral(text string) []span {
	words := splitWords(text)
	return append(m.findKnown(text, words), m.guessValues(text, words)...)
}

// findKnown finds the values that were added to m. words are those of text.
func (m *Masker) findKnown(text string, words []word) []span {
	spans := append(m.findFragments(words), m.findNumbers(text)...)
	for i, w := range words {
		if m.isHiddenWord(text, w) || m.isShortened(text, words[:i+1]) {
			spans = append(spans, w.span)
		}
		if i > 0 && words[i-1].isNeighbourOf(w) && m.pairs[pairOf(words[i-1], w)] {
			spans = append(spans, span{words[i-1].start, w.end})
		}
	}
	return spans
}

// isHiddenWord reports whether the word w of text must be masked by itself. For a common word or a single character,
// that is true only in quotes or behind a hidden name. Masking it everywhere would ruin the text, and the gaps would
// give it away.
func (m *Masker) isHiddenWord(text string, w word) bool {
	distinctive, known := m.words[w.key()]
	if !known {
		return false
	}
	distinctive = distinctive || m.words[w.text] // 0504 may be distinctive although its key without zeros, 504, is not
	if distinctive && len(w.text) > 1 {
		return true
	}
	inQuotes := w.end < len(text) && isQuote(text[w.end]) && strings.HasSuffix(text[:w.start], text[w.end:w.end+1])
	return inQuotes || m.followsName(text, w)
}

// followsName reports whether w stands behind the name of a hidden field or header, as in sex='F'.
func (m *Masker) followsName(text string, w word) bool {
	before := strings.ToLower(text[max(0, w.start-maxNameBytes):w.start])
	before = strings.TrimRight(before, ` :="'\(`)
	return slices.ContainsFunc(m.rules.hiddenNames(), func(name string) bool { return strings.HasSuffix(before, name) })
}

// isShortened reports whether the last of the words is the beginning or the end of a hidden word that a program has
// shortened, as in DE893...13000 or ****1111.
func (m *Masker) isShortened(text string, words []word) bool {
	w := words[len(words)-1]
	distinctive, known := m.edges[w.text]
	if !known {
		return false
	}
	// A common piece of a word counts as distinctive if the word before it is from a hidden value too.
	if !distinctive && len(words) > 1 {
		_, previousIsHidden := m.words[words[len(words)-2].key()]
		distinctive = previousIsHidden
	}
	before := strings.TrimSuffix(text[:w.start], " ")
	after := strings.TrimLeft(text[w.end:], " [\n")
	// If w is the last word, the text may have been cut off within the value. But every text ends somewhere, so that
	// needs a second sign.
	if after == "" && (distinctive || m.followsName(text, w)) {
		return true
	}
	return slices.ContainsFunc([]string{"...", "…", "**"}, func(mark string) bool {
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
		if !isDigits(printed) && (m.isHiddenNumber(printed, '.') || m.isHiddenNumber(printed, ',')) {
			spans = append(spans, span{start, start + len(printed)})
		}
		start += len(printed) - 1
	}
	return spans
}

// isHiddenNumber reports whether printed is one of the hidden numbers, if point is its decimal separator.
func (m *Masker) isHiddenNumber(printed string, point rune) bool {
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

// guessValues finds what may be a hidden value of a body that could not be decoded: anything that looks like a value,
// words that occur in the body's bytes, and values behind hidden names.
func (m *Masker) guessValues(text string, words []word) (spans []span) {
	if !m.hasUnreadableBody {
		return nil
	}
	for from := 0; ; {
		at := likelyValue.FindStringSubmatchIndex(text[from:])
		if at == nil {
			break
		}
		start, end, groupStart := at[0], at[1], at[2]
		if groupStart >= 0 { // the quoted text is no value, so go on right after it
			from += groupStart
			continue
		}
		spans = append(spans, span{from + start, from + end})
		from += end
	}
	for _, w := range words {
		if len(w.text) >= minPartBytes && strings.Contains(m.unreadableBytes, w.text) {
			spans = append(spans, w.span)
		}
	}
	return append(spans, m.rules.namedValues(text)...)
}
