package console

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

const (
	queuesPerPage     = 100
	minOverviewQueues = 8 // the overview shows this many even if they are well
)

// queueList is the rows of a table of queues. Its filter and its order are in the URL, so they survive the page's
// updates.
type queueList struct {
	Rows           []queueStatus
	Match, Sort    string // the parameters: words that a row must have, and a key of queueOrders
	Total, Matched int    // how many queues there are, and how many have those words
	Next           int    // the first row of the next page, or 0
	ShowsBrokers   bool   // the queues are on several brokers
	ShowsFailed    bool   // some queue has failed messages, or may have
}

type queueOrder func(a, b queueStatus) int

var queueOrders = map[string]queueOrder{
	"name": func(a, b queueStatus) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Broker, b.Broker))
	},
	"failed":  func(a, b queueStatus) int { return cmp.Compare(b.Failed, a.Failed) },
	"wait":    largestFirst(func(s *queuestate.Status) int64 { return s.WaitSeconds }),
	"backlog": largestFirst(func(s *queuestate.Status) int64 { return s.Backlog }),
}

// largestFirst orders queues by a number of their state. Those without a state come last.
func largestFirst(number func(*queuestate.Status) int64) queueOrder {
	unknown := &queuestate.Status{WaitSeconds: incident.Unknown, Backlog: incident.Unknown}
	return func(a, b queueStatus) int {
		return cmp.Compare(number(cmp.Or(b.Status, unknown)), number(cmp.Or(a.Status, unknown)))
	}
}

func parseQueueOrder(name string) (queueOrder, error) {
	if order, known := queueOrders[name]; known {
		return order, nil
	}
	return nil, errors.ErrUnsupported // parseParam words the error that the user gets
}

// newQueueList filters, sorts and pages the queues, as the parameters say. all must have the most urgent first, which
// is the default order.
func newQueueList(p *params, all []queueStatus) queueList {
	list := queueList{Match: strings.TrimSpace(p.text("match")), Sort: p.text("sort"), Total: len(all)}
	words := strings.Fields(strings.ToLower(list.Match))
	for _, q := range all {
		list.ShowsBrokers = list.ShowsBrokers || q.Broker != all[0].Broker
		list.ShowsFailed = list.ShowsFailed || q.Failed != 0 // negative if it is unknown
		if q.hasWords(words) {
			list.Rows = append(list.Rows, q)
		}
	}
	if order := parseParam(p, "sort", "name, wait, backlog or failed", parseQueueOrder); order != nil {
		slices.SortStableFunc(list.Rows, order)
	}
	list.Matched = len(list.Rows)
	from := int(min(p.number("from"), int64(list.Matched)))
	to := min(from+queuesPerPage, list.Matched)
	if to < list.Matched {
		list.Next = to
	}
	list.Rows = list.Rows[from:to]
	return list
}

// shortened returns the list for the overview: the first few queues, and all further ones that have an incident. A list
// that the user has filtered or sorted stays whole.
func (l queueList) shortened() queueList {
	if l.Match != "" || l.Sort != "" {
		return l
	}
	all := l.Rows
	l.Rows = nil
	l.Next = 0
	for i, q := range all {
		if i < minOverviewQueues || q.rank() <= rankOtherIncident {
			l.Rows = append(l.Rows, q)
		}
	}
	return l
}

// hasWords reports whether each of the lower-case words is in the queue's name, broker, team or state.
func (q queueStatus) hasWords(words []string) bool {
	if len(words) == 0 {
		return true
	}
	texts := []string{q.Name, q.Broker, q.RowSummary().Label}
	if q.Status != nil {
		texts = append(texts, q.Status.Team, string(q.Status.State))
	}
	text := strings.ToLower(strings.Join(texts, " "))
	for _, word := range words {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// countRanked counts the queues that have one of these ranks of urgency, such as [rankDue].
func countRanked(queues []queueStatus, ranks ...int) (n int) {
	for i := range queues {
		if slices.Contains(ranks, queues[i].rank()) {
			n++
		}
	}
	return n
}
