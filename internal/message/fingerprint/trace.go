package fingerprint

import (
	"regexp"
	"slices"
	"strings"
)

// This file finds the cause in a stack trace: the innermost exception, and its place. The place is the application's
// innermost functions, without line numbers or libraries' frames, so that two bugs with the same message get different
// groups. For example:
//
//	a.GoneException: no — in Db.one ← Tariffs.find, raised as TariffException
//
// Start with [readTrace] and [exception.cause]. trace_parse.go splits a trace into frames, and [readException] chooses
// the reader for its runtime.

const (
	// maxFunctions is how many of the application's functions tell groups apart. Those further out are mostly
	// middleware, and a change there must not start every group anew.
	maxFunctions = 3

	maxStatement   = 80  // bytes of a source line in a title
	maxTracedTitle = 500 // bytes of a title with its place
	callerMark     = " ← "
	wrapperMark    = ", raised as "
)

// frames are the frames of an exception, the innermost first.
type frames []entry

func (f frames) beginInApplication() bool { return len(f) > 0 && f[0].kind == applicationFrame }

// ofApplication returns the application's innermost functions, up to [maxFunctions]. Each counts once, so the depth of
// a recursion does not matter. If they all have one vendor, such as org.rare, that may be a library that this package
// does not know. So the first function of another vendor is then added.
func (f frames) ofApplication() (own frames) {
	for _, e := range f {
		if e.kind != applicationFrame || slices.ContainsFunc(own, func(o entry) bool { return o.place == e.place }) {
			continue
		}
		switch {
		case len(own) < maxFunctions:
			own = append(own, e)
		case own[0].vendor != own[len(own)-1].vendor: // there are enough, and of more than one vendor
			return own
		case e.vendor != own[0].vendor: // the first frame beyond the suspected library
			return append(own, e)
		}
	}
	return own
}

// exception is the innermost error of a trace.
type exception struct {
	line           string // its type and message
	report         string // its whole text, which may list a validator's findings
	outer          string // the line of an error that wraps it
	libraryContext string // what a .NET library's wrapping exception adds to the message
	frames         frames
	wrappers       []string // the types in which the application has wrapped it
}

// codeFaults are the errors that a language's runtime raises for a wrong statement, such as a null pointer.
var codeFaults = wordSet(`TypeError AttributeError NameError UnboundLocalError KeyError IndexError ZeroDivisionError ReferenceError
	NullPointerException ClassCastException ArithmeticException ArrayIndexOutOfBoundsException
	NullReferenceException InvalidCastException DivideByZeroException IndexOutOfRangeException`)

// isCodeFault reports whether a statement of the application itself is wrong. That is one bug, whoever calls the
// function, so the callers are left out of the place.
func (e exception) isCodeFault() bool {
	if !e.frames.beginInApplication() {
		return false
	}
	panicsOfGo := []string{"runtime error: ", "entry in nil map", "interface conversion: "}
	return codeFaults[typeName(e.line)] || containsAny(e.line, panicsOfGo...)
}

// needsStatement reports whether the place should quote source, the statement that failed. It should if other
// statements of the function could well give the same message. Most code faults name the attribute or variable, and so
// need none.
func (e exception) needsStatement(source string) bool {
	if strings.Contains(source, "raise ") { // the author has written this message for this statement
		return false
	}
	return !e.isCodeFault() || hasAnyPrefix(e.line, "TypeError", "IndexError", missingKeyPrefix)
}

// place returns where e happened, such as "save (repo.py): db.commit() ← book (pay.py)", and the types in which the
// application has wrapped it.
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
			name += prefixedIfAny(": ", cut(f.source, maxStatement))
		case i > 0 && after(name, " (") == after(own[i-1].place, " ("): // the same file again
			name = before(name, " (")
		}
		names = append(names, name)
	}
	if len(names) == 0 {
		return ""
	}
	addsNothing := func(wrapper string) bool { return wrapper == "" || wrapper == typeName(e.line) }
	wrappers := slices.DeleteFunc(sortedSet(e.wrappers), addsNothing)
	place := strings.Join(names, callerMark) + prefixedIfAny(wrapperMark, strings.Join(wrappers, ", "))
	return oneLine(place, maxTracedTitle-maxTitle)
}

// cappedCount matches a count that the error's author has capped, as in "found more than 100". Without those words, it
// gets the same title as "found 7".
var cappedCount = regexp.MustCompile(`(ed|found|got) (?:more than|over|at least) (\d)`)

// cause decides which parts of e go into the title: its line, and for most errors also its place. If the line reports
// an outage but names no address, it adds the wrapping error, which may say what is down.
func (e exception) cause() cause {
	c := readLine(withInputQuoted(withoutProperties(e.line)), e.report)
	// "Expected at least 3" states a rule and not a count, so a line with "expected" stays as it is.
	if containsAny(c.line, " more than ", " over ", " at least ") && !strings.Contains(c.line, "xpected") {
		c.line = cappedCount.ReplaceAllString(c.line, "$1 $2")
		c.unsorted = cappedCount.ReplaceAllString(c.unsorted, "$1 $2")
	}
	if isSameForAllCallers(c.line) { // without a place, all callers share one group
		return c
	}
	switch {
	case !isOutage(c.line):
		c.outer = e.libraryContext
		c.place = e.place()
	case serverAddress.MatchString(e.outer): // only the outer error says what is down
		c.outer = e.outer
	default: // an outage without an address: the outer error and the place are the best clues
		c.outer = e.outer
		c.place = e.place()
	}
	return c
}

// readTrace finds the cause in a text of several lines. line is its [basicLine].
func readTrace(text, line string) cause {
	if members := splitAggregate(text); len(members) > 0 {
		return readAggregate(members)
	}
	return readException(text, line).cause()
}

func readException(text, line string) exception {
	var c cause // of PHP or Ruby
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
	// For PHP and Ruby, only the application's innermost frame is known.
	return exception{line: c.line, report: text, frames: frames{newFrame("", c.place)}}
}

// withoutProperties returns "Error: no" for "[Error: no] { code: 'X' }". Node prints an error so if it has no stack.
func withoutProperties(line string) string {
	if head, _, ok := strings.Cut(line, "] {"); ok && strings.HasPrefix(head, "[") && isErrorLine(head) {
		return head[1:]
	}
	return line
}

// withoutThread removes Java's prefix, as in `Exception in thread "main" java.lang.Error`.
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
