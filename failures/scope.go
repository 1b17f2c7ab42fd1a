package failures

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

// Within returns a view of the store that is scoped to some source queues, for a person who may not see the others. *
// and ? are wildcards. It has only their messages and groups, and the plans and events that concern no other queue.
// Anything else is not found. It cannot change a group that also occurs elsewhere. Do not give it to a [Server].
func (s *Store) Within(queues ...string) *Store {
	db := s.db
	if !slices.Contains(queues, "*") {
		db.scope = &queueScope{outer: db.scope}
		for _, queue := range queues {
			db.scope.queues = append(db.scope.queues, compileWildcard(queue))
		}
	}
	return storeOn(db)
}

// Has reports whether a source queue belongs to this part of the store.
func (s *Store) Has(queue string) bool { return s.db.scope.has(queue) }

// Whole reports whether this is the whole store, and not a part of it.
func (s *Store) Whole() bool { return s.db.scope == nil }

func compileWildcard(pattern string) *regexp.Regexp {
	pattern = strings.NewReplacer(`\*`, `.*`, `\?`, `.`).Replace(regexp.QuoteMeta(sanitize(pattern, maxLine)))
	return regexp.MustCompile(`(?s)\A` + pattern + `\z`)
}

func anyMatches(patterns []*regexp.Regexp, name string) bool {
	return slices.ContainsFunc(patterns, func(p *regexp.Regexp) bool { return p.MatchString(name) })
}

// queueScope limits a store to some source queues. nil means all queues.
type queueScope struct {
	queues []*regexp.Regexp
	outer  *queueScope
}

func (s *queueScope) has(queue string) bool {
	return s == nil || anyMatches(s.queues, queue) && s.outer.has(queue)
}

func (s *queueScope) hasPlan(p *planRecord) bool {
	if s == nil {
		return true
	}
	for queue := range p.Sources {
		if !s.has(queue) {
			return false
		}
	}
	return len(p.Sources) > 0 && (p.Queue == "" || s.has(p.Queue))
}

// groupOverlap reports whether a group occurs in some queues of the scope, and in no others.
func (s *queueScope) groupOverlap(t *tx, g *groupRecord) (some, all bool) {
	if s == nil {
		return true, true
	}
	queues := queryColumn[string](t, `SELECT DISTINCT queue FROM {bins} b JOIN {groups} g ON g.id = b.group_id WHERE g.root = $1`, g.Root)
	return slices.ContainsFunc(queues, s.has), !slices.ContainsFunc(queues, func(queue string) bool { return !s.has(queue) })
}

// checkWritable returns an error if a change to a group would affect other queues.
func (s *queueScope) checkWritable(t *tx, g *groupRecord) error {
	if _, all := s.groupOverlap(t, g); !all {
		return errorf(ErrOutside, "group %s also occurs in queues that are not yours, so you cannot change it", g.ID)
	}
	return nil
}

func (s *queueScope) hasEvent(t *tx, e Event) bool {
	switch {
	case s == nil:
		return true
	case e.Queue != "":
		return s.has(e.Queue)
	case e.Plan != 0:
		_, err := findPlanInScope(t, e.Plan)
		return err == nil
	}
	_, err := findGroup(t, e.Group)
	return err == nil
}

// filterStatus removes from a status what is about other queues. The counters cover all of them.
func (s *queueScope) filterStatus(status *Status) {
	if s == nil {
		return
	}
	status.Books, status.UnreadSince, status.Expiring = Books{}, time.Time{}, 0
	status.Backlogs = slices.DeleteFunc(status.Backlogs, func(b Backlog) bool { return !s.has(b.Queue) })
	status.Places = slices.DeleteFunc(status.Places, func(p Place) bool { return !s.has(p.Queue) && status.WaitingIn(p) == 0 })
}

// findPlanInScope is findPlan, but does not find a plan outside the scope.
func findPlanInScope(t *tx, id int64) (*planRecord, error) {
	p, err := findPlan(t, id)
	if err == nil && !t.scope.hasPlan(p) {
		return nil, planNotFound(id)
	}
	return p, err
}
