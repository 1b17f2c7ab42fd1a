package management

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// Policies lists the policies and the operator policies, without the cost of a snapshot.
func (c *Client) Policies(ctx context.Context) ([]Policy, error) {
	var s Snapshot
	for _, endpoint := range listEndpoints {
		if !strings.HasSuffix(endpoint.path, "policies") { // matches policies and operator-policies
			continue
		}
		if err := c.list(ctx, endpoint, &s); errors.Is(err, errDenied) {
			return nil, fmt.Errorf("%w: to list %s, user %q needs %s", broker.ErrPermission, endpoint.path, c.user, endpoint.grant)
		} else if err != nil {
			return nil, err
		}
	}
	return s.Policies, nil
}

// ApplyPolicies works out which policy and which operator policy RabbitMQ applies to q, and sets q.Policy, q.Operator
// and q.Effective. Of each kind, the first match of the highest priority wins. If both set a key, the lower number
// applies, or the operator's value if it is not a number. ApplyPolicies fails if the result depends on a pattern that
// Go cannot evaluate.
func (q *Queue) ApplyPolicies(all []Policy) error {
	isOperator := func(p Policy) bool { return p.Operator }
	isOrdinary := func(p Policy) bool { return !p.Operator }
	ordinary, ordinaryErr := winningPolicy(q, all, isOrdinary)
	operator, operatorErr := winningPolicy(q, all, isOperator)
	q.Policy = ordinary.Name
	q.Operator = operator.Name
	q.Effective = Arguments{}
	maps.Copy(q.Effective, ordinary.Definition)
	for key, value := range operator.Definition {
		operatorValue, _ := operator.Definition.Number(key)
		if ordinaryValue, ordinaryHasNumber := q.Effective.Number(key); !ordinaryHasNumber || operatorValue < ordinaryValue {
			q.Effective[key] = value
		}
	}
	return cmp.Or(ordinaryErr, operatorErr)
}

// winningPolicy returns the candidate of the highest priority that matches q, or a zero Policy if none does.
func winningPolicy(q *Queue, all []Policy, isCandidate func(Policy) bool) (Policy, error) {
	all = slices.SortedStableFunc(slices.Values(all), func(a, b Policy) int {
		return cmp.Compare(b.Priority, a.Priority)
	})
	// These are the values of apply-to that include q. The last two give classic_queues, quorum_queues and streams.
	scopes := []string{"", "all", "queues", q.Type + "_queues", q.Type + "s"}
	for _, p := range all {
		if !isCandidate(p) || p.VHost != q.VHost || !slices.Contains(scopes, p.ApplyTo) {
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

// matchPattern reports whether the pattern of a policy matches name. RabbitMQ's regular expressions support lookaheads,
// and Go's do not. A policy says "all but these" with a leading negative lookahead, as in ^(?!amq\.).*, so this
// function evaluates those itself. A lookahead in another position can cause an error.
func matchPattern(pattern, name string) (bool, error) {
	excluded, rest, found := cutNegativeLookahead(pattern)
	if !found {
		return regexp.MatchString(pattern, name)
	}
	if !excluded.MatchString(name) {
		return matchPattern("^"+rest, name)
	}
	// The pattern's first alternative has failed. Another one begins at the first | that follows a valid expression.
	for i, r := range rest {
		if r == '|' && checkSyntax(rest[:i]) == nil {
			return matchPattern(rest[i+1:], name)
		}
	}
	return false, checkSyntax(rest) // syntax that Go cannot read might hide another alternative
}

// checkSyntax returns an error unless Go can compile the pattern, apart from its negative lookaheads.
func checkSyntax(pattern string) error {
	_, err := regexp.Compile(strings.ReplaceAll(pattern, "(?!", "(?:"))
	return err
}

// cutNegativeLookahead splits a pattern of the form ^(?!excluded)rest.
func cutNegativeLookahead(pattern string) (excluded *regexp.Regexp, rest string, found bool) {
	inside, found := strings.CutPrefix(pattern, "^(?!")
	if !found {
		return nil, "", false
	}
	// The lookahead ends at the first closing parenthesis that follows a valid expression.
	for i, r := range inside {
		if r != ')' {
			continue
		}
		if excluded, err := regexp.Compile("^(?:" + inside[:i] + ")"); err == nil {
			return excluded, inside[i+1:], true
		}
	}
	return nil, "", false
}
