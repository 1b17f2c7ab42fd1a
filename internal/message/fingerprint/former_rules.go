package fingerprint

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// How the second version of the rules (see versions.go) finds the cause of an error and its place. Stores still have
// groups with the ids of that version, so the results here must not change. The trace*.go files have the current
// counterparts, which use several frames where these use one.

// secondVersionRules are those of release be28898d, [secondRules].
var secondVersionRules = rules{readLine: readFormerLine, readTrace: readFormerTrace}

func readFormerLine(line, text string) cause { return cause{line: withFirstField(line, text)} }

// readFormerTrace finds the cause in a stack trace, and the application's innermost frame. line is the trace's
// [basicLine].
func readFormerTrace(text, line string) cause {
	c, validatorText := cause{line: line}, text // a validator's findings are searched in validatorText
	switch {
	case isPython(text):
		c, validatorText = readFormerPython(text, line)
	case strings.Contains(text, "\ngoroutine "):
		c.place = goPlace(text)
	case isPHP(text):
		c = readPHP(text, line)
	case isRuby(text):
		c = readRuby(text, line)
	default: // Java, .NET or Node
		chain := splitChain(text)
		c = cause{line: withoutThread(line), outer: outerError(chain, line)}
		for _, part := range chain { // outermost first, so the innermost exception with a place wins
			c.place = cmp.Or(placeInAtFrames(part), c.place)
		}
	}
	c.line = withFirstField(withInputQuoted(c.line), validatorText)
	switch { // the first two cases leave out the place, so that all callers share one group
	case isSameForAllCallers(c.line):
		return cause{line: c.line}
	case isOutage(c.line) && c.outer != "":
		return cause{line: c.line, outer: c.outer}
	}
	return cause{line: c.line, place: oneLine(c.place, maxPlace)}
}

// traceback is one exception in a chain of Python exceptions.
type traceback struct {
	text, line          string // the whole traceback, and its line "Type: message"
	place, source       string // the function and the statement of the application's innermost frame
	raisedByApplication bool   // that frame has raised the exception, and not a library below it
}

// placeInAtFrames returns the application's innermost function in a trace of Java, .NET or Node, whose frames begin
// with "at".
func placeInAtFrames(text string) string {
	for l := range strings.Lines(text) {
		frame, ok := strings.CutPrefix(strings.TrimSpace(l), "at ")
		if !ok || !indented(l) || strings.HasPrefix(frame, "[") { // Jackson's "at [Source: …]" is no frame
			continue
		}
		read := nodePlace
		if name, _, call := strings.Cut(frame, "("); call && !strings.Contains(name, " ") { // Node has a space before its "("
			read = methodPlace
		}
		if place := read(frame); place != "" {
			return place
		}
	}
	return ""
}

// goPlace returns the application's innermost function in the first goroutine of a Go trace. It skips the frames above
// the panic, which belong to the code that has recovered.
func goPlace(text string) string {
	text = before(after(text, "\ngoroutine "), "\n\n")
	text = text[max(strings.LastIndex(text, "\npanic("), 0):]
	var call string // the previous line: Go prints each call above its file
	for l := range strings.Lines(text) {
		end := strings.LastIndex(call, "(")
		isFileOfCall := indented(l) && end > 0
		if isFileOfCall && !isGoLibrary(call[:end], strings.TrimSpace(l)) {
			return before(afterLast(call[:end], "/"), ".func")
		}
		call = l
	}
	return ""
}

// parseTraceback reads one Python traceback. It goes through the frames from the last, the innermost, until it finds
// one of the application.
func parseTraceback(text string) traceback {
	t := traceback{text: text, line: pythonCause("\n" + text)}
	for rest, isInnermost := text, true; ; isInnermost = false {
		at := strings.LastIndex(rest, `  File "`)
		if at < 0 {
			return t
		}
		frame, below, _ := strings.Cut(rest[at+len(`  File "`):], "\n")
		file, function := before(frame, `"`), after(frame, ", in ")
		rest = rest[:at]
		if function == "" || isLibraryFile(file) || strings.HasSuffix(file, ".pyx") {
			continue
		}
		t.place = placeOf(function, file)
		t.raisedByApplication = isInnermost
		if strings.HasPrefix(below, "    ") {
			t.source = strings.TrimSpace(before(below, "\n"))
		}
		return t
	}
}

