// Package returning searches the held and retrying messages, which are on the broker and not in the failure store.
package returning

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// Wanted reports whether a filter looks for a certain message, wherever it is.
func Wanted(f failures.Filter) bool {
	root, err := filter.Parse(string(f), time.Now())
	otherStates := f.Has("state") && !slices.Contains(f.Values("state"), "all") && !slices.Contains(f.Values("state"), retrying)
	if err != nil || f.Has("number") || otherStates {
		return false
	}
	return root.Contains(func(c *filter.Node) bool { return c.Kind == filter.Words || c.Kind == filter.Comparison || c.Is("id") })
}

// query is a store's filter and rules, for messages on a broker.
type query struct {
	root        *filter.Node
	ofMessages  triage.Filter // the parts that a queue alone does not answer
	readsValues bool          // it could spell out a body
	hide        redact.Rules
	secrets     sensitive.Rule
}

func newQuery(f failures.Filter, policy *failures.Policy) (q query, err error) {
	now := time.Now()
	if q.root, err = filter.Parse(string(f), now); err != nil {
		return q, err
	}
	var parts []string
	for _, part := range q.root.Children {
		if !part.Only("broker", "team", "queue") && !part.Only("state", "upto", "after") {
			parts = append(parts, part.Text)
		}
	}
	if q.ofMessages, err = triage.ParseFilter(strings.Join(parts, " "), now); err != nil {
		return q, err
	}
	q.readsValues = q.root.Contains(func(c *filter.Node) bool { return c.Kind == filter.Comparison || c.Kind == filter.Words && c.Wild() })
	q.hide = redact.New(policy.Hide.Headers, policy.Hide.Fields)
	q.secrets, err = sensitive.Parse(policy.SensitiveKeys)
	return q, err
}

func (q *query) covers(s *Source) bool {
	values := map[string]string{"broker": s.Broker, "team": s.Team}
	return q.root.Eval(func(c *filter.Node) filter.Result {
		switch {
		case c.Is("queue"):
			isGroup := len(s.Names.Groups(s.Broker, c.Value, []string{s.Queue})) > 0
			return filter.If(c.MatchesSource(s.Names, s.Broker, s.Queue) || isGroup)
		case c.Is("broker", "team"):
			return filter.If(c.Matches(values[c.Name]))
		}
		return filter.Unknown
	}) != filter.No
}
