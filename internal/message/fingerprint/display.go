package fingerprint

import (
	"regexp"
	"strings"
)

// qualifiedType matches the type of an error with its package. A bare Error keeps the package, which says whose it is.
var qualifiedType = regexp.MustCompile(`(^|[:;\]] |\()(?:[\w#]+\.)+([A-Z][\w$]*(?:Error|Exception))\b|(^|\] )(?:[a-z_#][\w#]*\.)+([A-Z][a-z]+[A-Z]\w*:)`)

// ShortTitle is what people read first of a title: the type of the error without its package, and the message.
func ShortTitle(title string) string {
	line := before(before(title, placeMark), outerMark)
	if rest, unexplained := strings.CutPrefix(line, Unexplained); unexplained { // the body may well say why
		return "no error was recognised" + rest
	}
	return qualifiedType.ReplaceAllString(line, "$1$2$3$4")
}

// Place is the rest of a title, for a second line: where the error happened, and what it caused. It may be empty.
func Place(title string) string {
	line, place, _ := strings.Cut(title, placeMark)
	text := labelled("in ", place) + labelled(", causing ", ShortTitle(after(line, outerMark)))
	return strings.TrimPrefix(text, ", ")
}
