package fingerprint

import (
	"regexp"
	"slices"
	"strings"
)

// This file reads a chain of exceptions, in which each wraps its cause. It finds the frames that led to the innermost
// one, and what the outer ones add. Python, PHP and Ruby have readers of their own.

// readChain reads the runtimes that print the innermost frame first, such as Java, .NET, Node and Go. The frames of
// wrapping exceptions follow those of their cause.
func readChain(text, line string) exception {
	chain := splitChain(text)
	e := exception{line: withoutThread(line), report: text, outer: outerError(chain, line)}
	for i, part := range slices.Backward(chain) {
		stack := firstStack(part)
		e.frames = append(e.frames, stack...)
		if i < len(chain)-1 && stack.beginInApplication() { // the application has thrown this wrapper
			e.wrappers = append(e.wrappers, typeName(errorAboveFrames(part)))
		}
	}
	e.libraryContext = libraryContext(text, line)
	// splitChain does not split a chain of .NET. There, the application may have thrown the outermost exception.
	if at := strings.LastIndex(text, innerEnd); at >= 0 && firstStack(text[at:]).beginInApplication() {
		e.wrappers = append(e.wrappers, typeName(errorAboveFrames(before(text, " ---> "))))
	}
	return e
}

// innerEnd ends the stack of an inner exception in .NET. That prints all messages first, and the outermost stack last:
//
//	OuterException: a ---> InnerException: b
//	   at …
//	   --- End of inner exception stack trace ---
//	   at …
const innerEnd = "--- End of inner exception stack trace ---"

// angleQuoted matches a value in angle brackets, such as " <abc>". The scanner masks it only if it is in quotes.
var angleQuoted = regexp.MustCompile(` <([^<>"]*)>`)

// libraryContext returns what a .NET library has added when it wrapped an error of its own, or "". The field that the
// library was reading, for example, is often named only in that outer exception.
func libraryContext(text, line string) string {
	upToInnerStack, outerStack, wrapped := strings.Cut(text, innerEnd)
	if !wrapped {
		return ""
	}
	involvesApplication := len(firstStack(upToInnerStack).ofApplication()) > 0 || firstStack(outerStack).beginInApplication()
	if involvesApplication || isOutage(line) {
		return ""
	}
	outerMessages := upToInnerStack[:max(strings.LastIndex(upToInnerStack, " ---> "), 0)]
	wrapper := errorAboveFrames(outerMessages)
	if strings.Contains(wrapper, "AggregateException") { // it only repeats its members
		return ""
	}
	added := strings.Replace(after(wrapper, ": "), after(line, ": "), "", 1) // without the inner message, if it repeats that
	return angleQuoted.ReplaceAllString(added, ` "$1"`)
}

// firstStack returns the frames of the first stack in text. Once it has a frame of the application, it stops at the
// next line of plain text. It also stops at the next goroutine. That leaves out suppressed exceptions and errors in
// properties.
func firstStack(text string) (stack frames) {
	for _, e := range parseTrace(text) {
		if e.isFrame() {
			stack = append(stack, e)
		}
		isTextBelowFrames := e.kind == textLine && len(stack) > 0
		if !isTextBelowFrames {
			continue
		}
		if len(stack.ofApplication()) > 0 || strings.HasPrefix(e.text, "goroutine ") {
			break
		}
	}
	return stack
}

// errorAboveFrames is [causeAboveFrames] for one exception of a chain, which is not a program's whole output.
func errorAboveFrames(text string) string { return causeAboveFrames(text, false) }

// splitChain splits a trace of Java or Node into an exception and its causes, the outermost first.
func splitChain(text string) []string {
	return strings.Split(strings.ReplaceAll(text, "  [cause]: ", "\nCaused by: "), "\nCaused by: ")
}

// outerError chooses the wrapping error that explains an outage best: the nearest that names an address, or else the
// outermost. It skips those that only repeat line, the innermost error.
func outerError(chain []string, line string) (found string) {
	for _, part := range slices.Backward(chain[:len(chain)-1]) {
		if serverAddress.MatchString(found) {
			break // the error of the previous round names an address
		}
		if outer := errorAboveFrames(part); !strings.HasSuffix(outer, line) && !strings.Contains(outer, "\n") {
			found = outer
		}
	}
	return found
}
