package fingerprint

import "strings"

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
	// The first releases cut an error at 2 KiB, or up to three bytes earlier, at the start of a character.
	const formerLimit = 2 << 10
	endsAtFormerLimit := len(earlier) >= formerLimit-3 && len(earlier) <= formerLimit
	lostFrames := strings.Contains(earlier, cutMark) || endsAtFormerLimit
	sameBy := func(version int) bool { return ByRules(version, earlier).ID == ByRules(version, later).ID }
	if strings.Contains(earlier, foldedFrames) && (sameBy(thirdRules) || sameBy(fourthRules)) {
		return true
	}
	if ID(earlier) == ID(later) {
		return true
	}
	return lostFrames && sameBy(secondRules) // these rules use only the application's innermost frame
}

// groupBy applies one version of the rules.
func groupBy(version int, text string, values []Value) Group {
	return (&parsedText{text: text}).groupBy(version, values)
}

func (p *parsedText) groupBy(version int, values []Value) Group {
	text := p.text
	if name, _ := cutName(text); name != "" {
		return Group{ID: hash(nameDomain + name), Title: name, Exact: true}
	}
	if version == firstRules {
		text, _ = cutMessageType(text)
		s := scanner{in: basicLine(text), values: values, firstRulesOnly: true}
		return s.group("", maxTitle)
	}
	if IsErrorless(text) {
		text, kind := cutMessageType(text)
		s := scanner{in: basicLine(text), values: values, firstRulesOnly: true}
		g := s.group(labelled(typeMark, oneLine(kind, maxName)), maxTitle)
		g.Exact = true
		return g
	}
	if version == secondRules {
		return formerRules.read(text).group(scanner{values: values}, maxTitle)
	}
	if version == thirdRules {
		return p.thirdCause().group(scanner{values: values}, maxTracedTitle)
	}
	return p.recentGroup(version, values)
}

// recentGroup applies the fourth rules or the current ones. They mostly agree, and then share the work.
func (p *parsedText) recentGroup(version int, values []Value) Group {
	if p.unmoved.ID != "" {
		return p.unmoved
	}
	c := p.currentCause()
	name := nameBelow(c.line, p.text)
	latest := version > fourthRules
	if latest {
		c = c.withoutData()
	}
	// The current rules differ from the fourth in two ways: they drop more data, and they keep paths such as $.qty.
	bothAgree := latest && c == p.cause && !containsAny(p.text, "$.", "$[")
	c.line = withoutRecords(c.line) + name
	g := c.group(scanner{values: values, sinceFourthRules: true, keepsPaths: latest}, maxTracedTitle)
	if bothAgree {
		p.unmoved = g
	}
	return g
}
