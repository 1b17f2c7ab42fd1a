package fingerprint

import (
	"regexp"
	"strings"
)

var (
	objectKey = regexp.MustCompile(`[{,] ?["']?[A-Za-z_][\w.-]*["']?(?::|=>?)`)

	// An object with one of these reports a failure.
	reportKey = regexp.MustCompile(`(?i)[{,] ?["']?(?:\w*(?:err|exception|message|msg|reason|cause|detail|fault|fail)\w*|code|title|status_?code|loc|path|ok|success)["']?[:=]|status["']?[:=] ?[45]\d\d`)

	// dataValue is a value that no complaint has: a number, an id or a null.
	dataValue = regexp.MustCompile(`[:=>] ?["']?(?:[\w.-]*\d[\w.-]*|None|null|nil)["']? ?[,}]`)
)

// withoutRecords replaces the first record that an error quotes. Its fields and nulls differ between messages of one cause.
func withoutRecords(line string) string { return withoutObject(withoutJavaRecord(line)) }

// javaRecord matches the toString of Lombok, Kotlin and Java's records, with one level of nesting. Its texts have no quotes.
var javaRecord = regexp.MustCompile(`\b([A-Z]\w*)[(\[](\w+=(?:[^()\[\]'"]|[(\[][^()\[\]'"]*[)\]])*)[)\]]`)

func withoutJavaRecord(line string) string {
	if !strings.Contains(line, "=") {
		return line
	}
	at := javaRecord.FindStringSubmatchIndex(cut(line, maxJoined))
	if at == nil {
		return line
	}
	nameStart, nameEnd, fieldsStart, fieldsEnd := at[2], at[3], at[4], at[5]
	if !strings.HasSuffix(line[:nameStart], " ") || !hasOwnWords(line[:nameEnd]) {
		return line
	}
	// The tests for objects expect braces. The class's name, such as BankError, is tested as if it were a key.
	fields := "{" + line[fieldsStart:fieldsEnd] + "}"
	nameAsKey := "{" + line[nameStart:nameEnd] + "="
	if !hasDataFields(fields) || reportKey.MatchString(nameAsKey) {
		return line
	}
	return line[:fieldsStart] + "…" + line[fieldsEnd:]
}

func hasDataFields(object string) bool {
	return len(objectKey.FindAllString(object, 2)) == 2 && !reportKey.MatchString(object) && !isComplaint(object)
}

func withoutObject(line string) string {
	start := strings.IndexByte(line, '{')
	if start < 0 || !hasOwnWords(line[:start]) {
		return line
	}
	object := line[start : start+objectLength(line[start:])]
	head := cut(object, maxJoined)
	if !hasDataFields(head) || !dataValue.MatchString(head) {
		return line
	}
	return line[:start] + "{…}" + line[start+len(object):]
}

// hasOwnWords reports whether more than a type or an HTTP status comes before an object. If not, the object is the error.
func hasOwnWords(head string) bool {
	if isErrorLine(head) || strings.HasPrefix(head, "HTTP ") {
		head = after(head, ": ")
	}
	return len(strings.Fields(head)) >= 2
}

// objectLength returns the length of the object with which text begins, or of all text if that is cut off.
func objectLength(text string) int {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"', '\'':
			end := new(scanner).closingQuoteIndex(text[i+1:], text[i])
			if end < 0 {
				return len(text)
			}
			i += end + 1
		case '{':
			depth++
		case '}':
			depth--
		}
		if depth == 0 {
			return i + 1
		}
	}
	return len(text)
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
		case isNamed && isRecord(name, brackets) && saysMoreThanRecord(head, tail):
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

// saysMoreThanRecord reports whether an error with this text before and after a record still says something without
// the record's fields: it has words of its own, or the record seems to be an item of a list.
func saysMoreThanRecord(head, tail string) bool {
	return hasOwnWords(head+tail) || strings.Contains(after(head, ": "), "[")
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
