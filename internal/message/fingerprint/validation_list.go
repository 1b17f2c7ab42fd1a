package fingerprint

import (
	"cmp"
	"regexp"
	"strings"
)

// The usual names for the parts of a violation, in JSON and in printed objects.
var (
	fieldKeys   = wordSet("loc path instancePath dataPath propertyPath field property PropertyName propertyName pointer")
	ruleKeys    = wordSet("code type rule")
	messageKeys = wordSet("message msg interpolatedMessage defaultMessage ErrorMessage errorMessage detail")

	memberValue = regexp.MustCompile(`^["']?[:=] ?(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|[\[(]([^\])]*)|([\w.\[\]]+))`)
)

// reportNode is an open object or list.
type reportNode struct {
	isList, hasField     bool
	field, rule, message string
}

// set reads a member's value from the text after its name.
func (n *reportNode) set(name, rest string) {
	if !fieldKeys[name] && !ruleKeys[name] && !messageKeys[name] {
		return
	}
	match := memberValue.FindStringSubmatch(cut(rest, maxJoined))
	if match == nil {
		return
	}
	switch value := strings.Join(match[1:], ""); {
	case ruleKeys[name]:
		n.rule = cmp.Or(n.rule, value)
	case messageKeys[name]:
		n.message = cmp.Or(n.message, value)
	case value == "Array": // no field: Node prints [Array] for a list that is nested too deeply
	case name == "path" && strings.Contains(value, "/"): // no field either, but a file or a URL
	default:
		n.hasField = true
		n.field = value
	}
}

// listedViolations reads the report of any validator that lists objects, each with a field and a rule or a message.
func listedViolations(text string) (found []string) {
	if !strings.Contains(text, "[") || !strings.Contains(text, "{") {
		return nil
	}
	open := []reportNode{{}}
	for i := 0; i < len(text) && len(found) < maxViolations && len(open) < maxViolations; i++ {
		last := len(open) - 1
		switch text[i] {
		case '{', '[':
			open = append(open, reportNode{isList: text[i] == '['})
		case '}', ']':
			found = open[last].appendTo(found)
			open = open[:max(last, 1)]
		default:
			n := wordLength(text[i:])
			inListedObject := last > 0 && open[last-1].isList && !open[last].isList
			if inListedObject {
				open[last].set(text[i:i+n], text[i+n:])
			}
			i += max(n-1, 0)
		}
	}
	for _, n := range open { // the text was cut
		if len(found) == 0 {
			found = n.appendTo(found)
		}
	}
	return found
}

func (n *reportNode) appendTo(found []string) []string {
	if rule := cmp.Or(n.rule, n.message); n.hasField && rule != "" {
		return append(found, violation(n.field, rule))
	}
	return found
}
