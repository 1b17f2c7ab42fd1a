package errortext

import "strings"

// OtherPlace is the text of store.ErrOtherPlace. A consumer does not import that package.
const OtherPlace = "the inbox has this id from another queue or type, so the message is kept"

// OtherPlaceLine returns the inbox's own error, if text has it and it fits in maxBytes. Folding a stack trace around it
// would cut the commands that settle the message, and the frames say nothing that a person needs.
func OtherPlaceLine(text string, maxBytes int) (line string, found bool) {
	_, rest, found := strings.Cut(text, OtherPlace)
	rest, _, _ = strings.Cut(rest, "\n")
	return OtherPlace + rest, found && len(OtherPlace+rest) <= maxBytes
}
