package fingerprint

import (
	"slices"
	"strings"
)

// killedPrefixes are the sidecar's errors for a program that had no chance to name a cause. The output that follows is
// its ordinary log, which differs from one message to the next.
var killedPrefixes = []string{
	"the worker was killed: it took longer than --timeout allows",
	"the command was killed: it took longer than --timeout allows",
	"the worker ended (signal: killed)",
	"the command ended by a signal (signal: killed)",
}

// basicLine finds the line that names the cause. The former rules depend on it, so its results must not change.
// A text without a stack has it first. Stacks
// differ: Python ends with it, Java has the innermost last, Go and Node have it before
// the first frame.
func basicLine(text string) string {
	for _, how := range killedPrefixes {
		if strings.HasPrefix(text, how) {
			return how
		}
	}
	if parts := strings.SplitN(text, "\n"+truncationMarker+"\n", 3); len(parts) == 3 && !strings.Contains(parts[1], "\n") {
		return parts[1] // the sidecar has seen the whole text, and kept this line of it
	}
	text, program := stripSidecarPrefix(strings.TrimSpace(text))
	text = compactJSON(text)
	if strings.Contains(text, `\n `) || strings.Contains(text, `\n\t`) {
		if plain := jsonUnescaper.Replace(text); namesCause(plain) {
			text = plain
		}
	}
	if strings.Contains(text, "\n") {
		for _, find := range []func(string) string{pythonCause, lastCausedBy, nodeCause} {
			if found := find(text); found != "" {
				return found
			}
		}
	}
	text = htmlText(text)
	if !strings.Contains(text, "\n") {
		return text
	}
	return causeAboveFrames(text, program)
}

func hasStack(text string) bool {
	return strings.Contains(text, `  File "`) || lastCausedBy(text) != "" ||
		slices.ContainsFunc(slices.Collect(strings.Lines(text)), isStackFrame)
}

// namesCause reports whether a text has a stack with a line that names the cause. Beside bare
// frames, another field of the JSON names it.
func namesCause(text string) bool {
	if pythonCause(text) != "" || lastCausedBy(text) != "" {
		return true
	}
	return hasStack(text) && slices.ContainsFunc(linesAboveFrames(text), isErrorLine)
}

// truncationMarker is the line that the sidecar writes where it left out the middle of a long text.
const truncationMarker = "[…]"

// pythonCause is the first line after the last frame of Python's last stack.
func pythonCause(text string) string {
	from := max(strings.LastIndex(text, "Traceback (most recent call last)"), strings.LastIndex(text, "\n  File \""))
	if from < 0 {
		return ""
	}
	_, rest, _ := strings.Cut(text[from+1:], "\n")
	for l := range strings.Lines(rest) {
		if l[0] == '"' { // a field of JSON ends after the last frame
			break
		}
		if text := strings.TrimSpace(l); !indented(l) && text != "" && text != truncationMarker {
			return text
		}
	}
	return ""
}

// lastCausedBy is the last cause of Java ("Caused by: …"), or of Rust, which lists them below
// that line.
func lastCausedBy(text string) string {
	const by = "\nCaused by:"
	from := strings.LastIndex(text, by)
	if from < 0 {
		return ""
	}
	found, below, _ := strings.Cut(text[from+len(by):], "\n")
	found = strings.TrimSpace(found)
	if found != "" {
		return found
	}
	for l := range strings.Lines(below) {
		if !indented(l) {
			break
		}
		found = l
	}
	return strings.Trim(found, "0123456789: \t\n")
}

// nodeCause is the last cause that Node prints below a stack, if that cause is an error.
// Above it, every failure of fetch says only "fetch failed".
func nodeCause(text string) string {
	const by = "  [cause]: "
	from := strings.LastIndex(text, by)
	if from < 0 {
		return ""
	}
	text = text[from+len(by):]
	first, _, _ := strings.Cut(text, "\n")
	lines := linesAboveFrames(text)
	if len(lines) == 0 || !isErrorLine(first) {
		return ""
	}
	if strings.HasPrefix(first, "{") || strings.HasSuffix(lines[0], "[") {
		return "" // a plain object, or the bracket of a list, says less than the outer error
	}
	return lines[0]
}

// causeAboveFrames searches the lines above the stack, which may include log lines. If none looks like an error, it
// takes the last line of a program's output, or the first of any other text.
func causeAboveFrames(text string, program bool) string {
	lines := linesAboveFrames(text)
	for _, l := range slices.Backward(lines) {
		if isErrorLine(l) {
			return strings.TrimPrefix(l, "---> ") // .NET's inner exception
		}
	}
	switch {
	case len(lines) == 0:
		return text
	case program:
		return lines[len(lines)-1]
	default:
		return lines[0]
	}
}

// maxJoined is the length at which linesAboveFrames stops joining lines.
const maxJoined = 4 * maxTitle

// linesAboveFrames returns the lines above the first frame. One that ends with a colon is joined with the next.
func linesAboveFrames(text string) (lines []string) {
	for l := range strings.Lines(text) {
		if isStackFrame(l) {
			break
		}
		l = strings.TrimSpace(l)
		if l == "" {
			continue
		}
		last := len(lines) - 1
		if last >= 0 && strings.HasSuffix(lines[last], ":") && len(lines[last]) < maxJoined {
			lines[last] += " " + l
		} else {
			lines = append(lines, l)
		}
	}
	return lines
}

// isErrorLine reports whether a line begins as runtimes begin the line of an error.
func isErrorLine(l string) bool {
	head, _, ok := strings.Cut(l, ": ")
	if !ok {
		return false
	}
	for _, word := range []string{"rror", "xception", "panic", "atal", "what()"} {
		if strings.Contains(head, word) {
			return true
		}
	}
	return false
}

// isStackFrame reports whether a stack begins with this line.
func isStackFrame(l string) bool {
	marks := []string{"goroutine ", "Stack trace:", "stack backtrace:", "Stack backtrace:"}
	if indented(l) {
		marks = []string{"at ", "from ", "... "}
		l = strings.TrimLeft(l, " \t")
	}
	for _, mark := range marks {
		if strings.HasPrefix(l, mark) {
			return true
		}
	}
	return false
}
