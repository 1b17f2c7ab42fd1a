package fingerprint

import "strings"

// Helpers that find brackets and quotes in the line of an error. The line may have been cut off, so they need not be
// balanced.

// bracketLength returns the length of text up to the bracket that closes its first byte, or of all text if there is
// none. Brackets inside quotes do not count.
func bracketLength(text string) int {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"', '\'':
			i += max(quoteLength(text, i)-1, 0) // to the closing quote, if there is one
		case '(', '[', '{':
			depth++
		case ')', ']', '}':
			depth--
		}
		if depth == 0 {
			return i + 1
		}
	}
	return len(text)
}

// quoteLength returns the length of the quoted text that begins at text[at], with its quotes, or 0. A quote directly
// after a word or a digit is an apostrophe or an inch mark, and begins none.
func quoteLength(text string, at int) int {
	if strings.IndexByte("\"'`", text[at]) < 0 {
		return 0
	}
	head := strings.TrimSuffix(text[:at], "b") // Python's b'…' is a quote all the same
	if head != "" && isWordByte(head[len(head)-1]) {
		return 0
	}
	end := new(scanner).closingQuoteIndex(cut(text[at+1:], maxSearchedBytes), text[at])
	if end < 0 {
		return 0
	}
	return end + 2 // with both quotes
}

// rewriteBrackets calls rewrite for each outermost pair of brackets with its content. head is the output so far, and
// tail the start of the text after the brackets. The result replaces the brackets. If it is "", they stay, and the
// search goes on inside them.
func rewriteBrackets(line string, rewrite func(head, brackets, tail string) string) string {
	var out strings.Builder
	rereadBytes := 0 // without a limit, unclosed brackets would take quadratic time
	for rereadBytes < maxListDepth*maxListBytes {
		at := strings.IndexAny(line, "([{")
		if at < 0 {
			break
		}
		out.WriteString(line[:at])
		end := at + bracketLength(line[at:])
		replacement := rewrite(out.String(), line[at:end], cut(line[end:], maxTitle))
		if replacement == "" { // copy the opening bracket, and go on after it
			rereadBytes += end - at
			end = at + 1
			replacement = line[at:end]
		}
		out.WriteString(replacement)
		line = line[end:]
	}
	return out.String() + line
}
