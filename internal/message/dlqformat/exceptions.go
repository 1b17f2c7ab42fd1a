package dlqformat

import (
	"cmp"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// exceptionClass returns the class of the last exception in a stack trace of Java or Python.
func exceptionClass(trace string) string {
	class, _, _ := strings.Cut(fingerprint.RaisedLine(trace), ":")
	if strings.ContainsAny(class, " \t") {
		return ""
	}
	return class
}

// formatException puts the parts of a .NET exception together as .NET prints them.
func formatException(class, message, stack string) string {
	if class != "" {
		if strings.HasPrefix(stack, class) {
			return stack
		}
		message = class + ": " + message
	}
	return strings.TrimSpace(message + "\n   " + strings.TrimSpace(stack))
}

func javaFailure(class, message, trace string) Record {
	if trace != "" {
		return Record{Error: trace, ErrorType: cmp.Or(exceptionClass(trace), class)}
	}
	return Record{Error: joinError(class, message), ErrorType: class}
}

// joinError returns "class: message", or only the part that is not empty.
func joinError(class, message string) string { return strings.Trim(class+": "+message, ": ") }
