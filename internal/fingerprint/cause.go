package fingerprint

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

const (
	outerMark = " — causing "
	placeMark = " — in "
	maxPlace  = 100
)

// cause is what an error text says, with its values.
type cause struct {
	line  string // what went wrong
	outer string // the error that wraps it, if line alone says too little
	place string // the application's innermost function
}

// Line finds the line that names the cause, with its values.
func Line(text string) string {
	name, text := cutName(text)
	return cmp.Or(readCause(text).line, name)
}

// RaisedLine is like [Line], but for Python it is the exception that was raised last, not its cause.
func RaisedLine(text string) string { return basicLine(text) }

// Summary is one line with all that decides the group of a text. The sidecar keeps it when it shortens the text.
func Summary(text string, mostPerError int) string {
	c := readCause(text)
	return cut(c.line, mostPerError) + labelled(outerMark, cut(c.outer, mostPerError)) + labelled(placeMark, c.place)
}

func readCause(text string) cause {
	if strings.HasPrefix(text, "the worker said ") {
		text = cmp.Or(after(text, ": "), text)
	}
	line := pageTitle(basicLine(text), text)
	if slices.Contains(killedPrefixes, line) {
		return cause{line: line}
	}
	if !containsAny(text, "\n", `\n`) {
		return cause{line: withField(withoutInput(line), text)}
	}
	if strings.Contains(text, truncationMarker) && strings.Contains(text, truncationMarker+"\n"+line+"\n"+truncationMarker) {
		rest, place, _ := strings.Cut(line, placeMark)
		return cause{before(rest, outerMark), after(rest, outerMark), oneLine(place, maxPlace)}
	}
	c, own := readTrace(plainTrace(text), line)
	c.line = withField(withoutInput(c.line), own)
	switch lower := strings.ToLower(cut(c.line, maxJoined)); {
	case isOutage(lower) && address.MatchString(after(lower, ": ")), namesSchema(lower): // one cause, whoever meets it
		return cause{line: c.line}
	case isOutage(lower) && c.outer != "": // only the outer error can say what is down
		return cause{line: c.line, outer: c.outer}
	}
	return cause{line: c.line, place: oneLine(c.place, maxPlace)}
}

var address = regexp.MustCompile(`[\w\]]:\d{2,5}\b|://|port[ =]\d|', \d+\)|enotfound \w`)

func isOutage(lower string) bool {
	return containsAny(lower, "refused", "timed out", "timeout", "timedout", "unavailable", "connection reset", "econnreset", "unreachable", "enotfound", "max retries")
}

func namesSchema(lower string) bool {
	return containsAny(lower, `constraint "`, "constraint failed: ", "no such table", "no such column", "no column named", "unknown column", `relation "`, `column "`,
		"no space left", "outofmemory", "too many connections", "database is locked")
}

// plainTrace takes a stack trace out of the sidecar's text, JSON or a web page.
func plainTrace(text string) string {
	text, _ = stripSidecarPrefix(strings.TrimSpace(text))
	if containsAny(text, `\n `, `\n\t`) && !hasStack(text) {
		text = jsonUnescaper.Replace(compactJSON(text))
	}
	return strings.ReplaceAll(htmlText(text), "\r\n", "\n")
}

// readTrace returns the cause, and the part of the text that describes it.
func readTrace(text, line string) (c cause, own string) {
	switch {
	case strings.Contains(text, `  File "`):
		return readPython(text, line)
	case strings.Contains(text, "\ngoroutine "):
		return cause{line: line, place: goPlace(text)}, text
	case strings.Contains(text, "\nStack trace:\n#"):
		return readPHP(text, line), text
	case strings.Contains(text, ".rb:") && strings.Contains(text, ":in "):
		return readRuby(text, line), text
	}
	c.line = line
	if strings.HasPrefix(line, `Exception in thread "`) {
		c.line = after(line, `" `)
	}
	chain := strings.Split(strings.ReplaceAll(text, "  [cause]: ", "\nCaused by: "), "\nCaused by: ")
	for i, part := range slices.Backward(chain) {
		if c.place == "" {
			c.place = atPlace(part)
		}
		if i < len(chain)-1 && !address.MatchString(c.outer) {
			if outer := causeAboveFrames(part, false); !strings.HasSuffix(outer, line) && !strings.Contains(outer, "\n") {
				c.outer = outer
			}
		}
	}
	return c, text
}

// withoutInput drops the piece of input that a runtime prints without clear bounds.
func withoutInput(line string) string {
	if name := after(line, "No enum constant "); name != "" && !strings.HasSuffix(name, `"`) {
		value := afterLast(before(name, " "), ".") + labelled(" ", after(name, " "))
		return strings.TrimSuffix(line, value) + `"` + value + `"`
	}
	if head, rest, ok := strings.Cut(line, "Unexpected token '"); ok && strings.Contains(rest, "', ") && strings.Count(rest, `"`) != 2 || ok && strings.HasSuffix(rest, "valid JSON") {
		return head + "Unexpected token '" + before(rest, "', ") + `', "…" is not valid JSON`
	}
	return line
}
