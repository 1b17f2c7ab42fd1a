package fingerprint

import (
	"maps"
	"slices"
	"strings"
)

// Some exceptions bundle the failures of several parallel tasks. This file splits the trace of such an aggregate into
// its members, and combines their causes.

// splitAggregate returns the trace of each member of Python's ExceptionGroup, Node's AggregateError or .NET's
// AggregateException. It returns nil for any other text.
func splitAggregate(text string) []string {
	const python, node, dotnet = "+-+---------------- 1 ", "  [errors]: [\n", "\n ---> (Inner Exception #"
	switch {
	case strings.Contains(text, python):
		return pythonMembers(after(text[strings.LastIndex(text, python):], "\n"))
	case strings.Contains(text, node):
		return nodeMembers(after(text, node))
	case strings.Contains(text, dotnet):
		members := strings.Split(text, dotnet)
		// The first member is the aggregate's ordinary inner exception. Each other is "N) TRACE<---".
		for i := 1; i < len(members); i++ {
			members[i] = before(after(members[i], ") "), "<---")
		}
		return members
	}
	return nil
}

// pythonMembers reads the members of an ExceptionGroup, from the line after the first one's heading:
//
//	| Traceback (most recent call last):
//	| ValueError: no
//	+---------------- 2 ----------------
//	| KeyError: 'sku'
//	+------------------------------------
func pythonMembers(text string) (members []string) {
	var member strings.Builder
	for line := range strings.Lines(text + "\n\n") { // the empty line ends the last member
		line = strings.TrimLeft(line, " ")
		if content, ok := strings.CutPrefix(line, "|"); ok {
			member.WriteString(strings.TrimPrefix(content, " "))
			continue
		}
		// In a shortened text, a member may have lost the line of its error.
		if trace := member.String(); pythonCause("\n"+trace) != "" || isErrorLine(before(trace, "\n")) {
			members = append(members, trace)
		}
		member.Reset()
		if !strings.HasPrefix(line, "+---------------- ") || strings.Contains(line, "...") { // no numbered member follows
			break
		}
	}
	return members
}

// nodeMembers reads the list after "[errors]: [". Each member begins with an error's line at the indentation of the
// first. Members without a stack are left out.
func nodeMembers(text string) (members []string) {
	indent := margin(text)
	var start, end int
	for line := range strings.Lines(text) {
		if margin(line) < indent {
			break
		}
		if end > 0 && margin(line) == indent && isErrorLine(line) {
			members = append(members, text[start:end])
			start = end
		}
		end += len(line)
	}
	return slices.DeleteFunc(append(members, text[start:end]), func(member string) bool { return !hasStack(member) })
}

// readAggregate combines the members' causes as a sorted set. How many tasks have failed, and which one first, differs
// between messages of one cause. The place is that of the cause that sorts first. members must not be empty.
func readAggregate(members []string) cause {
	byLine := map[string]cause{}
	for _, text := range members[:min(len(members), maxViolations)] { // the same limit as for a validator's report
		c := readException(text, basicLine(text)).cause()
		key := masked(c.line)
		// Of equal errors, keep the one whose place sorts last. That prefers a place with one more caller, which .NET
		// prints only for the first member.
		if known, ok := byLine[key]; !ok || c.place > known.place {
			byLine[key] = c
		}
	}
	keys := slices.Sorted(maps.Keys(byLine))
	combined := byLine[keys[0]]
	for _, key := range keys[1:] {
		combined.line += "; " + byLine[key].line
		combined.unsorted = "" // it has only the first member's line, and must not replace the combined one
	}
	return combined
}
