package fingerprint

import (
	"regexp"
	"strings"
	"unicode"
)

// A group's title has the form "LINE — causing OUTER — in PLACE", in which # masks values. This file prepares its parts
// for people to read.

// qualifiedType matches an error's type with its package, such as java.net.ConnectException. Its four groups capture
// all but the package. The first alternative is for names that end in Error or Exception. The second is for other names
// in camel case that begin the message, such as "errors.UniqueViolation:". A bare Error, as in binascii.Error, does not
// match, because only its package says whose error it is.
var qualifiedType = regexp.MustCompile(`(^|[:;\]] |\()(?:[\w#]+\.)+([A-Z][\w$]*(?:Error|Exception))\b|(^|\] )(?:[a-z_#][\w#]*\.)+([A-Z][a-z]+[A-Z]\w*:)`)

// ShortTitle returns the part of a title that people read first: the error's type without its package, and its message.
func ShortTitle(title string) string {
	line := before(before(title, placeMark), outerMark)
	// A message without an error gets the text [Unexplained], "nothing says why it is here". That may be untrue, since
	// the message's body may say why.
	if rest, unexplained := strings.CutPrefix(line, Unexplained); unexplained {
		return "no error was recognised" + rest
	}
	return qualifiedType.ReplaceAllString(line, "$1$2$3$4")
}

// Place returns the rest of a title, for a second line: where the error happened, and what it caused. It may be empty.
func Place(title string) string {
	line, place, _ := strings.Cut(title, placeMark)
	text := prefixedIfAny("in ", place) + prefixedIfAny(", causing ", ShortTitle(after(line, outerMark)))
	return strings.TrimPrefix(text, ", ")
}

// NeedsExample reports whether a title says too little by itself, because its message has at least as many #s as words.
func NeedsExample(title string) bool {
	message := ShortTitle(title)
	if typeName(message) != "" && isErrorLine(message) {
		message = after(message, ": ")
	}
	words := strings.FieldsFunc(message, func(r rune) bool { return !unicode.IsLetter(r) })
	return strings.Count(message, "#") >= max(len(words), 1)
}

// Example shortens the [Line] of one message's error, for display below its group's title. The caller must first mask
// any values that are hidden from the viewer.
func Example(line string) string { return oneLine(ShortTitle(line), maxTitle) }

// WithQueue puts queue in place of the # in a title such as "no error was recorded: rejected, from #". A queue's name
// is masked there if it has an id in it. Such a group can have the dead letters of several queues, so queue may also be
// a phrase such as "3 queues".
func WithQueue(title, queue string) string {
	rest, messageType := cutMessageType(title)
	start, isMasked := strings.CutSuffix(rest, ", from #")
	if !isMasked || !IsErrorless(title) {
		return title
	}
	return start + ", from " + queue + prefixedIfAny(typeMark, messageType)
}
