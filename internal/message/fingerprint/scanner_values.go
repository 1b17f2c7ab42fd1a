package fingerprint

import "strings"

// The scanner masks the values in an error's line with #, and mostly recognises them by their digits. This file
// recognises those that are plain words: the parts of a date, units and booleans.

var (
	dateWords = wordSet(`Mon Tue Wed Thu Fri Sat Sun Monday Tuesday Wednesday Thursday Friday Saturday Sunday
		Jan Feb Mar Apr May Jun Jul Aug Sep Sept Oct Nov Dec January February March April June July August September October November December`)
	unitWords = wordSet("AM PM CET CEST EST EDT CST CDT MST MDT PST PDT BST IST JST B KB MB GB TB KiB MiB GiB")
)

// isDateUnitFlagOrClientPort recognises values that the other rules would keep: those of this file, and a client's
// port. rest is the text after word.
func (s *scanner) isDateUnitFlagOrClientPort(word, rest string) bool {
	return s.isDateOrUnit(word, rest) || s.isBooleanInObject(word) || s.isClientPort(word)
}

// isDateOrUnit recognises a day or a month next to the rest of a date, and a unit or a time zone after a masked number.
func (s *scanner) isDateOrUnit(word, rest string) bool {
	if !isUpper(word[0]) {
		return false
	}
	if dateWords[word] {
		return continuesDate(rest) || s.afterPlaceholder()
	}
	return unitWords[word] && s.afterPlaceholder()
}

// isBooleanInObject recognises a boolean in an object that the error quotes.
func (s *scanner) isBooleanInObject(word string) bool {
	switch word {
	case "true", "false", "True", "False":
		return strings.Contains(s.in[:s.pos], "{")
	}
	return false
}

// continuesDate reports whether rest, the text after a day or a month, begins with a number or another such word.
func continuesDate(rest string) bool {
	rest = strings.TrimLeft(rest, " ,.")
	return rest != "" && (isDigit(rest[0]) || dateWords[rest[:wordLength(rest)]])
}

// isTimeSuffix reports whether word belongs to the time before it: its zone, or the monotonic clock "m=+0.01" that Go
// prints.
func (s *scanner) isTimeSuffix(word, rest string) bool {
	isMonotonicClock := word == "m" && strings.HasPrefix(rest, "=+")
	return (word == "UTC" || word == "GMT" || isMonotonicClock) && s.afterPlaceholder()
}

// isHexWithoutDigits recognises a long hexadecimal id that happens to have only letters.
func isHexWithoutDigits(word string) bool {
	return len(word) >= 16 && strings.Trim(word, "abcdefABCDEF") == ""
}
