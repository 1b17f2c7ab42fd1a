package fingerprint

import (
	"cmp"
	"strings"
)

func isPHP(text string) bool { return strings.Contains(text, "\nStack trace:\n#") }

func isRuby(text string) bool {
	return strings.Contains(text, ".rb:") && strings.Contains(text, ":in ")
}

// readPHP returns the error and the application's innermost function. It reads the first trace, which is the innermost:
//
//	Exception: no in /app/vendor/x.php:3
//	Stack trace:
//	#0 /app/Pay.php(7): f()
//	#1 /app/run.php(2): App\Pay->run()
//
// Each frame names a function, and the file of its caller. So a function's own file is on the line before: here, run is
// in Pay.php.
func readPHP(text, line string) cause {
	head, stack, _ := strings.Cut(text, "\nStack trace:\n")
	c := cause{line: cmp.Or(after(line, "Uncaught "), line)}
	var location string // the location inside the function that the next frame names
	if at := strings.LastIndex(head, " in "); at >= 0 {
		location = head[at+len(" in "):]
		c.line = before(strings.TrimSuffix(c.line, head[at:]), ", called in ")
	}
	for l := range strings.Lines(before(stack, "\n\n")) {
		callSite, call, _ := strings.Cut(after(l, " "), ": ")
		// A built-in function has no file, so the line before has the same location as its caller.
		// The heading writes a location as "Pay.php:7", and a frame as "Pay.php(7)".
		isBuiltIn := strings.Replace(strings.TrimSuffix(callSite, ")"), "(", ":", 1) == location
		if location != "" && !isLibraryFile(location) && !isBuiltIn {
			c.place = placeOf(afterLast(before(call, "("), `\`), before(location, "("))
			break
		}
		location = callSite
	}
	return c
}

// readRuby returns the error and the application's innermost function. It reads the last exception, which is the
// innermost. An exception's line begins with its first frame:
//
//	/app/pay.rb:3:in 'Pay#run': no (RuntimeError)
//		from /app/main.rb:1:in '<main>'
func readRuby(text, line string) cause {
	c := cause{line: line}
	for l := range strings.Lines(text) {
		file, rest, ok := strings.Cut(strings.TrimPrefix(strings.TrimSpace(l), "from "), ":in ")
		if !ok {
			continue
		}
		function, message, _ := strings.Cut(rest, "': ")
		if message != "" && !indented(l) { // another exception begins
			c = cause{line: message}
		}
		function = afterLast(strings.Trim(function, "`'"), " #.")
		if c.place == "" && !isLibraryFile(file) && !rubyBuiltIns[function] {
			c.place = placeOf(function, file)
		}
	}
	return c
}

// rubyBuiltIns appear in a trace with the file of their caller, and would pass for the application's functions.
var rubyBuiltIns = wordSet("fetch Integer Float BigDecimal + - * / % < > [] sum each map new initialize open read parse iso8601 strptime")
