package filter

import (
	"fmt"
	"strings"
)

// Describe says in words what a filter selects, as a clause that can follow "messages where".
func (n *Node) Describe() string {
	const negated, nested = false, false
	return n.describe(negated, nested)
}

// describe moves each negation down to the conditions. If nested is true, it puts several clauses in parentheses.
func (n *Node) describe(negated, nested bool) string {
	switch n.Kind {
	case Not:
		return n.Children[0].describe(!negated, nested)
	case All:
		return n.describeList(n.mergedChildren, negated, nested)
	case Any:
		return n.describeList(n.Children, negated, nested)
	default:
		return n.describeCondition(negated)
	}
}

func (n *Node) describeList(children []*Node, negated, nested bool) string {
	const maxListedNumbers = 10
	if len(children) == 1 {
		return children[0].describe(negated, nested)
	}
	conjunction := " or "
	if (n.Kind == All) != negated { // a negation swaps "and" and "or"
		conjunction = " and "
	}
	var clauses []string
	for _, c := range children {
		const childIsNested = true
		clauses = append(clauses, c.describe(negated, childIsNested))
	}
	if len(clauses) > maxListedNumbers && !negated && n.Values("number") != nil { // number:1 OR number:2 OR …
		return fmt.Sprintf("the number is one of the %d given", len(clauses))
	}
	if nested {
		return "(" + strings.Join(clauses, conjunction) + ")"
	}
	return strings.Join(clauses, conjunction)
}

var (
	// fieldWords has the words for the fields whose own names do not fit into a sentence.
	fieldWords = map[string]string{
		"place": "parked or dead-letter queue", "key": "routing key", "replay": "replay id",
		"upto": "number", "after": "number", "since": "failure", "before": "failure",
	}

	// relationWords has the words before a value, by operator or by field.
	relationWords = map[string]string{
		">": "above ", ">=": "at least ", "<": "below ", "<=": "at most ", "!=": "present and not ",
		"upto": "at most ", "after": "above ", "since": "at or after ", "before": "before ",
	}

	// sourceWords has the words before a comparison's path.
	sourceWords = map[string]string{"body": "body field ", "header": "header ", "": "body field or header "}
)

func (n *Node) describeCondition(negated bool) string {
	value := n.describeValue()
	is, contains := " is ", " contains "
	if negated {
		is = " is not "
		contains = " does not contain "
	}
	switch {
	case n.Kind == Words:
		return "the text" + contains + value
	case n.Is("error"), n.IsExact("error"):
		return "the error" + contains + value
	case n.Kind == Comparison:
		return "the " + sourceWords[n.source] + n.Name + " is " + n.describeComparison(negated)
	case fieldWords[n.Name] != "":
		return "the " + fieldWords[n.Name] + is + relationWords[n.Name] + value
	}
	return "the " + n.Name + is + value
}

// describeComparison words the operator and the value. A negated comparison also selects the messages that lack the
// field.
func (n *Node) describeComparison(negated bool) string {
	anyValue := n.operator == "=" && n.Wild() && n.Value == "*"
	switch {
	case anyValue && negated:
		return "missing or null"
	case anyValue:
		return "set"
	case negated && n.operator == "!=":
		return "missing or " + n.describeValue()
	case negated:
		return "missing or not " + relationWords[n.operator] + n.describeValue()
	}
	return relationWords[n.operator] + n.describeValue()
}

func (n *Node) describeValue() string {
	switch {
	case n.isOnTime():
		return n.Time.UTC().Format("2006-01-02 15:04:05 UTC")
	case n.Is("state") && n.Value == "all":
		return "any"
	case n.Wild():
		return fmt.Sprintf("something like %q", n.Value)
	case n.exact && n.Kind == Comparison, n.IsExact("key"):
		return fmt.Sprintf("exactly %q", n.Value)
	case n.number != nil, n.Is("number", "upto", "after", "reason"):
		return n.Value
	}
	return fmt.Sprintf("%q", n.Value)
}
