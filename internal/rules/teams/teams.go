// Package teams says which team owns a source queue. The failure store and the console both ask it, so that rights,
// notes, notifications and limits agree.
package teams

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// Index is an ordered list of teams, each with a filter for the queues that it owns. Once it is filled, it is safe for
// concurrent use.
type Index struct {
	names   []string
	filters []*filter.Node // in the same order
}

var namePattern = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,62}$`)

// Add appends a team. owns is the filter for its queues, such as "broker:shop queue:billing.*".
func (x *Index) Add(name, owns string) error {
	if !namePattern.MatchString(name) {
		return errors.New("a team's name has up to 63 lower-case letters, digits, - and _, with a letter first")
	}
	if x.Has(name) {
		return fmt.Errorf("there are two teams named %s", name)
	}
	root, err := filter.Parse(owns, time.Time{}) // the time is for ages, which are refused below
	if err != nil {
		return fmt.Errorf("the filter of team %s: %w", name, err)
	}
	if len(root.Children) == 0 || !root.Only("broker", "queue") {
		return fmt.Errorf("team %s must own a filter with only broker: and queue:, such as broker:shop queue:billing.*", name)
	}
	x.names = append(x.names, name)
	x.filters = append(x.filters, root)
	return nil
}

// Has reports whether there is a team with this name.
func (x *Index) Has(name string) bool { return slices.Contains(x.names, name) }

// MayOwnOn reports whether the filter of a team can match some queue of a broker.
func (x *Index) MayOwnOn(name, broker string) bool {
	i := slices.Index(x.names, name)
	if i < 0 {
		return false
	}
	result := x.filters[i].Eval(func(c *filter.Node) filter.Result {
		if c.Is("broker") {
			return filter.If(c.Matches(broker))
		}
		return filter.Unknown // some queue may match a condition on queue:
	})
	return result != filter.No
}

// ExactNames returns the names of queues in the teams' filters, without the patterns. x may be nil.
func (x *Index) ExactNames() (names []string) {
	if x == nil {
		return nil
	}
	for _, root := range x.filters {
		for c := range root.Conditions() {
			if c.Is("queue") && !c.Wild() {
				names = append(names, c.Value)
			}
		}
	}
	return names
}

// Of returns the first team whose filter matches a queue, or "". spellings has the other spellings of queues' names.
//
// A queue whose broker is not known belongs to no team. Nor does one whose name is not known, unless one team has all
// queues of that broker. Otherwise a team could read another team's messages. For the same reason, a queue that a
// pattern only may match belongs to no team, unless a later team has its exact name.
func (x *Index) Of(spellings resolve.Table, broker, queue string) string {
	candidates := x.Candidates(spellings, broker, queue)
	last := candidates[len(candidates)-1]
	if len(candidates) == 1 || x.namesExactly(last, spellings, broker, queue) {
		return last
	}
	return ""
}

// Candidates returns the teams that may own a queue once its names are known. The last is the first team whose filter
// certainly matches, or "".
func (x *Index) Candidates(spellings resolve.Table, broker, queue string) (names []string) {
	if broker == "" {
		return []string{""}
	}
	test := func(c *filter.Node) filter.Result {
		if c.Is("broker") {
			return filter.If(c.Matches(broker))
		}
		if queue == "" {
			return filter.Unknown
		}
		return c.TestQueue(spellings, broker, queue)
	}
	for i, root := range x.filters {
		result := root.Eval(test)
		if result == filter.Yes {
			return append(names, x.names[i])
		}
		if result != filter.No {
			if queue == "" { // this team may own the queue, and its name will never be known
				break
			}
			names = append(names, x.names[i])
		}
	}
	return append(names, "")
}

func (x *Index) namesExactly(team string, spellings resolve.Table, broker, queue string) bool {
	i := slices.Index(x.names, team)
	if i < 0 {
		return false
	}
	for c := range x.filters[i].Conditions() {
		if c.Is("queue") && !c.Wild() && !c.Negated && c.MatchesQueue(spellings, broker, queue) {
			return true
		}
	}
	return false
}
