// Package policies works out what RabbitMQ's policies do to a queue, even before the queue exists.
package policies

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/topology"
)

// Apply fills in the policies that a queue will get when it is declared: the matching policy with the
// highest priority, and the same of the operator policies. It fails if that depends on a pattern that
// it cannot evaluate.
func Apply(q *management.Queue, all []management.Policy) error {
	user, userErr := winningPolicy(q, all, false)
	operator, operatorErr := winningPolicy(q, all, true)
	q.Policy, q.Operator, q.Effective = user.Name, operator.Name, management.Arguments{}
	maps.Copy(q.Effective, user.Definition)
	for key, value := range operator.Definition {
		limit, _ := operator.Definition.Number(key)
		if own, has := q.Effective.Number(key); !has || limit < own {
			q.Effective[key] = value
		}
	}
	return cmp.Or(userErr, operatorErr)
}

func winningPolicy(q *management.Queue, all []management.Policy, operator bool) (management.Policy, error) {
	// Among equal priorities RabbitMQ may choose any, so the harmful one counts.
	harm := func(p management.Policy) int { return len(Removals(&management.Queue{Effective: p.Definition})) }
	all = slices.SortedStableFunc(slices.Values(all), func(a, b management.Policy) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), harm(b)-harm(a))
	})
	for _, p := range all {
		if p.Operator != operator || p.VHost != q.VHost || !slices.Contains([]string{"", "all", "queues", q.Type + "_queues"}, p.ApplyTo) {
			continue
		}
		matched, err := match(p.Pattern, q.Name)
		if err != nil {
			return management.Policy{}, fmt.Errorf("the pattern of policy %q cannot be evaluated before the queues exist", p.Name)
		}
		if matched {
			return p, nil
		}
	}
	return management.Policy{}, nil
}

// match adds leading negative lookaheads to Go's syntax, since that is how a policy says "all but these".
func match(pattern, name string) (bool, error) {
	if rest, ahead := strings.CutPrefix(pattern, "^(?!"); ahead {
		for i, r := range rest {
			if r != ')' {
				continue
			}
			if except, err := regexp.Compile("^(?:" + rest[:i] + ")"); err == nil {
				if except.MatchString(name) {
					return match(`[^\s\S]`+strings.ReplaceAll(rest[i+1:], "(?!", "(?:"), name) // only a later alternative can match
				}
				return match("^"+rest[i+1:], name)
			}
		}
	}
	return regexp.MatchString(pattern, name)
}

// Removals says when RabbitMQ removes messages that only wait in q, as in "after 25m0s (policy
// "all")". It is empty for never.
func Removals(q *management.Queue) string {
	in := q.InForce()
	var rules []string
	add := func(argument string, describe func(int64) string) {
		if n, has := in.Number(argument); has && n >= 0 {
			rules = append(rules, fmt.Sprintf("%s (%s)", describe(n), setBy(q, argument, n)))
		}
	}
	add(topology.ArgMessageTTL, func(ms int64) string { return fmt.Sprint("after ", time.Duration(ms)*time.Millisecond) })
	add(topology.ArgExpires, func(ms int64) string {
		return fmt.Sprint("when the queue is unused for ", time.Duration(ms)*time.Millisecond)
	})
	if !in.RefusesWhenFull() {
		add(topology.ArgMaxLength, func(n int64) string { return fmt.Sprintf("above a length of %d", n) })
		add(topology.ArgMaxLengthBytes, func(n int64) string { return fmt.Sprintf("above %d bytes", n) })
	}
	return strings.Join(rules, ", and ")
}

func setBy(q *management.Queue, argument string, value int64) string {
	switch own, has := q.Arguments.Number(argument); {
	case has && own == value:
		return "argument " + argument
	case q.Operator == "":
		return fmt.Sprintf("policy %q", q.Policy)
	case q.Policy == "":
		return fmt.Sprintf("operator policy %q", q.Operator)
	}
	return fmt.Sprintf("policy %q or operator policy %q", q.Policy, q.Operator)
}
