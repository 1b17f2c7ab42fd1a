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
	if at == nil || !strings.HasSuffix(line[:at[0]], " ") || !hasOwnWords(line[:at[3]]) {
		return line
	}
	name, fields := line[at[2]:at[3]], "{"+line[at[4]:at[5]]+"}"
	if !hasDataFields(fields) || reportKey.MatchString("{"+name+"=") {
		return line
	}
	return line[:at[4]] + "…" + line[at[5]:]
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
