package fingerprint

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// isWide reports whether a character ends a word without a space: punctuation, or a script that attaches words to values.
func isWide(r rune) bool {
	if r <= unicode.MaxLatin1 {
		return r == '«' || r == '»'
	}
	const firstCJK = 0x2E80 // Chinese, Japanese and Korean begin here
	return r >= firstCJK || unicode.IsPunct(r) || unicode.Is(unicode.Thai, r)
}

var wideQuotes = map[rune]string{'「': "」", '『': "』", '“': "”", '‘': "’", '«': "»", '《': "》", '„': "“", '【': "】"}

func (s *scanner) atWide() bool {
	r, _ := utf8.DecodeRuneInString(s.in[s.pos:])
	return !s.firstRulesOnly && isWide(r)
}

func (s *scanner) afterWide() bool {
	r, _ := utf8.DecodeLastRuneInString(s.in[:s.pos])
	return !s.firstRulesOnly && isWide(r)
}

// beforeWide is the number of bytes before the first wide character.
func (s *scanner) beforeWide(text string) int {
	for i, r := range text {
		if r >= utf8.RuneSelf && !s.firstRulesOnly && isWide(r) {
			return i
		}
	}
	return len(text)
}

func (s *scanner) wordLength(text string) int { return s.beforeWide(text[:wordLength(text)]) }

// readWide reads one wide character, or the quoted text that it begins.
func (s *scanner) readWide() {
	rest := s.in[s.pos:]
	r, n := utf8.DecodeRuneInString(rest)
	closing := wideQuotes[r]
	end := strings.Index(rest, closing)
	opensQuote := end > 0
	switch {
	case opensQuote && !s.keepsQuotedText() && !s.afterWideFieldWord():
		s.mask(end + len(closing))
	case unicode.IsDigit(r):
		s.mask(n)
	default:
		s.copy(n)
	}
}

// afterWideFieldWord looks for the Chinese and Japanese words for field, parameter and column.
func (s *scanner) afterWideFieldWord() bool {
	for _, word := range []string{"字段", "参数", "属性", "フィールド", "項目", "カラム"} {
		if strings.HasSuffix(strings.TrimSuffix(s.in[:s.pos], " "), word) {
			return true
		}
	}
	return false
}
