package failures

import (
	"regexp"
	"strings"
)

// unsupportedOperator is an operator of other search languages. A search ignores punctuation, so it would read
// -acme as acme. The patterns leave alone what ids, addresses and the names of types contain.
type unsupportedOperator struct {
	description string
	word, value *regexp.Regexp // in a word, and in the value of a field
}

var unsupportedOperators = []unsupportedOperator{
	{"negation", regexp.MustCompile(`^[(']*([-!¬−–—]|NOT($|\())`), regexp.MustCompile(`^[-!¬−–—]`)},
	{
		"a comparison",
		regexp.MustCompile(`^[(']*[\pL\pN_.$\[\]-]*([!<>~]=|<>|[≠≤≥]|:[!<>=]|!~|=+[^=]|<[^>]*$)|^[(']*([\pL\pN_.$\[\]-]*[\pL\pN\]])?>|^=|\d\.\.\d`),
		regexp.MustCompile(`^([>=≠≤≥]|<[^>]*$)`),
	},
	{"AND or OR", regexp.MustCompile(`^(AND|OR|\|)$|\|\||&&`), regexp.MustCompile(`^[(\[]|^[\w.*{-]+[,|]\S`)},
	{"a pattern", regexp.MustCompile(`\*|\d\?+$|^\^|~\d?$`), regexp.MustCompile(`^[~^]|(^|\.)#($|\.)`)},
}

var (
	pastedURL     = regexp.MustCompile(`^[(<']?[A-Za-z][A-Za-z0-9+.:-]*://`)
	goPointer     = regexp.MustCompile(`^\*[a-z]\w*\.[A-Za-z]|\(\*\w+\)`) // as in *net.OpError and main.(*T).run
	mistypedField = regexp.MustCompile(`^[(+']*([A-Za-z]+):\S`)           // as in Queue:orders and (queue:orders
)

// CheckOperators returns an [ErrInvalid] if f has operators outside quotes, as in -acme, qty>1, a OR b or INV-1*.
// Filters have none, and every search makes this check.
func (f Filter) CheckOperators() error {
	seen := map[string]string{}
	for _, m := range filterPartPattern.FindAllStringSubmatch(string(f), -1) {
		field, value := m[1], m[2]
		if !isField(field) {
			field, value = "", m[0]
		}
		if what := operatorIn(field, value); what != "" {
			return errorf(ErrInvalid, "%.60s looks like %s, which filters do not support. To select the messages that contain a text, put it in double quotes, "+
				"as in %.80s. A search for words ignores their punctuation", m[0], what, Filter("").And(field, value))
		}
		value = strings.Trim(value, `"`)
		if first, again := seen[field]; again && indexedFields[field] != nil && !strings.EqualFold(first, value) {
			return errorf(ErrInvalid, "a filter names %s only once, since a message must match every part. Use one filter for each value", field)
		}
		seen[field] = value
	}
	return nil
}

// operatorIn names the operator in a value as it was typed, if there is one. A word has no field.
func operatorIn(field, value string) string {
	if strings.HasPrefix(value, `"`) || pastedURL.MatchString(value) {
		return ""
	}
	value = goPointer.ReplaceAllString(value, "x")
	switch {
	case field == "":
		return operatorInWord(value)
	case indexedFields[field] != nil && strings.ContainsAny(value, "*?"):
		return "a pattern in a field other than queue, place or broker"
	case field == "id": // as in auth0|5f7c and -NxQ3
		value = strings.ReplaceAll(strings.TrimLeft(value, "-"), "|", "")
	case indexedFields[field] == nil && !oneOf(field, "queue", "place", "broker"): // the others check their own values
		return ""
	}
	for _, o := range unsupportedOperators {
		if o.value.MatchString(value) {
			return o.description
		}
	}
	return ""
}

func operatorInWord(word string) string {
	for _, o := range unsupportedOperators {
		if o.word.MatchString(word) {
			return o.description
		}
	}
	if m := mistypedField.FindStringSubmatch(word); m != nil && isField(strings.ToLower(m[1])) {
		return "a field in capitals or after punctuation"
	}
	return ""
}
