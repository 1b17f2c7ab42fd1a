package triage

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Condition selects messages by a value inside them: a header, or a field of the JSON
// body.
type Condition struct {
	// Path leads to the value, such as customer.id, lines.0.price (the first item of a
	// list) or lines.*.price (any item). It also finds names that contain dots.
	Path  string
	Value Glob
}

// A condition has no operator but =. These patterns recognise the operators and paths of other languages, so that
// ParseCondition can refuse them. Otherwise qty!=1 would silently look for a field named "qty!".
//
// operatorInPath matches paths such as -qty, qty!, $.lines and lines[0]. operatorInValue matches values such as =1, >1
// and "a OR b".
var (
	operatorInPath  = regexp.MustCompile(`^([-!\s]|\$?\.|(?i:not) )|[!<>~^$:\s]$|\[(\d*|\*)\]`)
	operatorInValue = regexp.MustCompile(`^([=!>]|~[^/]|<[^>]*$)| (OR|AND|\|\||&&) `)
)

// ParseCondition reads PATH=GLOB. It refuses other operators, such as != and >=. A path in
// double quotes may contain their characters, and in a value ? matches them.
func ParseCondition(s string) (Condition, error) {
	path, value, ok := strings.Cut(s, "=")
	if !ok || path == "" {
		return Condition{}, fmt.Errorf("triage: %q names no value: write it as name=value, where * in the value is any run of characters", s)
	}
	unquoted, err := strconv.Unquote(path)
	isQuoted := err == nil
	pathHasOperator := !isQuoted && operatorInPath.MatchString(path)
	if pathHasOperator || operatorInValue.MatchString(value) {
		return Condition{}, fmt.Errorf("triage: %q: only name=value is supported, with no other operator, and with names such as lines.0.sku. "+
			"To match such characters, put the name in double quotes, or write ? for one of them in the value", s)
	}
	if isQuoted {
		path = unquoted
	}
	glob, err := ParseGlob(value)
	return Condition{path, glob}, err
}
