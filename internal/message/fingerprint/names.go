package fingerprint

import "strings"

// NoError begins the text that stands for the error of a dead letter without one.
const NoError = "no error was recorded: "

// Unexplained is the text for a message that has no error and was not dead-lettered.
const Unexplained = "nothing says why it is here"

const (
	nameMark = "[group: "
	typeMark = ", of type "
	maxName  = 120
)

// Named puts a group's name before an error text. As part of the text, it survives every broker, export and store.
func Named(name, text string) string {
	name = oneLine(name, maxName)
	if name == "" {
		return text
	}
	return nameMark + name + "]\n" + text
}

func cutName(text string) (name, rest string) {
	if after, ok := strings.CutPrefix(text, nameMark); ok {
		first, rest, _ := strings.Cut(after, "\n")
		if name, ok := strings.CutSuffix(first, "]"); ok {
			return oneLine(name, maxName), rest
		}
	}
	return "", text
}

// WithMessageType adds the type of a message to a text that stands for a missing error.
func WithMessageType(text, kind string) string {
	return text + labelled(typeMark, oneLine(kind, maxName))
}

// IsErrorless reports whether a text, or its title, stands for a missing error.
func IsErrorless(text string) bool {
	return strings.HasPrefix(text, NoError) || strings.HasPrefix(text, Unexplained)
}

func cutMessageType(text string) (rest, kind string) {
	if IsErrorless(text) {
		text, kind, _ = strings.Cut(text, typeMark)
	}
	return text, kind
}
