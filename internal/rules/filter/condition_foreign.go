package filter

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// People try the operators of other query languages, such as a||b or qty=~1. A search for words ignores punctuation, so
// it would silently misread those, and a discard could take the wrong messages. This file refuses them. Double quotes
// make any such text a plain value.

// refuseForeignSyntax returns an error if a value without quotes seems to have an operator of another language.
func (n *Node) refuseForeignSyntax() error {
	switch {
	case n.quoted:
		return nil
	case n.Is("queue") && isListOfTopics(n.Value):
		return fmt.Errorf("%.60s is a list or a pattern: for Kafka's topics, put it in double quotes, as in %s. For several queues, write queue:a OR queue:b",
			n.Text, `queue:"orders,payments/audit"`)
	case n.hasForeignOperator():
		return fmt.Errorf("%.60s has an operator that filters do not know: they have -a, a OR b, a*, field:a, and name=1 with = != < <= > >=. %s", n.Text, quoteHint)
	}
	return nil
}

// isListOfTopics recognises a Kafka queue whose group reads a list or a pattern of topics, such as a,b/group or
// ^a/group. Without quotes, such a name looks as if it had an operator.
func isListOfTopics(value string) bool {
	topics, _, hasGroup := strings.Cut(value, "/")
	return hasGroup && queuename.IsSeveralTopics(topics) && foreignInValue.MatchString(value)
}

func (n *Node) hasForeignOperator() bool {
	value := n.Value
	takesFixedForm := n.Is("group", "reason", "state", "number", "upto", "after", "since", "before") // no free text
	switch {
	case pastedURL.MatchString(value), takesFixedForm:
		return false
	case n.Kind == Words:
		return foreignInWord.MatchString(value) || isMistypedField(value)
	case n.Is("id"): // an id may have a | or a leading -, as auth0|5f7c and -NxQ3 do
		return foreignInValue.MatchString(strings.ReplaceAll(strings.TrimLeft(value, "-"), "|", ""))
	case n.Kind == Comparison && content.ParseNumber(value) != nil: // a minus is the number's sign
		return false
	}
	return foreignInValue.MatchString(value)
}

// isMistypedField reports whether a word would be a condition on a known field if it were spelt right. "Error:" does
// not count.
func isMistypedField(word string) bool {
	match := mistypedField.FindStringSubmatch(word)
	return match != nil && match[1] != "Error" && slices.Contains(fieldNames, strings.ToLower(match[1]))
}

var (
	// foreignInWord matches an operator of another language in a word.
	foreignInWord = anyOf(
		`^'*[-!¬−–—]`, // a negation: --acme, –acme
		`^'*[\pL\pN_.$\[\]-]*([!<>~]=|<>|[≠≤≥]|:[!<>=]|!~|=+[^=]|<[^>]*$)`, // a comparison: size≥1, a.qty:>1
		`^'*([\pL\pN_.$\[\]-]*[\pL\pN\]])?>`,                               // a comparison with >
		`^[=^]`,
		`\d\.\.\d`,     // a range: 1..9
		`^\|$|\|\||&&`, // |, || and &&
		`~\d?$`,        // a fuzzy search: acme~
	)

	// foreignInValue matches one in the value of a field or a comparison.
	foreignInValue = anyOf(
		// a leading operator or quote: queue:!a, release:>1.4, tenant='a'
		`^([-!¬−–—>=≠≤≥(\[~^']|<[^>]*$)`,
		// a list: queue:a,b
		`^[\w.*{-]+[,|]\S`,
		// AMQP's wildcard: key:order.#
		`(^|\.)#($|\.)`,
		// an AND
		`&&`,
		// a range
		`^\d+\.\.\d`,
	)

	// mistypedField matches a word that looks like a field, such as Queue:a.
	mistypedField = regexp.MustCompile(`^[+']*([A-Za-z]+):\S`)
)

func anyOf(expressions ...string) *regexp.Regexp {
	return regexp.MustCompile(strings.Join(expressions, "|"))
}
