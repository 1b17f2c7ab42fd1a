package fingerprint

import (
	"cmp"
	"regexp"
	"strings"
)

// Many validators report a list of objects, each with a field and the rule that it has broken:
//
//	[{"path":["lines",1,"sku"],"code":"missing"}]
//	[{ field: 'age', rule: 'min' }]
//
// The text may be JSON or a printed object, and may be cut off. So this file only follows its brackets, and picks out
// the usual keys.

// The usual names for the parts of a violation, in JSON and in printed objects.
var (
	fieldKeys   = wordSet("loc path instancePath dataPath propertyPath field property PropertyName propertyName pointer")
	ruleKeys    = wordSet("code type rule")
	messageKeys = wordSet("message msg interpolatedMessage defaultMessage ErrorMessage errorMessage detail")

	// memberValue matches what follows a key: its closing quote, a colon or an equals sign, and the value. One of four
	// groups captures that: a string in double quotes, one in single quotes, the content of a list, or a bare word.
	memberValue = regexp.MustCompile(`^["']?[:=] ?(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|[\[(]([^\])]*)|([\w.\[\]]+))`)
)

// reportNode is an object or a list whose closing bracket has not come yet.
type reportNode struct {
	isList, hasField     bool
	field, rule, message string
}

// set notes a member of the object, if name is one of the usual keys. rest is the text after name.
func (n *reportNode) set(name, rest string) {
	if !fieldKeys[name] && !ruleKeys[name] && !messageKeys[name] {
		return
	}
	match := memberValue.FindStringSubmatch(cut(rest, maxSearchedBytes))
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

// listedViolations returns the violations in any such list in text.
func listedViolations(text string) (found []string) {
	if !strings.Contains(text, "[") || !strings.Contains(text, "{") {
		return nil
	}
	open := []reportNode{{}} // a stack, whose first node represents the text outside all brackets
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
	for _, n := range open { // if the text was cut inside the first violation, use what there is of it
		if len(found) == 0 {
			found = n.appendTo(found)
		}
	}
	return found
}

// appendTo adds the violation of n, if n has a field and a rule or a message.
func (n *reportNode) appendTo(found []string) []string {
	if rule := cmp.Or(n.rule, n.message); n.hasField && rule != "" {
		return append(found, violation(n.field, rule))
	}
	return found
}
