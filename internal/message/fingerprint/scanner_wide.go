package fingerprint

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// The scanner masks the values in an error's line with #, word by word. Scripts such as Chinese put no space between
// words and values, as in 订单4711已取消, and have their own quotes. So the scanner reads each of their characters, called
// wide here, by itself. The first version of the rules did not.

// isWide reports whether r ends a word without a space: it is punctuation beyond Latin-1, a guillemet, or from a script
// that attaches words to values.
func isWide(r rune) bool {
	if r <= unicode.MaxLatin1 {
		return r == '«' || r == '»'
	}
	const firstCJK = 0x2E80 // Chinese, Japanese and Korean begin here
	return r >= firstCJK || unicode.IsPunct(r) || unicode.Is(unicode.Thai, r)
}

// wideQuotes maps each opening quote to its closing one.
var wideQuotes = map[rune]string{'「': "」", '『': "』", '“': "”", '‘': "’", '«': "»", '《': "》", '„': "“", '【': "】"}

func (s *scanner) atWide() bool {
	r, _ := utf8.DecodeRuneInString(s.in[s.pos:])
	return !s.firstRulesOnly && isWide(r)
}

func (s *scanner) afterWide() bool {
	r, _ := utf8.DecodeLastRuneInString(s.in[:s.pos])
	return !s.firstRulesOnly && isWide(r)
}

// lengthBeforeWide returns the number of bytes in text before the first wide character.
func (s *scanner) lengthBeforeWide(text string) int {
	for i, r := range text {
		if r >= utf8.RuneSelf && !s.firstRulesOnly && isWide(r) {
			return i
		}
	}
	return len(text)
}

// wordLength is like the function [wordLength], but a wide character also ends the word.
func (s *scanner) wordLength(text string) int { return s.lengthBeforeWide(text[:wordLength(text)]) }

// readWide reads one wide character. If that opens a quoted value, it masks the whole value.
func (s *scanner) readWide() {
	rest := s.in[s.pos:]
	r, n := utf8.DecodeRuneInString(rest)
	closing := wideQuotes[r] // "" for any other character, which makes end 0
	end := strings.Index(rest, closing)
	opensQuote := end > 0
	switch {
	case opensQuote && !s.lastWordKeepsQuote() && !s.afterCJKWordForField(): // a quoted value, not a field's name
		s.mask(end + len(closing))
	case unicode.IsDigit(r):
		s.mask(n)
	default:
		s.copy(n)
	}
}

// afterCJKWordForField reports whether a Chinese or Japanese word such as "field", "parameter" or "column" comes just
// before the current position.
func (s *scanner) afterCJKWordForField() bool {
	for _, word := range []string{"字段", "参数", "属性", "フィールド", "項目", "カラム"} {
		if strings.HasSuffix(strings.TrimSuffix(s.in[:s.pos], " "), word) {
			return true
		}
	}
	return false
}
