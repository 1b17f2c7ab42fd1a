package fingerprint

import (
	"regexp"
	"slices"
	"strings"
)

const (
	// maxFunctions is how many of the application's functions tell groups apart. Those further out are mostly
	// middleware, and a change there must not start every group anew.
	maxFunctions = 3

	maxStatement   = 80
	maxTracedTitle = 500
	callerMark     = " ← "
	wrapperMark    = ", raised as "
)

// frames are the frames of an exception, the innermost first.
type frames []entry

func (f frames) beginInApplication() bool { return len(f) > 0 && f[0].kind == applicationFrame }

// ofApplication returns the innermost functions as a set, so the depth of a recursion does not count. If they all have one
// vendor, that may be a library that we do not know, so the next vendor's first function counts too.
func (f frames) ofApplication() (own frames) {
	for _, e := range f {
		if e.kind != applicationFrame || slices.ContainsFunc(own, func(o entry) bool { return o.place == e.place }) {
			continue
		}
		switch {
		case len(own) < maxFunctions:
			own = append(own, e)
		case own[0].vendor != own[len(own)-1].vendor:
			return own
		case e.vendor != own[0].vendor:
			return append(own, e)
		}
	}
	return own
}

// exception is the innermost error of a trace.
type exception struct {
	line     string // its type and message
	report   string // the text that may list a validator's findings
	outer    string // the line of an error that wraps it
	context  string // what a library has added to line
	frames   frames
	wrappers []string // the types in which the application has wrapped it
}

// codeFaults are the errors with which a language refuses a statement.
var codeFaults = wordSet(`TypeError AttributeError NameError UnboundLocalError KeyError IndexError ZeroDivisionError ReferenceError
	NullPointerException ClassCastException ArithmeticException ArrayIndexOutOfBoundsException
	NullReferenceException InvalidCastException DivideByZeroException IndexOutOfRangeException`)

// isCodeFault reports whether the application's own statement is wrong. That is one bug, whoever calls the function.
func (e exception) isCodeFault() bool {
	if !e.frames.beginInApplication() {
		return false
	}
	panicsOfGo := []string{"runtime error: ", "entry in nil map", "interface conversion: "}
	return codeFaults[typeName(e.line)] || containsAny(e.line, panicsOfGo...)
}

// needsStatement reports whether other statements of the function could well give the same message.
func (e exception) needsStatement(source string) bool {
	if strings.Contains(source, "raise ") { // the author has written this message for this statement
		return false
	}
	return !e.isCodeFault() || hasAnyPrefix(e.line, "TypeError", "IndexError", missingKey)
}

// place describes the structure of the trace, without line numbers.
func (e exception) place() string {
	var names []string
	own := e.frames.ofApplication()
	if e.isCodeFault() {
		own = own[:1]
	}
	for i, f := range own {
		name := f.place
		switch {
		case i == 0 && e.needsStatement(f.source):
			name += labelled(": ", cut(f.source, maxStatement))
		case i > 0 && after(name, " (") == after(own[i-1].place, " ("):
			name = before(name, " (")
		}
		names = append(names, name)
	}
	if len(names) == 0 {
		return ""
	}
	addsNothing := func(wrapper string) bool { return wrapper == "" || wrapper == typeName(e.line) }
	wrappers := slices.DeleteFunc(sortedSet(e.wrappers), addsNothing)
	place := strings.Join(names, callerMark) + labelled(wrapperMark, strings.Join(wrappers, ", "))
	return oneLine(place, maxTracedTitle-maxTitle)
}

// cappedCount matches a count that its author has stopped at a limit.
var cappedCount = regexp.MustCompile(`(ed|found|got) (?:more than|over|at least) (\d)`)

func (e exception) cause() cause {
	c := readLine(withoutInput(withoutProperties(e.line)), e.report)
	if containsAny(c.line, " more than ", " over ", " at least ") && !strings.Contains(c.line, "xpected") {
		c.line = cappedCount.ReplaceAllString(c.line, "$1 $2")
		c.unsorted = cappedCount.ReplaceAllString(c.unsorted, "$1 $2")
	}
	if isShared(c.line) {
		return c
	}
	switch {
	case !isOutage(c.line):
		c.outer = e.context
		c.place = e.place()
	case address.MatchString(e.outer): // only the outer error says what is down
		c.outer = e.outer
	default:
		c.outer = e.outer
		c.place = e.place()
	}
	return c
}

