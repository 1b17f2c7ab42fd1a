package fingerprint

import (
	"cmp"
	"strings"
)

// Reading gives the [Line] of one error text, and its group under each version of the rules. It parses the trace only
// once for the versions that read it alike. It is not safe for concurrent use.
type Reading struct {
	parsedText
	recorded recordedTitles
	groups   [CurrentRules + 1]Group // by version; the ID is "" until the group is computed
}

// Read returns the Reading of an error text. The parsing happens when a method first needs it.
func Read(text string) *Reading {
	text, recorded := cutRecordedTitles(text)
	return &Reading{parsedText: parsedText{text: text}, recorded: recorded}
}

// Group returns the text's group under one version of the rules. Its Values are shared between calls.
func (r *Reading) Group(version int) Group {
	if r.groups[version].ID == "" {
		// The empty, non-nil slice asks for the group's Values.
		r.groups[version] = r.groupBy(version, []Value{}).withTitle(r.recorded.titleFor(version))
	}
	return r.groups[version]
}

// Line is [Line] for the text.
func (r *Reading) Line() string {
	if name, rest := cutName(r.text); rest != r.text { // the text began with a name that a handler gave the group
		return cmp.Or(readCause(rest).withSQLUnsorted().line, name)
	}
	return r.currentCause().withSQLUnsorted().line
}

// parsedText is an error text without its [recordedTitles]. It caches the work that versions of the rules share.
type parsedText struct {
	text   string
	cause  cause // valid if parsed
	parsed bool

	sharedByFourthAndCurrent Group // set once [CurrentRules] have given a group that [fourthRules] would give too
}

func (p *parsedText) currentCause() cause {
	if !p.parsed {
		p.cause = readCause(p.text)
		p.parsed = true
	}
	return p.cause
}

// thirdCause returns the cause under [thirdRules]. They find it as the current rules do, except that they ignore an
// [assignedCause].
func (p *parsedText) thirdCause() cause {
	if strings.Contains(p.text, assignedCauseMark) {
		return latestRules.read(p.text)
	}
	return p.currentCause()
}
