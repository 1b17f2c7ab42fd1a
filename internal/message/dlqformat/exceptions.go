package dlqformat

import (
	"cmp"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// exceptionClass returns the class of a stack trace's exception, such as KeyError for the line "KeyError: 'sku'". Of a
// chain, it takes the one that Java or Python prints last. It returns "" if the words before the colon are a sentence.
func exceptionClass(trace string) string {
	class, _, _ := strings.Cut(fingerprint.RaisedLine(trace), ":") // the line that names the exception
	if strings.ContainsAny(class, " \t") {
		return ""
	}
	return class
}

// formatException joins the parts of an exception as .NET prints them: "class: message", and the stack below. A stack
// that begins with the class is taken to have all three already.
func formatException(class, message, stack string) string {
	if class != "" {
		if strings.HasPrefix(stack, class) {
			return stack
		}
		message = class + ": " + message
	}
	return strings.TrimSpace(message + "\n   " + strings.TrimSpace(stack))
}

// javaFailure returns the record of a Java exception. The error is the trace if there is one, or else class and
// message.
func javaFailure(class, message, trace string) Record {
	if trace != "" {
		return Record{Error: trace, ErrorType: cmp.Or(exceptionClass(trace), class)}
	}
	return Record{Error: joinError(class, message), ErrorType: class}
}

// joinError returns "class: message", or only the part that is not empty. It drops colons and spaces at both ends.
func joinError(class, message string) string { return strings.Trim(class+": "+message, ": ") }