func readTrace(text, line string) cause {
	if members := splitAggregate(text); len(members) > 0 {
		return readAggregate(members)
	}
	return readException(text, line).cause()
}

func readException(text, line string) exception {
	var c cause
	switch {
	case isPython(text):
		return readPython(text, line)
	case isPHP(text):
		c = readPHP(text, line)
	case isRuby(text):
		c = readRuby(text, line)
	default:
		return readChain(text, line)
	}
	return exception{line: c.line, report: text, frames: frames{newFrame("", c.place)}}
}

// readChain reads the runtimes that print the innermost frame first.
func readChain(text, line string) exception {
	chain := splitChain(text)
	e := exception{line: withoutThread(line), report: text, outer: outerError(chain, line)}
	for i, part := range slices.Backward(chain) {
		stack := firstStack(part)
		e.frames = append(e.frames, stack...)
		if i < len(chain)-1 && stack.beginInApplication() {
			e.wrappers = append(e.wrappers, typeName(errorAboveFrames(part)))
		}
	}
	e.context = libraryContext(text, line)
	if at := strings.LastIndex(text, innerEnd); at >= 0 && firstStack(text[at:]).beginInApplication() {
		e.wrappers = append(e.wrappers, typeName(errorAboveFrames(before(text, " ---> "))))
	}
	return e
}

// innerEnd ends a stack of .NET, which prints all messages first, and the outermost stack last.
const innerEnd = "--- End of inner exception stack trace ---"

var angleQuoted = regexp.MustCompile(` <([^<>"]*)>`)

// libraryContext returns what a .NET library has added to an error that it caught itself, such as the field that it was reading.
func libraryContext(text, line string) string {
	inner, outer, wrapped := strings.Cut(text, innerEnd)
	if !wrapped {
		return ""
	}
	involvesApplication := len(firstStack(inner).ofApplication()) > 0 || firstStack(outer).beginInApplication()
	if involvesApplication || isOutage(line) {
		return ""
	}
	outerMessages := inner[:max(strings.LastIndex(inner, " ---> "), 0)]
	wrapper := errorAboveFrames(outerMessages)
	if strings.Contains(wrapper, "AggregateException") { // it only repeats its members
		return ""
	}
	added := strings.Replace(after(wrapper, ": "), after(line, ": "), "", 1) // without the inner message, if it repeats that
	return angleQuoted.ReplaceAllString(added, ` "$1"`)
}

// firstStack leaves out suppressed exceptions, errors in properties, and other goroutines.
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

// splitChain returns an exception and its causes, the outermost first.
func splitChain(text string) []string {
	return strings.Split(strings.ReplaceAll(text, "  [cause]: ", "\nCaused by: "), "\nCaused by: ")
}

// outerError returns the nearest wrapper that has an address, or else the outermost that adds to line.
func outerError(chain []string, line string) (found string) {
	for _, part := range slices.Backward(chain[:len(chain)-1]) {
		if address.MatchString(found) {
			break
		}
		if outer := errorAboveFrames(part); !strings.HasSuffix(outer, line) && !strings.Contains(outer, "\n") {
			found = outer
		}
	}
	return found
}

// withoutProperties unwraps an error without a stack, which Node prints in brackets before its properties.
func withoutProperties(line string) string {
	if head, _, ok := strings.Cut(line, "] {"); ok && strings.HasPrefix(head, "[") && isErrorLine(head) {
		return head[1:]
	}
	return line
}

func withoutThread(line string) string {
	if strings.HasPrefix(line, `Exception in thread "`) {
		return after(line, `" `)
	}
	return line
}

// typeName returns the type in an exception's line, without its package. It is empty if the line begins otherwise.
func typeName(line string) string {
	name := strings.TrimSpace(afterLast(before(withoutThread(line), ":"), ".$+"))
	if name == "" || !isUpper(name[0]) || wordLength(name) < len(name) {
		return ""
	}
	return name
}
