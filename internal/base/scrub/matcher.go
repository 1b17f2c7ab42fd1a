// Package scrub takes one value, such as an address, out of texts and records.
package scrub

import (
	"encoding/json"
	"html"
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"
)

const (
	// unspacedScripts set no space after a name, so nothing shows whether their letters continue a value.
	unspacedScripts = `\p{Han}\p{Hiragana}\p{Katakana}ー\p{Hangul}\p{Thai}\p{Lao}\p{Khmer}\p{Myanmar}\p{Tibetan}`
	valueLetter     = `(?:[^\PL` + unspacedScripts + `]|[^\PM` + unspacedScripts + `]|\pN)`
)

var (
	continuesBefore = regexp.MustCompile(valueLetter + `[-._+]*$`)
	continuesAfter  = regexp.MustCompile(`^[-_]*[.+@]?` + valueLetter)
	unspacedPair    = regexp.MustCompile(`^[` + unspacedScripts + `]{2}`)
	jsonEscapes     = regexp.MustCompile(`(\\u[0-9a-fA-F]{4}|\\["\\/nrt])+`)
)

// Matcher finds a whole value, in any case.
type Matcher struct {
	pattern     *regexp.Regexp
	onlyCertain bool
}

// NewMatcher takes a pattern for the text before the value, which stays.
func NewMatcher(before, value string) Matcher {
	return Matcher{pattern: regexp.MustCompile(`(?i)` + before + `(` + regexp.QuoteMeta(value) + `|` + regexp.QuoteMeta(url.QueryEscape(value)) + `)`)}
}

func (v Matcher) replace(text string) string {
	var out strings.Builder
	done := 0
	for _, at := range v.pattern.FindAllStringSubmatchIndex(text, -1) {
		if v.onlyCertain && (mayBeInWord(text, at[2]) || mayBeInWord(text, at[1])) {
			continue
		}
		if !continuesBefore.MatchString(text[max(0, at[0]-2*utf8.UTFMax):at[0]]) && !continuesAfter.MatchString(text[at[1]:]) {
			out.WriteString(text[done:at[2]] + "***")
			done = at[1]
		}
	}
	return out.String() + text[done:]
}

func mayBeInWord(text string, at int) bool {
	_, size := utf8.DecodeLastRuneInString(text[:at])
	return size > 0 && unspacedPair.MatchString(text[at-size:])
}

// Scrub returns text without the value. It resolves escapes only in a text that has the value.
func (v Matcher) Scrub(text string) string {
	text = v.replace(text)
	plain := html.UnescapeString(unescapeJSON(unescapeJSON(text))) // JSON is often within JSON
	if clean := v.replace(plain); clean != plain {
		return strings.ReplaceAll(clean, "\x00", "")
	}
	return text
}

func unescapeJSON(text string) string {
	return jsonEscapes.ReplaceAllStringFunc(text, func(escapes string) (plain string) {
		_ = json.Unmarshal([]byte(`"`+escapes+`"`), &plain) // the pattern only finds valid ones
		return plain
	})
}

// In reports whether text has the value.
func (v Matcher) In(text string) bool { return v.Scrub(text) != text }

// CertainlyIn is false if the value may be only a part of a word, as 王伟 is of the name 王伟明.
func (v Matcher) CertainlyIn(text string) bool {
	v.onlyCertain = true
	return v.In(text)
}
