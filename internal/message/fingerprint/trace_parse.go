package fingerprint

import (
	"slices"
	"strings"
)

// This file splits a stack trace into entries: the application's frames, libraries' frames, and other lines.

type entryKind int

const (
	textLine entryKind = iota
	applicationFrame
	libraryFrame
	fillerLine // in a stack, but no call on the way to the failure: "... 12 more", or a panic's recovery
)

// entry is one frame of a trace, or one line of its other text.
type entry struct {
	kind   entryKind
	text   string // as printed, without the last line break
	place  string // only of an application's frame: its function, as in "pay (shop.py)" or "Pay.run"
	source string // the statement, which only Python prints
	vendor string // the first two parts of a JVM package or a .NET namespace, such as com.shop
}

func (e entry) isFrame() bool { return e.kind == applicationFrame || e.kind == libraryFrame }

// newFrame returns an application's frame, or a library's if place is "".
func newFrame(text, place string) entry {
	if place == "" {
		return entry{kind: libraryFrame, text: text}
	}
	return entry{kind: applicationFrame, text: text, place: place}
}

// parseTrace finds the frames of Python, Node, the JVM, .NET and Go. Grouping, shortening and display all rely on it.
func parseTrace(text string) []entry {
	lines := strings.Split(text, "\n")
	entries := make([]entry, 0, len(lines))
	// In .NET, this decides whether a frame without a source file counts as a library's.
	traceHasSymbols := slices.ContainsFunc(lines, hasApplicationSymbols)
	for len(lines) > 0 {
		e, n := parseEntry(lines, traceHasSymbols)
		entries = append(entries, e)
		lines = lines[n:]
	}
	markRecovery(entries)
	return entries
}

// parseEntry parses the entry with which lines begin, and returns how many lines it has read.
func parseEntry(lines []string, traceHasSymbols bool) (_ entry, linesRead int) {
	line := lines[0]
	content := withoutMargin(line)
	switch isIndented := len(content) < len(line); {
	case isPython(line) && strings.Contains(line, `", line `):
		return parsePythonFrame(lines)
	case isIndented && strings.HasPrefix(content, "at ") && !strings.HasPrefix(content, "at ["): // not Jackson's "at [Source"
		return parseAtFrame(line, traceHasSymbols), 1
	case isIndented && hasAnyPrefix(content, "... ", "[Previous line"), strings.HasPrefix(content, "--- End of "):
		if strings.Contains(content, foldedFramesMark) { // "... 12 library frames", from an earlier shortening
			return newFrame(line, ""), 1
		}
		return entry{kind: fillerLine, text: line}, 1
	case len(lines) > 1 && isGoFile(lines[1]):
		return parseGoFrame(line, lines[1]), 2
	}
	return entry{text: line}, 1
}

// parsePythonFrame reads a frame with its source, and returns how many lines it has read:
//
//	File "/app/shop.py", line 2, in pay
//	  rates[code]
//	  ~~~~~^^^^^^
func parsePythonFrame(lines []string) (entry, int) {
	file := before(after(lines[0], `File "`), `"`)
	function := after(lines[0], ", in ")
	// A library that is compiled with Cython prints the path at which it was built, and its function's full name.
	compiled := strings.Contains(function, ".") || strings.HasSuffix(file, ".pyx")
	e := newFrame(lines[0], "")
	if function != "" && !compiled && !isLibraryFile(file) {
		e = newFrame(lines[0], placeOf(function, file))
	}
	n := 1
	sourceMargin := max(margin(lines[0]), 2) + 2 // Python indents a frame by two spaces, and its source by two more
	for ; n < len(lines) && margin(lines[n]) >= sourceMargin && !isPython(lines[n]); n++ {
		if n == 1 { // later lines underline or continue the statement
			e.source = strings.TrimSpace(withoutMargin(lines[n]))
			e.text += "\n" + lines[n]
		}
	}
	return e, n
}

