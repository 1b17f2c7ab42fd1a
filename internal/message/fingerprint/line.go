package fingerprint

import (
	"slices"
	"strings"
)

// This file finds the one line of an error text that names the cause, such as "KeyError: 'sku'" in a Python traceback.
// The text may come from Holdfast's sidecar, which runs a user's program or calls their HTTP service, and reports its
// output as the error.

// killedProgramErrors are the sidecar's errors for a program that had no chance to name a cause. The output that
// follows is its ordinary log, which differs from one message to the next.
var killedProgramErrors = []string{
	"the worker was killed: it took longer than --timeout allows",
	"the command was killed: it took longer than --timeout allows",
	"the worker ended (signal: killed)",
	"the command ended by a signal (signal: killed)",
}

// basicLine finds the line that names the cause. In a text without a stack, that is usually the first. Python prints it
// at the end, Java has the innermost cause last, and Go and Node print it before the first frame.
//
// Every version of the rules starts from this line, so its results must not change.
func basicLine(text string) string {
	for _, prefix := range killedProgramErrors {
		if strings.HasPrefix(text, prefix) {
			return prefix
		}
	}
	// Shortening may leave "START […] CAUSE […] END", with the cause and each marker on a line of its own.
	parts := strings.SplitN(text, "\n"+truncationMarker+"\n", 3)
	if len(parts) == 3 && !strings.Contains(parts[1], "\n") {
		return parts[1]
	}
	text, isProgramOutput := stripSidecarPrefix(strings.TrimSpace(text))
	text = compactJSON(text)
	if strings.Contains(text, `\n `) || strings.Contains(text, `\n\t`) { // perhaps a stack, escaped in a JSON string
		if plain := jsonUnescaper.Replace(text); hasStackWithCause(plain) {
			text = plain
		}
	}
	if strings.Contains(text, "\n") {
		for _, find := range []func(string) string{pythonCause, lastCausedBy, nodeCause} { // the first that finds one wins
			if found := find(text); found != "" {
				return found
			}
		}
	}
	text = htmlText(text)
	if !strings.Contains(text, "\n") {
		return text
	}
	return causeAboveFrames(text, isProgramOutput)
}

func hasStack(text string) bool {
	return strings.Contains(text, `  File "`) || lastCausedBy(text) != "" ||
		slices.ContainsFunc(slices.Collect(strings.Lines(text)), isStackFrame)
}

// hasStackWithCause reports whether a text has a stack with a line that names the cause. If a JSON answer has only bare
// frames in one field, another field names the cause, and the JSON must stay whole.
func hasStackWithCause(text string) bool {
	if pythonCause(text) != "" || lastCausedBy(text) != "" {
		return true
	}
	return hasStack(text) && slices.ContainsFunc(linesAboveFrames(text), isErrorLine)
}

// truncationMarker is the line that replaces a part that was cut out of a long text.
const truncationMarker = "[…]"

// pythonCause returns the first line that is not indented after the last frame of a Python traceback, or "".
func pythonCause(text string) string {
	from := max(strings.LastIndex(text, "Traceback (most recent call last)"), strings.LastIndex(text, "\n  File \""))
	if from < 0 {
		return ""
	}
	_, rest, _ := strings.Cut(text[from+1:], "\n")
	for l := range strings.Lines(rest) {
		if l[0] == '"' { // the traceback was a JSON string, which ends here without the exception
			break
		}
		if text := strings.TrimSpace(l); !indented(l) && text != "" && text != truncationMarker {
			return text
		}
	}
	return ""
}

// lastCausedBy returns the innermost cause of Java or Rust, or "". Java prints "Caused by: ERROR". Rust prints "Caused
// by:" alone, and lists the causes below it, as in "    0: ERROR".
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

// nodeCause returns the innermost "[cause]: " that Node prints below a stack, or "" unless that is an error. The outer
// error may say little: for every failure of fetch, it is "fetch failed".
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

// causeAboveFrames returns the last line above the stack that looks like an error. The others may be log lines. If
// there is none, it takes the last line of a program's output, or the first of any other text.
func causeAboveFrames(text string, isProgramOutput bool) string {
	lines := linesAboveFrames(text)
	for _, l := range slices.Backward(lines) {
		if isErrorLine(l) {
			return strings.TrimPrefix(l, "---> ") // .NET's inner exception
		}
	}
	switch {
	case len(lines) == 0:
		return text
	case isProgramOutput:
		return lines[len(lines)-1]
	default:
		return lines[0]
	}
}

// maxSearchedBytes is how much of a long line many rules look at. [linesAboveFrames] therefore stops joining lines at
// this length.
const maxSearchedBytes = 4 * maxTitle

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
		if last >= 0 && strings.HasSuffix(lines[last], ":") && len(lines[last]) < maxSearchedBytes {
			lines[last] += " " + l
		} else {
			lines = append(lines, l)
		}
	}
	return lines
}

// isErrorLine reports whether a line begins as runtimes begin an error, such as "TypeError: …", "panic: …" or C++'s
// "what(): …".
func isErrorLine(l string) bool {
	head, _, ok := strings.Cut(l, ": ")
	if !ok {
		return false
	}
	for _, word := range []string{"rror", "xception", "panic", "atal", "what()"} { // without first letters, whose case varies
		if strings.Contains(head, word) {
			return true
		}
	}
	return false
}

// isStackFrame reports whether a line is a frame of a stack, or the heading above the frames.
func isStackFrame(l string) bool {
	prefixes := []string{"goroutine ", "Stack trace:", "stack backtrace:", "Stack backtrace:"}
	if indented(l) {
		prefixes = []string{"at ", "from ", "... "}
		l = strings.TrimLeft(l, " \t")
	}
	for _, prefix := range prefixes {
		if strings.HasPrefix(l, prefix) {
			return true
		}
	}
	return false
}
