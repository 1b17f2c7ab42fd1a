package fingerprint

import (
	"regexp"
	"strings"
)

// Errors often quote the data on which they failed: a record, a list, the rows of an SQL statement. Its fields and its
// length differ between messages of one cause, so masking the values is not enough to give them one title. The current
// version of the rules (see versions.go) therefore removes such data, with [withoutData].

// withoutData replaces the records and SQL rows in a line with "…", and keeps one of each run of similar items. Of a
// very long line, it only removes the rows, unless that makes it short enough.
func withoutData(line string) string {
	if len(line) > maxListBytes {
		line = withoutSQLRows(line)
	}
	if len(line) > maxListBytes || !mayHaveData(line) {
		return line
	}
	line = withUnquotedDocument(line) // first, so that the later steps pair the quotes correctly
	line = withoutSQLRows(line)
	line = withoutAllRecords(line)
	line = withoutElision(line)
	line = withoutRepeats(line)
	line = strings.ReplaceAll(line, ",)", ")") // Python writes a tuple of one as ('a',)
	return withClosingBracket(line)
}

// withClosingBracket completes a line that ends with an opening bracket. Node prints long data on the lines below, and
// short data on the same line. Both must give the same title.
func withClosingBracket(line string) string {
	switch {
	case strings.HasSuffix(line, " [") && hasMessageWords(strings.TrimSuffix(line, "[")):
		return line + " {…} ]"
	case strings.HasSuffix(line, " {") && hasMessageWords(strings.TrimSuffix(line, "{")):
		return line + "…}"
	}
	return line
}

// mayHaveData is a fast test that rules out most lines without brackets or lists.
func mayHaveData(line string) bool {
	return strings.ContainsAny(line, "([{") || containsAny(line, itemSeparators...) || strings.Contains(line, " more")
}

// elision matches the words with which a long list is cut short, such as " and 3 more", ", ... 20 more items" or ", …".
var elision = regexp.MustCompile(`,? \(?(?:\.\.\. ?|… ?)?(?:and |\+|\.\.\. )\d+ more(?: items?| errors?)?\b\)?|, (?:\.\.\.|…)`)

// withoutElision drops each [elision], so that a list that was cut short looks like a complete one.
func withoutElision(line string) string {
	if !containsAny(line, " more", ", ...", ", …") {
		return line
	}
	return elision.ReplaceAllStringFunc(line, func(words string) string {
		if strings.HasSuffix(words, ")") && !strings.Contains(words, "(") { // this bracket belongs to the list
			return ")"
		}
		return ""
	})
}

// documentStart matches a quote that opens a JSON or Python document with quotes of the same kind inside, such as "{"id
// or '['a.
var documentStart = regexp.MustCompile(`"\[?(?:<EOL>|\s)*\{(?:<EOL>|\s)*"\w|"\["\w|'[\[{]'[\w/]`)

// withUnquotedDocument removes the quotes around a document whose own quotes are not escaped, as in:
//
//	404 Not Found: "{"id": 1, "error": "no customer"}"
//
// With them, the quotes would pair up wrongly, and the punctuation would count as quoted instead of the words.
func withUnquotedDocument(line string) string {
	if !containsAny(line, `"{`, `"[`, `'{'`, `'['`) {
		return line
	}
	match := documentStart.FindStringIndex(line)
	if match == nil {
		return line
	}
	start := match[0] + 1
	quote := line[match[0]:start]
	end := start + bracketLength(line[start:])
	document := strings.ReplaceAll(line[start:end], "<EOL>", "") // Spring prints a line break so
	return line[:match[0]] + document + strings.TrimPrefix(line[end:], quote)
}

// sqlStart matches the start of an SQL statement, such as "insert into" or "update t set".
var sqlStart = regexp.MustCompile(`(?i)\b(?:(?:insert|replace|merge)(?: \w+){0,2} into|delete from \S+ where|update \S+ set|select .* from .* where) `)

// quotesSQL reports whether a line quotes SQL.
func quotesSQL(line string) bool {
	line = cut(line, maxSearchedBytes)
	return containsAny(line, " into ", " INTO ", " where ", " WHERE ", " set ", " SET ") && sqlStart.MatchString(line)
}

// withoutSQLRows replaces the lists after VALUES and IN of an SQL statement. "values (1, 2), (3, 4)" becomes "values
// (…)".
func withoutSQLRows(line string) string {
	if !quotesSQL(line) {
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
