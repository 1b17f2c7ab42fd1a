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
	line = withoutAllRecords(withoutRows(withBareDocuments(line)))
	line = withoutRepeats(withoutElision(line))
	return closed(strings.ReplaceAll(line, ",)", ")")) // Python's tuple of one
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
	end := start + bracketLength(line[start:])
	document := strings.ReplaceAll(line[start:end], "<EOL>", "") // Spring's line break
	return line[:at[0]] + document + strings.TrimPrefix(line[end:], line[at[0]:start])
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
		if brackets[0] == '(' && (keyword == "values" || keyword == "in" || strings.HasSuffix(head, row+",")) {
			return row
		}
		return ""
	})
	return strings.ReplaceAll(strings.ReplaceAll(line, ", "+row, ""), ","+row, "")
}

var (
	recordName = regexp.MustCompile(`^[A-Z](?:\w*[a-z]\w*)?$`)
	firstField = regexp.MustCompile(`^.\w+=`)
	loneNumber = regexp.MustCompile(`^\{["']?[A-Za-z_][\w.-]*["']?[:=] ?-?[\d.]+\}$`)

	// A type with such a name, or with such a field, says what has failed or where.
	reportName   = regexp.MustCompile(`Err|Exception|Fail|Fault|Problem|Violation|Result|Response|Status|Check`)
	tellingField = regexp.MustCompile(`[(\[{ _](?i:err|exception|message=|msg=|reason|cause|detail=|fail|success=)|Err|Reason|[(\[{ ](?i:(?:status_?)?code|ok|host|port|topic|queue|table|column|field)=|status=[45]\d\d`)
)

// withoutAllRecords replaces the fields of each record, unless that is all that the error says.
func withoutAllRecords(line string) string {
	if !strings.ContainsAny(line, "={") {
		return line
	}
	return rewriteBrackets(line, func(head, brackets, tail string) string {
		name := afterLast(head, " ([{<=,.$:'\"")
		head = cut(head, maxTitle)
		isNamed := firstField.MatchString(brackets) && recordName.MatchString(name)
		switch {
		case isNamed && isRecord(name, brackets) && (hasOwnWords(head+tail) || strings.Contains(after(head, ": "), "[")):
			closing := strings.IndexByte("([{", brackets[0])
			return brackets[:1] + "…" + ")]}"[closing:closing+1]
		case brackets[0] != '{':
			return ""
		case isDataObject(cut(brackets, maxJoined)) && hasOwnWords(strings.TrimRight(head, "([")):
			return "{…}"
		}
		return brackets // the objects within a report are part of it
	})
}

func isRecord(name, fields string) bool {
	return strings.Count(fields, "=") > 1 && !reportName.MatchString(name) && !tellingField.MatchString(cut(fields, maxJoined))
}

func isDataObject(object string) bool {
	if loneNumber.MatchString(object) { // a map that happens to have one entry
		return !reportKey.MatchString(object) && !strings.Contains(object, "status")
	}
	return hasDataFields(object) && dataValue.MatchString(object)
}
