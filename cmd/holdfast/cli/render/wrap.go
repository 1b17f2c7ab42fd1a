package render

import (
	"math"
	"slices"
	"strings"

	"github.com/rivo/uniseg"
)

// remedyCommands are the programs that the advice of holdfast doctor tells people to run. A line that begins with one
// of them is meant to be copied, so it is not wrapped.
var remedyCommands = []string{
	"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-plugins", "rabbitmq-queues", "rabbitmqadmin", "holdfast", "psql", "sqlite3",
	"nats", "aws", "gcloud", "kubectl", "curl", "promtool", "chronyc", "timedatectl", "df", "SELECT", "export",
}

// Indented escapes text, puts it after head, and wraps it to width. The following lines are indented by the width of
// head. Each line ends with a newline. A width of 0 is no limit.
func Indented(head, text string, width int) string {
	if width == 0 {
		width = math.MaxInt
	}
	var b strings.Builder
	indent := uniseg.StringWidth(head)
	for _, line := range wrapWords(Printable(text), width-indent) {
		b.WriteString(strings.TrimRight(head+line, " ") + "\n")
		head = strings.Repeat(" ", indent) // for the following lines
	}
	return b.String()
}

// wrapWords breaks text between words. A command, or a word that is too long, stays whole.
func wrapWords(text string, width int) []string {
	words := strings.Fields(text)
	if len(words) == 0 {
		return nil
	}
	if slices.Contains(remedyCommands, words[0]) || uniseg.StringWidth(text) <= width {
		return []string{text}
	}
	lines := []string{words[0]}
	for _, word := range words[1:] {
		last := &lines[len(lines)-1]
		if uniseg.StringWidth(*last)+1+uniseg.StringWidth(word) > width {
			lines = append(lines, word)
			continue
		}
		*last += " " + word
	}
	return lines
}
