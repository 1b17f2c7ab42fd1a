// Package msgdiff shows what an edit changes in a message.
package msgdiff

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/triage"
)

// Of returns the changes of an edit. Lines begin with - or +, and those around them with a space.
func Of(m *broker.Stored, e triage.Edit) []string { return diffMessage(m, e, maxLines) }

// All is [Of] without a limit on the added lines. Somebody who approves an edit must see all of them.
func All(m *broker.Stored, e triage.Edit) []string { return diffMessage(m, e, math.MaxInt) }

func diffMessage(m *broker.Stored, e triage.Edit, maxAdded int) (lines []string) {
	for _, name := range changedHeaders(m, e) {
		before, had := m.Message.Headers[name]
		after, has := e.Headers[name]
		if had {
			lines = append(lines, fmt.Sprintf("- %s: %s", name, triage.Text(before)))
		}
		if has {
			lines = append(lines, fmt.Sprintf("+ %s: %s", name, triage.Text(after)))
		}
	}
	oldBody := content.Decode(m.Message)
	newBody := content.Decode(content.Edited(m.Message, e.Body, e.Headers))
	body := diffLines(Readable(oldBody.Text), Readable(newBody.Text), maxAdded)
	if len(body) == 0 && !bytes.Equal(m.Message.Body, e.Body) { // even this change would break a signature of the body
		body = []string{"in the body, only white space changes"}
		wasDecoded := oldBody.Form() != "" || newBody.Form() != "" // Form names an encoding, such as gzip
		if wasDecoded {
			body = []string{"in the body, only the encoding or white space changes"}
		}
	}
	if name := dlqformat.EnvelopeName(m.Native); name != "" && len(body) > 0 {
		body = append(body, "  the signature in its envelope of "+name+" will no longer match")
	}
	return append(lines, body...)
}

// Readable returns the lines of a body, with JSON indented. For a binary body, it returns the size and a hash.
func Readable(body []byte) []string {
	if !utf8.Valid(body) {
		return []string{fmt.Sprintf("(%s of binary data, SHA-256 %x)", textfmt.Count(len(body), "byte"), sha256.Sum256(body))}
	}
	body, _ = Indented(body)
	return strings.Split(strings.TrimSuffix(string(body), "\n"), "\n")
}

// Indented indents a JSON body, and keeps its numbers as they are written. It returns any other body unchanged, and
// also one that is so large or so deep that its indentation would fill the memory.
func Indented(body []byte) (text []byte, isIndented bool) {
	const maxBytes, maxDepth = 1 << 20, 24
	if len(body) > maxBytes {
		return body, false
	}
	depth := 0
	quoted := false
	for i := 0; i < len(body) && depth <= maxDepth; i++ {
		switch c := body[i]; {
		case c == '\\':
			i++ // skip the escaped character
		case c == '"':
			quoted = !quoted
		case quoted: // brackets in a string do not nest
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		}
	}
	var indented bytes.Buffer
	if depth > maxDepth || json.Indent(&indented, body, "", "  ") != nil {
		return body, false
	}
	return indented.Bytes(), true
}

const (
	// contextLines is how many equal lines are shown before and after a difference.
	contextLines = 2

	// maxLines is how much is shown of each side, so that the prompt after it stays on the screen.
	maxLines = 30

	// maxHunks is how many changes are shown one by one. The rest is shown as one.
	maxHunks = 20
)

// diffLines shows each run of changed lines (a "hunk"), with some equal lines around it. It shows at most maxAdded
// added lines of each hunk.
func diffLines(before, after []string, maxAdded int) (lines []string) {
	for hunks := 0; ; hunks++ {
		equalCount := 0
		for equalCount < min(len(before), len(after)) && before[equalCount] == after[equalCount] {
			equalCount++
		}
		equal := before[:equalCount]
		before = before[equalCount:]
		after = after[equalCount:]
		if hunks > 0 { // the context after the previous hunk
			lines = append(lines, Marked(" ", equal[:min(contextLines, equalCount)])...)
			equal = equal[min(contextLines, equalCount):]
		}
		if len(before)+len(after) == 0 {
			return lines
		}
		if hunks > 0 && len(equal) > contextLines {
			lines = append(lines, "  …")
		}
		removed, added := len(before), len(after) // after maxHunks, all the rest is one hunk
		if hunks < maxHunks {
			removed, added = nextEqual(before, after)
		}
		contextBefore := equal[max(len(equal)-contextLines, 0):]
		lines = slices.Concat(lines, Marked(" ", contextBefore), Marked("-", before[:removed]), prefixLines("+", after[:added], maxAdded))
		before = before[removed:]
		after = after[added:]
	}
}

// nextEqual finds where a hunk ends. It returns the indexes of the line that both sides have and that skips the fewest
// lines in all, or else the lengths of both sides.
func nextEqual(before, after []string) (inBefore, inAfter int) {
	firstInAfter := map[string]int{}
	for j, line := range slices.Backward(after) {
		firstInAfter[line] = j
	}
	inBefore = len(before)
	inAfter = len(after)
	for i, line := range before {
		if j, there := firstInAfter[line]; there && i+j < inBefore+inAfter {
			inBefore = i
			inAfter = j
		}
	}
	return inBefore, inAfter
}

// Marked puts a sign such as + before each line. After maxLines lines, it only counts the rest.
func Marked(sign string, part []string) []string { return prefixLines(sign, part, maxLines) }

func prefixLines(sign string, part []string, limit int) (lines []string) {
	for i, line := range part {
		if i == limit {
			return append(lines, fmt.Sprintf("%s … and %s", sign, textfmt.Count(len(part)-i, "more line")))
		}
		lines = append(lines, sign+" "+line)
	}
	return lines
}

// Summary names the changes of an edit, as in "body, header tenant". It is empty if there are none.
func Summary(m *broker.Stored, e triage.Edit) string {
	var changed []string
	if !bytes.Equal(e.Body, m.Message.Body) {
		changed = append(changed, "body")
	}
	for _, name := range changedHeaders(m, e) {
		changed = append(changed, "header "+name)
	}
	return strings.Join(changed, ", ")
}
