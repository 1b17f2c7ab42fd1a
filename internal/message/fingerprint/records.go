package fingerprint

import (
	"regexp"
	"strings"
)

// An error may quote the record on which it failed, as in "cannot book {'id': 1, 'note': None}". Its fields and nulls
// differ between messages of one cause, so the title gets "{…}" instead. But an object may also be a report of the
// failure, such as {"error":"no funds"}, and must then stay. This file tells the two apart.
//
// There are two sets of tests, because older versions of the rules must keep their results (see versions.go). The fourth
// version uses [withoutFirstRecord]. The current one uses [withoutAllRecords] before that.

var (
	// objectKey matches a key in an object of JSON, Python, Java or Ruby, such as {"id": or , id=.
	objectKey = regexp.MustCompile(`[{,] ?["']?[A-Za-z_][\w.-]*["']?(?::|=>?)`)

	// reportKey matches a key that shows that an object reports a failure, such as "error", "message" or "code", or a
	// status from 400 to 599.
	reportKey = regexp.MustCompile(`(?i)[{,] ?["']?(?:\w*(?:err|exception|message|msg|reason|cause|detail|fault|fail)\w*|code|title|status_?code|loc|path|ok|success)["']?[:=]|status["']?[:=] ?[45]\d\d`)

	// dataValue matches a value that suggests data and not a list of complaints: a number, an id with a digit, or a
	// null.
	dataValue = regexp.MustCompile(`[:=>] ?["']?(?:[\w.-]*\d[\w.-]*|None|null|nil)["']? ?[,}]`)
)

// withoutFirstRecord replaces the fields of the first Java record and of the first object in braces, if they are data.
// The fourth rules and the current ones use it.
func withoutFirstRecord(line string) string { return withoutFirstObject(withoutFirstJavaRecord(line)) }

// javaRecord matches an object as Lombok, Kotlin and Java's records print it, such as Parcel(to=Anna Berg, paid=false)
// or Parcel[id=1]. It captures the class and the fields, and allows one level of nesting. The values have no quotes.
var javaRecord = regexp.MustCompile(`\b([A-Z]\w*)[(\[](\w+=(?:[^()\[\]'"]|[(\[][^()\[\]'"]*[)\]])*)[)\]]`)

func withoutFirstJavaRecord(line string) string {
	if !strings.Contains(line, "=") {
		return line
	}
	bounds := javaRecord.FindStringSubmatchIndex(cut(line, maxSearchedBytes))
	if bounds == nil {
		return line
	}
	nameStart, nameEnd, fieldsStart, fieldsEnd := bounds[2], bounds[3], bounds[4], bounds[5]
	if !strings.HasSuffix(line[:nameStart], " ") || !hasMessageWords(line[:nameEnd]) {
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

// hasDataFields reports whether an object in braces has at least two keys, and no sign of a report.
func hasDataFields(object string) bool {
	return len(objectKey.FindAllString(object, 2)) == 2 && !reportKey.MatchString(object) && !isValidatorMessage(object)
}

// withoutFirstObject replaces the first object in braces with "{…}", if it is data and the error has words of its own.
func withoutFirstObject(line string) string {
	start := strings.IndexByte(line, '{')
	if start < 0 || !hasMessageWords(line[:start]) {
		return line
	}
	object := line[start : start+objectLength(line[start:])]
	head := cut(object, maxSearchedBytes)
	if !hasDataFields(head) || !dataValue.MatchString(head) {
		return line
	}
	return line[:start] + "{…}" + line[start+len(object):]
}

// hasMessageWords reports whether head, the text before an object, has at least two words besides an error's type or an
// HTTP status. If it does not, the object itself is the error's message, and must stay.
func hasMessageWords(head string) bool {
	if isErrorLine(head) || strings.HasPrefix(head, "HTTP ") {
		head = after(head, ": ")
	}
	return len(strings.Fields(head)) >= 2
}

// objectLength returns the length of the object in braces with which text begins, or of all text if the object is cut
// off.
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
	recordName        = regexp.MustCompile(`^[A-Z](?:\w*[a-z]\w*)?$`)                        // such as Parcel, but not VALUES
	startsWithField   = regexp.MustCompile(`^.\w+=`)                                         // such as "(id="
	singleNumberEntry = regexp.MustCompile(`^\{["']?[A-Za-z_][\w.-]*["']?[:=] ?-?[\d.]+\}$`) // such as {maple=-1}

	// A class with such a name or such a field says what has failed or where, and is no data. Examples are
	// BankError(id=7, kind=frozen) and HTTPConnectionPool(host='bank', port=80).
	reportName  = regexp.MustCompile(`Err|Exception|Fail|Fault|Problem|Violation|Result|Response|Status|Check`)
	reportField = regexp.MustCompile(`[(\[{ _](?i:err|exception|message=|msg=|reason|cause|detail=|fail|success=)|Err|Reason|[(\[{ ](?i:(?:status_?)?code|ok|host|port|topic|queue|table|column|field)=|status=[45]\d\d`)
)

// withoutAllRecords replaces the fields of each record or object that is data, unless the error says nothing else.
func withoutAllRecords(line string) string {
	if !strings.ContainsAny(line, "={") {
		return line
	}
	return rewriteBrackets(line, func(head, brackets, tail string) string {
		name := afterLast(head, " ([{<=,.$:'\"") // the word directly before the bracket
		head = cut(head, maxTitle)
		isClassWithFields := startsWithField.MatchString(brackets) && recordName.MatchString(name)
		switch {
		case isClassWithFields && isDataRecord(name, brackets) && saysMoreThanRecord(head, tail):
			bracketKind := strings.IndexByte("([{", brackets[0])
			return brackets[:1] + "…" + ")]}"[bracketKind:bracketKind+1]
		case brackets[0] != '{':
			return "" // search inside these brackets
		case isDataObject(cut(brackets, maxSearchedBytes)) && hasMessageWords(strings.TrimRight(head, "([")):
			return "{…}"
		}
		return brackets // keep a report whole, with the objects inside it
	})
}

// saysMoreThanRecord reports whether an error with this text before and after a record still says something without
// the record's fields: it has words of its own, or the record seems to be an item of a list.
func saysMoreThanRecord(head, tail string) bool {
	return hasMessageWords(head+tail) || strings.Contains(after(head, ": "), "[")
}

// isDataRecord reports whether a class with these fields is data: it has at least two, and no sign of a report.
func isDataRecord(name, fields string) bool {
	return strings.Count(fields, "=") > 1 && !reportName.MatchString(name) && !reportField.MatchString(cut(fields, maxSearchedBytes))
}

// isDataObject reports whether an object in braces is data, and not a report of the failure.
func isDataObject(object string) bool {
	if singleNumberEntry.MatchString(object) { // a map that happens to have one entry
		return !reportKey.MatchString(object) && !strings.Contains(object, "status")
	}
	return hasDataFields(object) && dataValue.MatchString(object)
}
