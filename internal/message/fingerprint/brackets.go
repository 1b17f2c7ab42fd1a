package fingerprint

import "strings"

// bracketLength returns the length of the brackets with which text begins, or of all text if that is cut off.
func bracketLength(text string) int {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"', '\'':
			i += max(quoteLength(text, i)-1, 0)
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

// quoteLength returns the length of the quoted text that begins at a byte, or 0. An apostrophe or an inch mark begins none.
func quoteLength(text string, at int) int {
	if strings.IndexByte("\"'`", text[at]) < 0 {
		return 0
	}
	head := strings.TrimSuffix(text[:at], "b") // Python's bytes
	if head != "" && isWordByte(head[len(head)-1]) {
		return 0
	}
	end := new(scanner).closingQuoteIndex(cut(text[at+1:], maxJoined), text[at])
	if end < 0 {
		return 0
	}
	return end + 2
}

// rewriteBrackets replaces each outermost pair of brackets for which rewrite returns a text, and searches within the others.
func rewriteBrackets(line string, rewrite func(head, brackets, tail string) string) string {
	var out strings.Builder
	searched := 0 // brackets that never close would take quadratic time
	for searched < maxListDepth*maxListBytes {
		at := strings.IndexAny(line, "([{")
		if at < 0 {
			break
		}
		out.WriteString(line[:at])
		end := at + bracketLength(line[at:])
		text := rewrite(out.String(), line[at:end], cut(line[end:], maxTitle))
		if text == "" {
			searched += end - at
			end = at + 1
			text = line[at:end]
		}
		out.WriteString(text)
		line = line[end:]
	}
	return out.String() + line
}
