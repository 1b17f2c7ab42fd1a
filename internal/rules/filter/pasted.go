package filter

import (
	"slices"
	"strconv"
	"time"
)

// People paste errors such as code=51 into a search, and the language reads that as a comparison. These functions
// rewrite such a filter, so that a search can offer the other meaning.

// AsText reads each part such as code=51 as words instead of a comparison.
// It leaves other operators alone: as words, qty!=1 would find a qty of 1.
func AsText(text string) string {
	return rewritePasted(text, func(c *Node, part string) string {
		if c.operator != "=" {
			return part
		}
		return strconv.Quote(part)
	})
}

// AsErrorText reads each comparison as a text that the error must have. It asks for both the words and error:, because
// words alone ignore punctuation, and error: alone would also find code=512.
func AsErrorText(text string) string {
	return rewritePasted(text, func(_ *Node, part string) string { return strconv.Quote(part) + " error:" + strconv.Quote(part) })
}

// rewritePasted replaces each comparison that may be pasted text. It leaves alone those that are clearly meant as one,
// such as with "body." or "header.", or under NOT or OR.
func rewritePasted(text string, replacement func(c *Node, part string) string) string {
	root, err := Parse(text, time.Now())
	if err != nil {
		return text
	}
	for _, c := range slices.Backward(root.Children) { // backwards, so that the offsets stay valid
		isBareComparison := c.Kind == Comparison && c.source == ""
		const asWords = "" // no field
		if isBareComparison && !c.Wild() && meansSameUnquoted(asWords, c.Name) {
			text = text[:c.start] + replacement(c, text[c.start:c.end]) + text[c.end:]
		}
	}
	return text
}
