package fingerprint

import "strings"

// Two kinds of group do not come from an error. A handler can give a failure's group a name. And a message without any
// error gets a placeholder text, so that it is grouped by what is known, such as its type.

// NoError begins the placeholder for a dead letter without an error, as in "no error was recorded: rejected, from
// orders".
const NoError = "no error was recorded: "

// Unexplained is the placeholder for a message that has no error and was not dead-lettered.
const Unexplained = "nothing says why it is here"

const (
	nameMark = "[group: "
	typeMark = ", of type "
	maxName  = 120 // bytes of a group's name, or of a message's type
)

// Named puts a group's name before an error text, as the line "[group: NAME]". As part of the text, it survives every
// broker, export and store.
func Named(name, text string) string {
	name = oneLine(name, maxName)
	if name == "" {
		return text
	}
	return nameMark + name + "]\n" + text
}

// cutName undoes [Named]. name is "" if the text has none.
func cutName(text string) (name, rest string) {
	if afterMark, ok := strings.CutPrefix(text, nameMark); ok {
		first, rest, _ := strings.Cut(afterMark, "\n")
		if name, ok := strings.CutSuffix(first, "]"); ok {
			return oneLine(name, maxName), rest
		}
	}
	return "", text
}

// WithMessageType adds the type of a message to the placeholder for its missing error.
func WithMessageType(text, messageType string) string {
	return text + prefixedIfAny(typeMark, oneLine(messageType, maxName))
}

// IsErrorless reports whether a text, or a title, is the placeholder for a missing error.
func IsErrorless(text string) bool {
	return strings.HasPrefix(text, NoError) || strings.HasPrefix(text, Unexplained)
}

// cutMessageType undoes [WithMessageType].
func cutMessageType(text string) (rest, messageType string) {
	if IsErrorless(text) {
		text, messageType, _ = strings.Cut(text, typeMark)
	}
	return text, messageType
}
