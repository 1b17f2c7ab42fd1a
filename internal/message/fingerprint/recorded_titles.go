package fingerprint

import (
	"slices"
	"strings"
)

// recordedTitles are the last lines of a shortened text, by version of the rules. A title is recorded only if the rest of
// the text no longer gives it.
type recordedTitles [CurrentRules + 1]string

var titleMarks = recordedTitles{
	firstRules:   "\n[grouped by e3ab7eb as: ",
	secondRules:  "\n[grouped by be28898d as: ",
	thirdRules:   "\n[grouped as: ",
	fourthRules:  "\n[now grouped as: ",
	CurrentRules: "\n[grouped without its data as: ",
}

// of returns the title of a version. The later ones mostly agree, and then share the line that release dedfd39e can read.
func (r recordedTitles) of(version int) string {
	if version > thirdRules && r[version] == "" {
		return r.of(version - 1)
	}
	return r[version]
}

func (r recordedTitles) String() string {
	var lines strings.Builder
	for version, title := range slices.Backward(r[:]) {
		if title != "" {
			lines.WriteString(titleMarks[version] + title + "]")
		}
	}
	return lines.String()
}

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

// withTitle gives g a recorded title, if there is one. It keeps the values as far as both titles agree.
func (g Group) withTitle(title string) Group {
	if title == "" || g.Exact {
		return g
	}
	start := max(strings.Index(g.Title, before(title, "#")), 0) // a summary of be28898d lacks the HTTP status
	var values []Value
	for _, v := range g.Values {
		if v.At >= start && strings.HasPrefix(title, g.Title[start:v.At+1]) {
			values = append(values, Value{At: v.At - start, Text: v.Text})
		}
	}
	return Group{ID: hash(titleDomain + title), Title: title, Values: values}
}
