package fingerprint

import (
	"cmp"
	"slices"
	"strings"
)

func isPython(text string) bool { return strings.Contains(text, `  File "`) }

// readPython follows a chain inwards while an exception only wraps another one. It stops at a library's own chain, whose
// outer exception says most.
func readPython(text, line string) exception {
	parts := strings.Split(text, "Traceback (most recent call last):")
	e := readTraceback(parts[len(parts)-1])
	for _, part := range slices.Backward(parts[:len(parts)-1]) {
		raised := e.frames.beginInApplication() && strings.HasPrefix(e.frames[0].source, "raise ")
		// "During handling" also follows a bug in an except block, so it counts only with the application's own raise.
		raisedInExcept := raised && strings.Contains(part, "\nDuring handling of the above")
		wraps := raisedInExcept || strings.Contains(part, "\nThe above exception was the direct cause")
		inner := readTraceback(part)
		if !wraps || inner.line == "" || len(inner.frames.ofApplication()) == 0 {
			break
		}
		inner.outer = e.line
		inner.frames = append(inner.frames, e.frames...)
		inner.wrappers = e.wrappers
		if raised {
			inner.wrappers = append(inner.wrappers, typeName(e.line))
		}
		e = inner
	}
	e.line = cmp.Or(e.line, line)
	if e.frames.beginInApplication() {
		e.line = withKeyFromData(e.line, e.frames[0].source)
	}
	return e
}

func readTraceback(text string) exception {
	all := slices.DeleteFunc(parseTrace(text), func(e entry) bool { return !e.isFrame() })
	slices.Reverse(all)
	return exception{line: pythonCause("\n" + text), report: text, frames: all}
}

// withKeyFromData rewords a KeyError whose key is not in the statement, so that the key counts as a value.
func withKeyFromData(line, source string) string {
	key, isKey := strings.CutPrefix(line, "KeyError: ")
	name := strings.Trim(key, `'"`)
	if isKey && strings.Contains(source, "[") && !containsAny(source, "raise ", "'"+name+"'", `"`+name+`"`, "{"+name) {
		return missingKey + key
	}
	return line
}

const missingKey = "KeyError: no entry for "

// RewordedLine returns the [Line] of an error if that has words which the error lacks, and otherwise "".
func RewordedLine(text string) string {
	if strings.Contains(text, "\nKeyError: ") {
		if line := Line(text); strings.Contains(line, missingKey) {
			return line
		}
	}
	return ""
}
