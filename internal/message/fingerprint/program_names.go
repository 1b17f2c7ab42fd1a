package fingerprint

import (
	"regexp"
	"strings"
)

// A quoted text in an error is normally a value, and a title masks it. But it may name a part of the program, as in
// "No bean named 'mailer'". A program has few such names, and each that fails needs its own fix. So they stay in the title.

// programNouns are words for the parts of a program and its setup. Words that business data also uses, such as role or
// route, are left out.
var programNouns = wordSet(`attribute bean bucket class collection column command config configuration constraint database dependency directive driver
	extension field filter function handler header helper macro member method module namespace operation option parameter
	permission plugin property scope sequence service setting table task template trigger variable view`)

// identifier matches a name such as vat_id, shop.Order or x-tenant. It allows no digits, which suggest an id.
var identifier = regexp.MustCompile(`^[A-Za-z_$][A-Za-z_$./:-]{0,79}$`)

// quotesProgramName reports whether the quoted text at the current position names a part of the program. It must look
// like an identifier. It must also have one of [programNouns] on either side, or be called undefined. rest is the text
// after the closing quote.
func (s *scanner) quotesProgramName(quoted, rest string) bool {
	noun := s.adjacentWord()
	if noun == "named" || noun == "name" || noun == "called" { // the noun comes one word earlier, as in "bean named"
		noun = strings.ToLower(s.wordBeforeLast)
	}
	next := strings.TrimPrefix(rest, " ")
	undefined := hasAnyPrefix(next, "is not defined", "is not set", "is not a function", "is not callable")
	hasProgramNoun := programNouns[noun] || programNouns[next[:wordLength(next)]]
	return (hasProgramNoun || undefined) && identifier.MatchString(quoted)
}

// Both capture a noun and a name. partInProse matches prose such as "on the fields: (`email`)". partInNodeProperty
// matches a property of an error as Node prints it, such as "  column: 'city',".
var (
	partInProse        = regexp.MustCompile(`(?i)\b(column|constraint|field|parameter|argument|property|attribute)s?:? \(?["'\x60]([A-Za-z_][A-Za-z_.]*)["'\x60]`)
	partInNodeProperty = regexp.MustCompile(`\n +(column|constraint|field|param|property): '([A-Za-z_][A-Za-z_.]*)',?\n`)
)

// partAtFaultSuffix returns a suffix such as " (column city)" for the line of an error, or "". Some errors name the
// part at fault only in their further lines, or in Node's list of their properties. Without it, failures of different
// columns would share a group. text is the whole error.
func partAtFaultSuffix(line, text string) string {
	const maxLines, maxBytes = 8, 4 << 10
	at := strings.LastIndex(text, line)
	if at < 0 || line == "" {
		return ""
	}
	hasLinesBelow := strings.Contains(text[at:], "\n")
	if !hasLinesBelow || !isErrorLine(line) {
		return ""
	}
	below := cut(text[at+len(line):], maxBytes)
	message := linesAboveFrames(before(below, "Traceback ("))
	found := partInProse.FindStringSubmatch(strings.Join(message[:min(len(message), maxLines)], "\n"))
	if found == nil {
		found = partInNodeProperty.FindStringSubmatch(after(below, " {")) // Node's properties begin at the brace
	}
	if found == nil {
		return ""
	}
	noun, name := found[1], found[2]
	if strings.Contains(line, name) || partInProse.MatchString(line) { // the line already names a part
		return ""
	}
	return " (" + strings.ToLower(noun) + " " + name + ")"
}
