package redact

import (
	"cmp"
	"slices"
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

	// words has the words of the hidden values, in lower case. A distinctive word, such as a surname, maps to true, and
	// is masked wherever it stands. A common word, such as "not", maps to false, and needs more evidence, such as quotes.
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

	hasUnreadableBody bool   // a body could not be decoded, so its hidden values are unknown
	unreadableBytes   string // the first bytes of such bodies, in lower case
	masksAll          bool   // every text is masked entirely, as when there are too many words to keep

	harmless func(text string) bool // reports that a text has no hidden values; may be nil

	masksCredentials bool     // it also masks what [textfmt.FindCredentials] finds
	knownCredentials []string // the credentials that the message itself has

	// spansByText caches the result of findValues for each text, since a message has its error in several places.
	spansByText map[string][]span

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
	wider.lastSearched = "" // the cached result was for other credentials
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
func (m *Masker) Empty() bool { return len(m.words) == 0 && !m.hasUnreadableBody && !m.masksAll }

// Mask returns text with [Mask] in the place of each hidden value.
func (m *Masker) Mask(text string) string {
	if len(m.findValues(text)) == 0 {
		return m.MaskCredentials(text)
	}
	spans := m.find(text)
	var out strings.Builder
	maskedUpTo := 0 // the end of the masked spans so far, which may overlap
	for i, s := range spans {
		// Spans with at most one byte between them share a mask, unless that byte ends a line.
		if gap := text[min(maskedUpTo, s.start):s.start]; i == 0 || len(gap) > 1 || gap == "\n" {
			out.WriteString(gap + Mask)
		}
		maskedUpTo = max(maskedUpTo, s.end)
	}
	return out.String() + text[maskedUpTo:]
}

// Quoted returns the words that [Masker.Mask] takes out of text, with and without their escapes. A caller can use them
// to mask an excerpt of text, such as a title that is made from an error. Mask itself might miss them there, because it
// also goes by their context.
func (m *Masker) Quoted(text string) Words {
	quoted := Words{}
	for _, s := range m.find(text) {
		plain, _ := unescape(text[s.start:s.end])
		bothForms := strings.ToLower(text[s.start:s.end] + " " + plain)
		for start, end := range wordSpans(bothForms) {
			quoted[bothForms[start:end]] = true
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
