package fingerprint

import (
	"maps"
	"slices"
	"strings"
)

// splitAggregate returns the members of Python's ExceptionGroup, Node's AggregateError or .NET's AggregateException.
func splitAggregate(text string) []string {
	const python, node, dotnet = "+-+---------------- 1 ", "  [errors]: [\n", "\n ---> (Inner Exception #"
	switch {
	case strings.Contains(text, python):
		return pythonMembers(after(text[strings.LastIndex(text, python):], "\n"))
	case strings.Contains(text, node):
		return nodeMembers(after(text, node))
	case strings.Contains(text, dotnet):
		members := strings.Split(text, dotnet)
		for i := 1; i < len(members); i++ {
			members[i] = before(after(members[i], ") "), "<---")
		}
		return members
	}
	return nil
}

func pythonMembers(text string) (members []string) {
	var member strings.Builder
	for line := range strings.Lines(text + "\n\n") {
		line = strings.TrimLeft(line, " ")
		if content, ok := strings.CutPrefix(line, "|"); ok {
			member.WriteString(strings.TrimPrefix(content, " "))
			continue
		}
		if text := member.String(); pythonCause("\n"+text) != "" || isErrorLine(before(text, "\n")) { // a shortened text may lack the error
			members = append(members, text)
		}
		member.Reset()
		if !strings.HasPrefix(line, "+---------------- ") || strings.Contains(line, "...") {
			break
		}
	}
	return members
}

func nodeMembers(text string) (members []string) {
	depth := margin(text)
	var start, end int
	for line := range strings.Lines(text) {
		if margin(line) < depth {
			break
		}
		if end > 0 && margin(line) == depth && isErrorLine(line) {
			members = append(members, text[start:end])
			start = end
		}
		end += len(line)
	}
	return slices.DeleteFunc(append(members, text[start:end]), func(member string) bool { return !hasStack(member) })
}

// readAggregate treats the members as a set: how many tasks have failed, and which one first, differs between messages.
func readAggregate(members []string) cause {
	byLine := map[string]cause{}
	for _, text := range members[:min(len(members), maxViolations)] {
		c := readException(text, basicLine(text)).cause()
		key := masked(c.line)
		if known, ok := byLine[key]; !ok || c.place > known.place { // .NET prints the waiting caller only for the first
			byLine[key] = c
		}
	}
	keys := slices.Sorted(maps.Keys(byLine))
	all := byLine[keys[0]]
	for _, key := range keys[1:] {
		all.line += "; " + byLine[key].line
		all.unsorted = "" // it has only the first member
	}
	return all
}
