package fingerprint

import (
	"cmp"
	"strings"
)

// Reading answers several questions about one text, and parses its trace only once for the rules that agree on it.
// It is not safe for concurrent use.
type Reading struct {
	parsedText
	recorded recordedTitles
	groups   [CurrentRules + 1]Group
}

// Read does no work before the first question.
func Read(text string) *Reading {
	text, recorded := cutRecordedTitles(text)
	return &Reading{parsedText: parsedText{text: text}, recorded: recorded}
}

// Group is [ByRules] for the text. Its Values are shared between calls.
func (r *Reading) Group(version int) Group {
	if r.groups[version].ID == "" {
		r.groups[version] = r.groupBy(version, []Value{}).withTitle(r.recorded.of(version))
	}
	return r.groups[version]
}

// Line is [Line] for the text.
func (r *Reading) Line() string {
	if name, rest := cutName(r.text); rest != r.text {
		return cmp.Or(readCurrent(rest).readable().line, name)
	}
	return r.currentCause().readable().line
}

// parsedText is a text without recorded titles, and its cause once that was needed.
type parsedText struct {
	text   string
	cause  cause
	parsed bool

	unmoved Group // its current group, once that is known to be the one of [fourthRules]
}

func (p *parsedText) currentCause() cause {
	if !p.parsed {
		p.cause = readCurrent(p.text)
		p.parsed = true
	}
	return p.cause
}

// thirdCause is the cause by [thirdRules], which differ only in ignoring an [assignedCause].
func (p *parsedText) thirdCause() cause {
	if strings.Contains(p.text, assignedCauseMark) {
		return currentRules.read(p.text)
	}
	return p.currentCause()
}
