package management

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// ApplyPolicies works out which policy and which operator policy RabbitMQ applies to q, and sets q.Policy, q.Operator
// and q.Effective. Of each kind, the first match of the highest priority wins. If both set a number, the lower one
// applies. It fails if the result depends on a pattern that Go cannot evaluate.
func (q *Queue) ApplyPolicies(all []Policy) error {
	user, userErr := winningPolicy(q, all, false)
	operator, operatorErr := winningPolicy(q, all, true)
	q.Policy = user.Name
	q.Operator = operator.Name
	q.Effective = Arguments{}
	maps.Copy(q.Effective, user.Definition)
	for key, value := range operator.Definition {
		limit, _ := operator.Definition.Number(key)
		if own, has := q.Effective.Number(key); !has || limit < own {
			q.Effective[key] = value
		}
	}
	return cmp.Or(userErr, operatorErr)
}

func winningPolicy(q *Queue, all []Policy, operator bool) (Policy, error) {
	all = slices.SortedStableFunc(slices.Values(all), func(a, b Policy) int {
		return cmp.Compare(b.Priority, a.Priority)
	})
	for _, p := range all {
		if p.Operator != operator || p.VHost != q.VHost || !slices.Contains([]string{"", "all", "queues", q.Type + "_queues", q.Type + "s"}, p.ApplyTo) {
			continue
		}
		matched, err := matchPattern(p.Pattern, q.Name)
		if err != nil {
			return Policy{}, fmt.Errorf("the pattern of policy %q cannot be evaluated outside RabbitMQ", p.Name)
		}
		if matched {
			return p, nil
		}
	}
	return Policy{}, nil
}

// matchPattern adds leading negative lookaheads to Go's syntax, since that is how a policy says "all but these".
func matchPattern(pattern, name string) (bool, error) {
	if rest, ahead := strings.CutPrefix(pattern, "^(?!"); ahead {
		for i, r := range rest {
			if r != ')' {
				continue
			}
			if except, err := regexp.Compile("^(?:" + rest[:i] + ")"); err == nil {
				if except.MatchString(name) {
					return matchPattern(`[^\s\S]`+strings.ReplaceAll(rest[i+1:], "(?!", "(?:"), name) // only a later alternative can match
				}
				return matchPattern("^"+rest[i+1:], name)
			}
		}
	}
	return regexp.MatchString(pattern, name)
}
