package fingerprint

import (
	"cmp"
	"slices"
	"strings"
)

func isPython(text string) bool { return strings.Contains(text, `  File "`) }

// readPython returns the exception that is the cause in a Python trace. Python prints a chain with the innermost
// exception first. readPython starts at the last, and goes inwards while an exception only wraps the one before. It
// stops at a chain within a library, whose outer exception says most. line is used if the trace has no line of an
// exception.
func readPython(text, line string) exception {
	parts := strings.Split(text, "Traceback (most recent call last):")
	e := readTraceback(parts[len(parts)-1])
	for _, part := range slices.Backward(parts[:len(parts)-1]) {
		raisedByApplication := e.frames.beginInApplication() && strings.HasPrefix(e.frames[0].source, "raise ")
		// Python prints "During handling" for any exception in an except block, even one from an unrelated bug.
		// That exception counts as a wrapper only if it comes from a raise statement of the application.
		raisedInExcept := raisedByApplication && strings.Contains(part, "\nDuring handling of the above")
		wraps := raisedInExcept || strings.Contains(part, "\nThe above exception was the direct cause")
		inner := readTraceback(part)
		if !wraps || inner.line == "" || len(inner.frames.ofApplication()) == 0 { // the last: a chain within a library
			break
		}
		inner.outer = e.line
		inner.frames = append(inner.frames, e.frames...)
		inner.wrappers = e.wrappers
		if raisedByApplication {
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

// readTraceback reads one exception of a chain.
func readTraceback(text string) exception {
	all := slices.DeleteFunc(parseTrace(text), func(e entry) bool { return !e.isFrame() })
	slices.Reverse(all) // Python prints the innermost frame last
	// The line break lets pythonCause find a frame on the very first line.
	return exception{line: pythonCause("\n" + text), report: text, frames: all}
}

// withKeyFromData rewords a KeyError if its key comes from the data. A title keeps the key in "KeyError: 'amount'",
// which is right for the statement order['amount']. For rates[code], each currency would get its own group. So that
// error becomes "KeyError: no entry for 'SEK'", in which the key is masked. source is the statement that failed.
func withKeyFromData(line, source string) string {
	key, isKey := strings.CutPrefix(line, "KeyError: ")
	name := strings.Trim(key, `'"`)
	// The statement must look something up, and neither raise the error itself nor spell out the key.
	if isKey && strings.Contains(source, "[") && !containsAny(source, "raise ", "'"+name+"'", `"`+name+`"`, "{"+name) {
		return missingKeyPrefix + key
	}
	return line
}

// missingKeyPrefix begins a KeyError that [withKeyFromData] has reworded.
const missingKeyPrefix = "KeyError: no entry for "

// RewordedLine returns the [Line] of an error if [withKeyFromData] has reworded it, and otherwise "". A search must
// also match that line, because lists show it.
func RewordedLine(text string) string {
	if strings.Contains(text, "\nKeyError: ") {
		if line := Line(text); strings.Contains(line, missingKeyPrefix) {
			return line
		}
	}
	return ""
}
