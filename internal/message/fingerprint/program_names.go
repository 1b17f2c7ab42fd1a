package fingerprint

import (
	"regexp"
	"strings"
)

// A program has few names of its own, and each that fails needs its own fix. So such a name stays in a title.

// programNouns are the parts of a program and its setup. Words that business data also has, such as role or route, are not.
var programNouns = wordSet(`attribute bean bucket class collection column command config configuration constraint database dependency directive driver
	extension field filter function handler header helper macro member method module namespace operation option parameter
	permission plugin property scope sequence service setting table task template trigger variable view`)

var identifier = regexp.MustCompile(`^[A-Za-z_$][A-Za-z_$./:-]{0,79}$`)

// isProgramName judges a quoted text by its form, and by a noun on either side of it.
func (s *scanner) isProgramName(quoted, rest string) bool {
	noun := s.adjacentWord()
	if noun == "named" || noun == "name" || noun == "called" {
		noun = strings.ToLower(s.previousWord)
	}
	next := strings.TrimPrefix(rest, " ")
	undefined := hasAnyPrefix(next, "is not defined", "is not set", "is not a function", "is not callable")
	hasProgramNoun := programNouns[noun] || programNouns[next[:wordLength(next)]]
	return (hasProgramNoun || undefined) && identifier.MatchString(quoted)
}

var (
	namedPart     = regexp.MustCompile(`(?i)\b(column|constraint|field|parameter|argument|property|attribute)s?:? \(?["'\x60]([A-Za-z_][A-Za-z_.]*)["'\x60]`)
	namedProperty = regexp.MustCompile(`\n +(column|constraint|field|param|property): '([A-Za-z_][A-Za-z_.]*)',?\n`)
)

// nameBelow returns a suffix for an error's line if only its further lines, or its properties in Node, name the part at fault.
func nameBelow(line, text string) string {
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
	found := namedPart.FindStringSubmatch(strings.Join(message[:min(len(message), maxLines)], "\n"))
	if found == nil {
		found = namedProperty.FindStringSubmatch(after(below, " {"))
	}
	if found == nil {
		return ""
	}
	noun, name := found[1], found[2]
	if strings.Contains(line, name) || namedPart.MatchString(line) { // the line already names a part
		return ""
	}
	return " (" + strings.ToLower(noun) + " " + name + ")"
}
