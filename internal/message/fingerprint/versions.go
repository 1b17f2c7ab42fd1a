package fingerprint

import (
	"slices"
	"strings"
)

// The versions of the rules. Stores record them with each group.
const (
	firstRules   = 0 // release e3ab7eb
	secondRules  = 1 // release be28898d
	thirdRules   = 2 // release dedfd39e
	fourthRules  = 3 // release bb6f8e85
	CurrentRules = 4
)

// ByRules returns the group that a version of the rules gives to this text. Stores and scripts still have the former ids.
func ByRules(version int, text string) Group { return Read(text).Group(version) }

// MayHaveMoved is false for a text that surely has the same group as in the releases since be28898d. It is much faster than [ByRules].
func MayHaveMoved(text string) bool {
	return strings.ContainsAny(text, "\n\\,;[{@'\"`") || strings.Contains(text, ". ") || mayHaveData(text)
}

// SameGroup reports whether a later error has the group of an earlier one, which a former release may have cut.
func SameGroup(earlier, later string) bool {
	const formerCut = 2<<10 - 3 // at a character boundary
	lostFrames := strings.Contains(earlier, cutMark) || len(earlier) >= formerCut && len(earlier) <= 2<<10
	sameBy := func(version int) bool { return ByRules(version, earlier).ID == ByRules(version, later).ID }
	if strings.Contains(earlier, foldedFrames) && (sameBy(thirdRules) || sameBy(fourthRules)) {
		return true
	}
	return ID(earlier) == ID(later) || lostFrames && sameBy(secondRules)
}

// recordedTitles are the last lines of a shortened text, by version of the rules. A title is recorded only if the rest of
// the text no longer gives it.
type recordedTitles [CurrentRules + 1]string

var titleMarks = recordedTitles{"\n[grouped by e3ab7eb as: ", "\n[grouped by be28898d as: ", "\n[grouped as: ", "\n[now grouped as: ", "\n[grouped without its data as: "}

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
			values = append(values, Value{v.At - start, v.Text})
		}
	}
	return Group{ID: hash(titleDomain + title), Title: title, Values: values}
}
