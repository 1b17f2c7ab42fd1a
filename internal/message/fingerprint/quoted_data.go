package fingerprint

import (
	"regexp"
	"strings"
)

// withoutData takes the records and rows out of a line, and keeps one of each run of like items. Neither their values nor
// their number is a cause.
func withoutData(line string) string {
	if len(line) > maxListBytes {
		line = withoutRows(line)
	}
	if len(line) > maxListBytes || !mayHaveData(line) {
		return line
	}
	line = withBareDocuments(line)
	line = withoutRows(line)
	line = withoutAllRecords(line)
	line = withoutElision(line)
	line = withoutRepeats(line)
	line = strings.ReplaceAll(line, ",)", ")") // Python writes a tuple of one as ('a',)
	return closed(line)
}

// closed completes a line whose data follows below. Node prints it there unless it is short.
func closed(line string) string {
	switch {
	case strings.HasSuffix(line, " [") && hasOwnWords(strings.TrimSuffix(line, "[")):
		return line + " {…} ]"
	case strings.HasSuffix(line, " {") && hasOwnWords(strings.TrimSuffix(line, "{")):
		return line + "…}"
	}
	return line
}

func mayHaveData(line string) bool {
	return strings.ContainsAny(line, "([{") || containsAny(line, itemSeparators...) || strings.Contains(line, " more")
}

var elision = regexp.MustCompile(`,? \(?(?:\.\.\. ?|… ?)?(?:and |\+|\.\.\. )\d+ more(?: items?| errors?)?\b\)?|, (?:\.\.\.|…)`)

// withoutElision drops the words that only end a long list, such as "and 3 more".
func withoutElision(line string) string {
	if !containsAny(line, " more", ", ...", ", …") {
		return line
	}
	return elision.ReplaceAllStringFunc(line, func(words string) string {
		if strings.HasSuffix(words, ")") && !strings.Contains(words, "(") { // it closes the list
			return ")"
		}
		return ""
	})
}

var documentStart = regexp.MustCompile(`"\[?(?:<EOL>|\s)*\{(?:<EOL>|\s)*"\w|"\["\w|'[\[{]'[\w/]`)

// withBareDocuments takes off quotes around a document whose own quotes are not escaped. They would turn it inside out.
func withBareDocuments(line string) string {
	if !containsAny(line, `"{`, `"[`, `'{'`, `'['`) {
		return line
	}
	at := documentStart.FindStringIndex(line)
	if at == nil {
		return line
	}
	start := at[0] + 1
	quote := line[at[0]:start]
	end := start + bracketLength(line[start:])
	document := strings.ReplaceAll(line[start:end], "<EOL>", "") // Spring's line break
	return line[:at[0]] + document + strings.TrimPrefix(line[end:], quote)
}

var statementStart = regexp.MustCompile(`(?i)\b(?:(?:insert|replace|merge)(?: \w+){0,2} into|delete from \S+ where|update \S+ set|select .* from .* where) `)

// hasStatement reports whether a line quotes SQL.
func hasStatement(line string) bool {
	line = cut(line, maxJoined)
	return containsAny(line, " into ", " INTO ", " where ", " WHERE ", " set ", " SET ") && statementStart.MatchString(line)
}

// withoutRows replaces the lists after VALUES and IN of a statement.
func withoutRows(line string) string {
	if !hasStatement(line) {
		return line
	}
	const row = "(…)"
	line = rewriteBrackets(line, func(head, brackets, _ string) string {
		head = strings.TrimSuffix(head, " ")
		keyword := strings.ToLower(afterLast(head, " ()[{"))
		expectsRow := keyword == "values" || keyword == "in" || strings.HasSuffix(head, row+",")
		if brackets[0] == '(' && expectsRow {
			return row
		}
		return ""
	})
	line = strings.ReplaceAll(line, ", "+row, "") // keep only the first of several rows
	return strings.ReplaceAll(line, ","+row, "")
}