// readFormerPython follows a chain inwards while an exception only wraps another one. It stops at a chain within a
// library, whose outer exception says most. It also returns the traceback of the exception that it has chosen.
func readFormerPython(text, line string) (cause, string) {
	parts := strings.Split(firstOfGroup(text), "Traceback (most recent call last):")
	t, outer := parseTraceback(parts[len(parts)-1]), ""
	for i := len(parts) - 2; i >= 0; i-- {
		raised := t.raisedByApplication && strings.HasPrefix(t.source, "raise ")
		raisedInExcept := raised && strings.Contains(parts[i], "\nDuring handling of the above")
		wraps := raisedInExcept || strings.Contains(parts[i], "\nThe above exception was the direct cause")
		inner := parseTraceback(parts[i])
		if !wraps || inner.line == "" || inner.place == "" {
			break
		}
		outer = t.line
		t = inner
	}
	c := cause{line: cmp.Or(t.line, line), outer: outer, place: t.place}
	if t.raisedByApplication && t.source != "" && !strings.Contains(t.source, "raise ") {
		c = c.withFailedStatement(t.source)
	}
	return c, t.text
}

// withFailedStatement adds source, the statement that failed, to the place, for errors whose message does not say which
// expression was wrong. It also rewords a KeyError whose key comes from the data, as [withKeyFromData] does.
func (c cause) withFailedStatement(source string) cause {
	key, isKey := strings.CutPrefix(c.line, "KeyError: ")
	name := strings.Trim(key, `'"`)
	keyIsFromData := isKey && strings.Contains(source, "[") && !containsAny(source, "'"+name+"'", `"`+name+`"`, "{"+name)
	switch {
	case keyIsFromData:
		c.line = missingKeyPrefix + key
		c.place += ": " + source
	case containsAny(c.line, "'NoneType' object is not", "index out of range"), c.line == "AssertionError":
		c.place += ": " + source
	}
	return c
}

// firstOfGroup returns the first exception of Python's ExceptionGroup, without the bars in its margin. Any other text
// stays as it is.
func firstOfGroup(text string) string {
	at := strings.LastIndex(text, "+-+---------------- 1 ")
	if at < 0 {
		return text
	}
	var first strings.Builder
	for l := range strings.Lines(after(text[at:], "\n")) {
		l, ok := strings.CutPrefix(strings.TrimLeft(l, " "), "|")
		if !ok {
			break
		}
		first.WriteString(strings.TrimPrefix(l, " "))
	}
	return first.String()
}

// formerValidators are the validators' formats that these rules know, in the order in which they are tried. Some are
// shared with the current rules, by their index in [textReports].
var formerValidators = slices.Concat(textReports[:2] /* pydantic */, []textReport{
	{`"loc"`, regexp.MustCompile(`"loc": ?\[([^\]]*)`), regexp.MustCompile(`"type": ?"([\w.]+)"`)},                                                    // FastAPI
	{`"path"`, regexp.MustCompile(`"path": ?\[([^\]]*)`), regexp.MustCompile(`"(?:code|type)": ?"([\w.]+)"`)},                                         // zod, Joi
	{"instancePath", regexp.MustCompile(`instancePath"?: ?["']([^"']*)`), regexp.MustCompile(`(?s)instancePath.*?message"?: ?(?:"([^"]*)|'([^']*))`)}, // Ajv
	textReports[2], // jsonschema
	{"propertyPath=", regexp.MustCompile(`propertyPath=([^,]*)`), regexp.MustCompile(`interpolatedMessage='([^']*)`)}, // Bean Validation
}, textReports[3:]) // Spring, Jackson

// withFirstField replaces the line of a validator's report with its first field and rule. The current counterpart,
// [readLine], uses all fields.
func withFirstField(line, text string) string {
	for _, v := range formerValidators {
		if found := v.firstViolation(text); found != "" {
			return reportClass(line) + ": " + found
		}
	}
	return withNextLine(line, text)
}
