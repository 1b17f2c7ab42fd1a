// Package returning searches the messages that will return to their queue by themselves: those that wait for a retry in
// a delay queue, or for some minutes in a hold queue. They are on the broker, so a search of the failure store alone
// would make them look as if they had never existed. Start with [Search].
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

// Wanted reports whether the broker is worth searching for a filter. That is so if the filter looks for particular
// messages, by words, a comparison or an id, and is not limited to stored ones.
func Wanted(f failures.Filter) bool {
	root, err := filter.Parse(string(f), time.Now())
	onlyStoredStates := f.Has("state") && !slices.Contains(f.Values("state"), "all") && !slices.Contains(f.Values("state"), retrying)
	if err != nil || f.Has("number") || onlyStoredStates {
		return false
	}
	return root.Contains(func(c *filter.Node) bool { return c.Kind == filter.Words || c.Kind == filter.Comparison || c.Is("id") })
}

// query is a filter of the failure store, with the store's rules for hiding, prepared for messages on a broker.
type query struct {
	root              *filter.Node
	messageFilter     triage.Filter // the conditions that must be checked for each message
	couldSpellOutBody bool          // it has comparisons or wildcards, by which repeated searches could spell out a body
	hide              redact.Rules
	secrets           sensitive.Rule
}

func newQuery(f failures.Filter, policy *failures.Policy) (q query, err error) {
	now := time.Now()
	if q.root, err = filter.Parse(string(f), now); err != nil {
		return q, err
	}
	// Leave out the conditions on a whole queue (see [query.mayMatchSource]), and those that only mean something in the
	// store.
	var parts []string
	for _, part := range q.root.Children {
		if !part.Only("broker", "team", "queue") && !part.Only("state", "upto", "after") {
			parts = append(parts, part.Text)
		}
	}
	if q.messageFilter, err = triage.ParseFilter(strings.Join(parts, " "), now); err != nil {
		return q, err
	}
	q.couldSpellOutBody = q.root.Contains(func(c *filter.Node) bool {
		hasWildcard := c.Kind == filter.Words && c.Wild()
		return c.Kind == filter.Comparison || hasWildcard
	})
	q.hide = redact.New(policy.Hide.Headers, policy.Hide.Fields)
	q.secrets, err = sensitive.Parse(policy.SensitiveKeys)
	return q, err
}

// mayMatchSource reports whether the filter may match messages of s, judging by its queue, broker and team alone.
func (q *query) mayMatchSource(s *Source) bool {
	values := map[string]string{"broker": s.Broker, "team": s.Team}
	return q.root.Eval(func(c *filter.Node) filter.Result {
		switch {
		case c.Is("queue"):
			isGroupOfTopic := len(s.Names.Groups(s.Broker, c.Value, []string{s.Queue})) > 0
			return filter.If(c.MatchesSource(s.Names, s.Broker, s.Queue) || isGroupOfTopic)
		case c.Is("broker", "team"):
			return filter.If(c.Matches(values[c.Name]))
		}
		return filter.Unknown
	}) != filter.No
}
