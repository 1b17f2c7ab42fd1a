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

// noteMember notes a member of the object, if name is one of the usual keys. rest is the text after name.
func (n *reportNode) noteMember(name, rest string) {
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
	unclosed := []reportNode{{}} // a stack, whose first node represents the text outside all brackets
	for i := 0; i < len(text) && len(found) < maxViolations && len(unclosed) < maxViolations; i++ {
		innermost := len(unclosed) - 1
		switch text[i] {
		case '{', '[':
			unclosed = append(unclosed, reportNode{isList: text[i] == '['})
		case '}', ']':
			found = unclosed[innermost].appendViolation(found)
			unclosed = unclosed[:max(innermost, 1)] // a stray closing bracket must not remove the first node
		default:
			n := wordLength(text[i:])
			inListedObject := innermost > 0 && unclosed[innermost-1].isList && !unclosed[innermost].isList
			if inListedObject {
				unclosed[innermost].noteMember(text[i:i+n], text[i+n:])
			}
			i += max(n-1, 0) // to the word's last byte
		}
	}
	for _, n := range unclosed { // if the text was cut inside the first violation, use what there is of it
		if len(found) == 0 {
			found = n.appendViolation(found)
		}
	}
	return found
}

// appendViolation adds the violation of n, if n has a field and a rule or a message.
func (n *reportNode) appendViolation(found []string) []string {
	if rule := cmp.Or(n.rule, n.message); n.hasField && rule != "" {
		return append(found, violation(n.field, rule))
	}
	return found
}