// moreLibraryPackages adds to [libraryPackages], which older versions of the rules use too.
var moreLibraryPackages = strings.Fields(`io.undertow. io.javalin. io.ktor. io.dropwizard. io.helidon. io.reactivex. io.r2dbc. io.nats. io.awspring. io.sentry.
	io.github.resilience4j. dev.failsafe. org.xnio. org.wildfly. org.jdbi. org.jetbrains. org.aspectj. org.quartz. org.redisson. org.elasticsearch. org.opensearch.
	org.thymeleaf. org.attoparser. org.bouncycastle. org.slf4j. org.hsqldb. co.elastic. ch.qos. net.bytebuddy. freemarker. com.datastax. com.nimbusds. com.netflix.
	com.ctc. com.jayway. com.networknt. com.github.benmanes. Confluent. Google. MySqlConnector. Serilog. Castle. Autofac. Refit. Hangfire.`)

// hasApplicationSymbols recognises a .NET frame with a source file of the application, as in "at Pay.Run() in
// /src/Pay.cs:line 3". Packages come without debug symbols, or with paths below /_/.
func hasApplicationSymbols(line string) bool {
	return strings.Contains(line, ":line ") && strings.Contains(line, ") in ") && !strings.Contains(line, ") in /_/")
}

// parseAtFrame parses a frame that begins with "at". The JVM and .NET print "at shop.Pay.run(…)". Node prints "at pay
// (file)" with a space, or only "at file". traceHasSymbols says whether any frame of the trace passes
// [hasApplicationSymbols].
func parseAtFrame(line string, traceHasSymbols bool) entry {
	frame := strings.TrimRight(strings.TrimPrefix(withoutMargin(line), "at "), " {,")
	name, _, hasParenthesis := strings.Cut(frame, "(")
	if !hasParenthesis || strings.Contains(name, " ") {
		return newFrame(line, nodePlace(frame))
	}
	name = afterLast(name, "/")
	// If some frames of a .NET trace have a source file, those without one are from packages.
	lacksSymbols := traceHasSymbols && !hasApplicationSymbols(line)
	generatedClasses := []string{"Proxy$", "_ClientProxy.", "_Subclass."}
	if lacksSymbols || hasAnyPrefix(name, moreLibraryPackages...) || containsAny(name, generatedClasses...) {
		return newFrame(line, "")
	}
	e := newFrame(line, methodPlace(frame))
	if local := before(after(name, ">g__"), "|"); local != "" && e.place != "" { // C# names a local function <Run>g__Local|0
		e.place = before(e.place, ".") + "." + local
	}
	if parts := strings.SplitN(name, ".", 4); len(parts) == 4 { // two parts of a package, a class and a method at least
		e.vendor = parts[0] + "." + parts[1]
	}
	return e
}

// moreGoStandard adds to [goStandard], which older versions of the rules use too.
var moreGoStandard = wordSet("archive compress errors hash image iter mime path syscall unicode")

// isGoFile recognises the second line of a Go frame, such as "\t/app/pay.go:42 +0x1d".
func isGoFile(line string) bool {
	return hasAnyPrefix(line, "\t", "  ") && containsAny(line, ".go:", ".s:", "<autogenerated>:") && !strings.Contains(line, ": ")
}

// parseGoFrame parses the two lines of a Go frame.
func parseGoFrame(call, file string) entry {
	text := call + "\n" + file
	function := strings.TrimSpace(call)
	if at := strings.LastIndex(function, "("); at > 0 && strings.HasSuffix(function, ")") {
		function = function[:at]
	}
	if strings.Contains(function, " ") && !strings.HasPrefix(function, "created by ") {
		return entry{text: text} // a sentence, not a function
	}
	// A "created by" frame says where the goroutine was started, and is no part of the way to the failure.
	if strings.HasPrefix(function, "created by ") || moreGoStandard[goRootPackage(function)] || isGoLibrary(function, strings.TrimSpace(file)) {
		return newFrame(text, "")
	}
	// Closures (pay.Run.func1) and the bodies of range loops (pay.Run-range1) count as their function.
	return newFrame(text, before(before(afterLast(function, "/"), ".func"), "-range"))
}

// markRecovery turns the frame of a Go panic, and those above it, into a [fillerLine]. They belong to the code that
// has recovered, not to the failure.
func markRecovery(entries []entry) {
	abovePanic := false
	for i, e := range slices.Backward(entries) {
		if e.kind == textLine {
			abovePanic = false
		} else if strings.HasPrefix(e.text, "panic(") {
			abovePanic = true
		}
		if abovePanic {
			entries[i].kind = fillerLine
		}
	}
}
