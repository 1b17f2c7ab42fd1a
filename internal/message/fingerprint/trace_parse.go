package fingerprint

import (
	"slices"
	"strings"
)

type entryKind int

const (
	textLine entryKind = iota
	applicationFrame
	libraryFrame
	filler // within a stack, but no part of the way to the failure: "... 12 more", or the code that recovers from a panic
)

// entry is one frame of a trace, or one line of its other text.
type entry struct {
	kind   entryKind
	text   string // as printed, without the last line break
	place  string // function and file of an application's frame
	source string // the statement, which only Python prints
	vendor string // the start of a JVM package or a .NET namespace
}

func (e entry) isFrame() bool { return e.kind == applicationFrame || e.kind == libraryFrame }

// newFrame returns a library's frame if there is no place.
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
	symbols := slices.ContainsFunc(lines, hasOwnSymbols)
	for len(lines) > 0 {
		e, n := parseEntry(lines, symbols)
		entries = append(entries, e)
		lines = lines[n:]
	}
	markRecovery(entries)
	return entries
}

// parseEntry also returns how many lines it has read.
func parseEntry(lines []string, symbols bool) (entry, int) {
	line := lines[0]
	content := withoutMargin(line)
	switch inset := len(content) < len(line); {
	case isPython(line) && strings.Contains(line, `", line `):
		return parsePythonFrame(lines)
	case inset && strings.HasPrefix(content, "at ") && !strings.HasPrefix(content, "at ["):
		return parseAtFrame(line, symbols), 1
	case inset && hasAnyPrefix(content, "... ", "[Previous line"), strings.HasPrefix(content, "--- End of "):
		if strings.Contains(content, foldedFrames) {
			return newFrame(line, ""), 1
		}
		return entry{kind: filler, text: line}, 1
	case len(lines) > 1 && isGoFile(lines[1]):
		return parseGoFrame(line, lines[1]), 2
	}
	return entry{text: line}, 1
}

func parsePythonFrame(lines []string) (entry, int) {
	file := before(after(lines[0], `File "`), `"`)
	function := after(lines[0], ", in ")
	compiled := strings.Contains(function, ".") || strings.HasSuffix(file, ".pyx") // Cython prints its build path, and the full name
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

// moreLibraryPackages adds to [libraryPackages].
var moreLibraryPackages = strings.Fields(`io.undertow. io.javalin. io.ktor. io.dropwizard. io.helidon. io.reactivex. io.r2dbc. io.nats. io.awspring. io.sentry.
	io.github.resilience4j. dev.failsafe. org.xnio. org.wildfly. org.jdbi. org.jetbrains. org.aspectj. org.quartz. org.redisson. org.elasticsearch. org.opensearch.
	org.thymeleaf. org.attoparser. org.bouncycastle. org.slf4j. org.hsqldb. co.elastic. ch.qos. net.bytebuddy. freemarker. com.datastax. com.nimbusds. com.netflix.
	com.ctc. com.jayway. com.networknt. com.github.benmanes. Confluent. Google. MySqlConnector. Serilog. Castle. Autofac. Refit. Hangfire.`)

// hasOwnSymbols recognises a .NET frame with a source file. Packages come without symbols, or with paths below /_/.
func hasOwnSymbols(line string) bool {
	return strings.Contains(line, ":line ") && strings.Contains(line, ") in ") && !strings.Contains(line, ") in /_/")
}

func parseAtFrame(line string, symbols bool) entry {
	frame := strings.TrimRight(strings.TrimPrefix(withoutMargin(line), "at "), " {,")
	name, _, call := strings.Cut(frame, "(")
	if !call || strings.Contains(name, " ") {
		return newFrame(line, nodePlace(frame))
	}
	name = afterLast(name, "/")
	// If some frames of a .NET trace have a source file, those without one are from packages.
	lacksSymbols := symbols && !hasOwnSymbols(line)
	generatedClasses := []string{"Proxy$", "_ClientProxy.", "_Subclass."}
	if lacksSymbols || hasAnyPrefix(name, moreLibraryPackages...) || containsAny(name, generatedClasses...) {
		return newFrame(line, "")
	}
	e := newFrame(line, methodPlace(frame))
	if local := before(after(name, ">g__"), "|"); local != "" && e.place != "" { // a local function of C#
		e.place = before(e.place, ".") + "." + local
	}
	if parts := strings.SplitN(name, ".", 4); len(parts) == 4 {
		e.vendor = parts[0] + "." + parts[1]
	}
	return e
}

var moreGoStandard = wordSet("archive compress errors hash image iter mime path syscall unicode")

func isGoFile(line string) bool {
	return hasAnyPrefix(line, "\t", "  ") && containsAny(line, ".go:", ".s:", "<autogenerated>:") && !strings.Contains(line, ": ")
}

func parseGoFrame(call, file string) entry {
	text := call + "\n" + file
	function := strings.TrimSpace(call)
	if at := strings.LastIndex(function, "("); at > 0 && strings.HasSuffix(function, ")") {
		function = function[:at]
	}
	if strings.Contains(function, " ") && !strings.HasPrefix(function, "created by ") {
		return entry{text: text}
	}
	if strings.HasPrefix(function, "created by ") || moreGoStandard[goRootPackage(function)] || isGoLibrary(function, strings.TrimSpace(file)) {
		return newFrame(text, "")
	}
	return newFrame(text, before(before(afterLast(function, "/"), ".func"), "-range"))
}

// markRecovery sets aside the frames above a Go panic.
func markRecovery(entries []entry) {
	above := false
	for i, e := range slices.Backward(entries) {
		if e.kind == textLine {
			above = false
		} else if strings.HasPrefix(e.text, "panic(") {
			above = true
		}
		if above {
			entries[i].kind = filler
		}
	}
}
