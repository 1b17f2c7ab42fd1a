package console

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

const (
	queuesPerPage     = 100
	minOverviewQueues = 8
)

// queueList is the rows that a page shows. Its filter and its order are in the address, so they outlast an update.
type queueList struct {
	Rows           []queueStatus
	Match, Sort    string
	Total, Matched int
	Next           int // the first row of the next page, or 0
	ShowsBrokers   bool
	ShowsFailed    bool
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
	return nil, errors.ErrUnsupported
}

// newQueueList takes the queues with the most urgent first, which is the default order.
func newQueueList(p *params, all []queueStatus) queueList {
	l := queueList{Match: strings.TrimSpace(p.text("match")), Sort: p.text("sort"), Total: len(all)}
	words := strings.Fields(strings.ToLower(l.Match))
	for _, q := range all {
		l.ShowsBrokers = l.ShowsBrokers || q.Broker != all[0].Broker
		l.ShowsFailed = l.ShowsFailed || q.Failed != 0
		if q.hasWords(words) {
			l.Rows = append(l.Rows, q)
		}
	}
	if order := parseParam(p, "sort", "name, wait, backlog or failed", parseQueueOrder); order != nil {
		slices.SortStableFunc(l.Rows, order)
	}
	l.Matched = len(l.Rows)
	from := int(min(p.number("from"), int64(l.Matched)))
	to := min(from+queuesPerPage, l.Matched)
	if to < l.Matched {
		l.Next = to
	}
	l.Rows = l.Rows[from:to]
	return l
}

// shortened leaves out most of the queues that need nobody, unless the person has asked for some.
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

func (q queueStatus) hasWords(words []string) bool {
	if len(words) == 0 {
		return true
	}
	texts := []string{q.Name, q.Broker, q.Cause().Label}
	if q.Status != nil {
		texts = append(texts, q.Status.Team, string(q.Status.State))
	}
	text := strings.ToLower(strings.Join(texts, " "))
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

// countRanked counts the queues that have one of these ranks.
func countRanked(queues []queueStatus, ranks ...int) (n int) {
	for i := range queues {
		if slices.Contains(ranks, queues[i].rank()) {
			n++
		}
	}
	return n
}
