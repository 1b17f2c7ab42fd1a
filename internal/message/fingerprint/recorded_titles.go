package fingerprint

import (
	"slices"
	"strings"
)

// An error must be shortened to fit into a header, and that may remove the part from which its title came. To keep its
// group, [Shorten] then appends the title as a last line, such as "[grouped as: TITLE]". Each version of the rules (see
// versions.go) may need a line of its own. This file writes and reads those lines.

// recordedTitles has the titles in those lines, by version of the rules. A title is recorded only if the rest of the
// text no longer gives it, and is otherwise "".
type recordedTitles [CurrentRules + 1]string

// titleMarks begin the line of each version. Released programs read and write them, so they must not change.
var titleMarks = recordedTitles{
	firstRules:   "\n[grouped by e3ab7eb as: ",
	secondRules:  "\n[grouped by be28898d as: ",
	thirdRules:   "\n[grouped as: ",
	fourthRules:  "\n[now grouped as: ",
	CurrentRules: "\n[grouped without its data as: ",
}

// titleFor returns the recorded title for a version, or "". The versions from [thirdRules] on mostly agree, so one
// without a line of its own uses that of the version before. They thus share the line that release dedfd39e can read.
func (r recordedTitles) titleFor(version int) string {
	if version > thirdRules && r[version] == "" {
		return r.titleFor(version - 1)
	}
	return r[version]
}

// String returns the lines to append, the oldest version last.
func (r recordedTitles) String() string {
	var lines strings.Builder
	for version, title := range slices.Backward(r[:]) {
		if title != "" {
			lines.WriteString(titleMarks[version] + title + "]")
		}
	}
	return lines.String()
}

// cutRecordedTitles takes those lines off the end of a text.
func cutRecordedTitles(text string) (rest string, recorded recordedTitles) {
	for version, mark := range titleMarks {
		if !strings.HasSuffix(text, "]") {
			break
		}
		at := max(strings.LastIndexByte(text, '\n'), 0)
		if title, ok := strings.CutPrefix(text[at:len(text)-1], mark); ok {
			recorded[version] = cut(title, maxTracedTitle)
			text = text[:at]
		}
	}
	return text, recorded
}

// withTitle replaces the title of g, which was computed from a shortened text, with the recorded one, if there is one.
// It keeps g's values as far as both titles agree.
func (g Group) withTitle(recorded string) Group {
	if recorded == "" || g.Exact {
		return g
	}
	// The recorded title may begin further into g's, because a summary of release be28898d lacks the HTTP status.
	recordedStart := max(strings.Index(g.Title, before(recorded, "#")), 0)
	var values []Value
	for _, v := range g.Values {
		// A value stays if both titles are the same up to its #.
		if v.At >= recordedStart && strings.HasPrefix(recorded, g.Title[recordedStart:v.At+1]) {
			values = append(values, Value{At: v.At - recordedStart, Text: v.Text})
		}
	}
	return Group{ID: hash(titleDomain + recorded), Title: recorded, Values: values}
}
