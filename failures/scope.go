package failures

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

// A [queueScope] limits a view of the store to some source queues, so that a user or a team finds nothing of the
// others.

// Within returns a view of the store for a person who may see only some source queues, which are the queues in which
// messages have failed. Their names apply on all brokers, and in them * and ? are wildcards. They match a queue by the
// name that its service uses, as in a [Filter]. Only [Store.Has] and [Store.HasSource], which read no database, go by the
// stored name alone. Do not give the view to a [Server].
//
// The view has only the messages and groups of these queues, and the plans and events that concern no other queue.
// Anything else is not found. If a group also occurs in other queues, the view cannot change it, except for the notes
// of a [Team] whose queues it has.
func (s *Store) Within(queues ...string) *Store {
	if slices.Contains(queues, "*") {
		return storeOn(s.db)
	}
	var patterns []resolve.Pattern
	for _, queue := range queues {
		patterns = append(patterns, resolve.NewPattern(sanitize(queue, maxLine)))
	}
	db := s.db
	db.scope = &queueScope{patterns: patterns, outer: db.scope}
	return storeOn(db)
}

// WithinSources is [Store.Within] for the queues that a function accepts. The function may be called concurrently.
// Given an empty Broker, it must report whether it accepts the queue on every broker.
func (s *Store) WithinSources(has func(Source) bool) *Store {
	db := s.db
	db.scope = &queueScope{includes: has, outer: db.scope}
	return storeOn(db)
}

// Has reports whether a source queue belongs to this part of the store on every broker.
func (s *Store) Has(queue string) bool { return s.db.scope.hasEverywhere(queue) }

// HasSource reports whether a source queue of one broker belongs to this part of the store.
func (s *Store) HasSource(in Source) bool { return s.db.scope.has(in) }

// Whole reports whether this is the whole store, and not a part of it.
func (s *Store) Whole() bool { return s.db.scope == nil }

// queueScope limits a store to some source queues. nil means all queues.
type queueScope struct {
	includes func(Source) bool // if it is nil, patterns decide

	patterns []resolve.Pattern
	names    resolve.Table // see [queueScope.withNames]

	outer *queueScope // the scope of the view that this one narrows
}

func (s *queueScope) has(in Source) bool {
	switch {
	case s == nil:
		return true
	case s.includes != nil:
		return s.includes(in) && s.outer.has(in)
	}
	return s.names.MatchesAny(in.Broker, s.patterns, in.Queue) && s.outer.has(in)
}

// withNames returns a copy of the scope whose patterns know the spellings of queues that t sees.
func (s *queueScope) withNames(t *tx) *queueScope {
	if s == nil {
		return nil
	}
	copied := *s
	copied.outer = s.outer.withNames(t)
	if len(s.patterns) > 0 {
		copied.names = t.queueNames()
	}
	return &copied
}

func (s *queueScope) hasEverywhere(queue string) bool { return s.has(Source{Queue: queue}) }

func (s *queueScope) hasAll(sources []Source) bool {
	return !slices.ContainsFunc(sources, func(in Source) bool { return !s.has(in) })
}

// hasPlan reports whether all queues of a plan are in the scope. A plan without any queue is outside every scope but
// nil.
func (s *queueScope) hasPlan(t *tx, p *planRecord) bool {
	if s == nil {
		return true
	}
	return len(p.Sources) > 0 && s.hasAll(p.sources(t))
}

// hasGroup reports whether a group occurs in some queues of the scope.
func (s *queueScope) hasGroup(t *tx, g *groupRecord) bool {
	return s == nil || slices.ContainsFunc(sourcesOf(binsOfGroups(t, g.Root)), s.has)
}

// checkWritable returns an error if a change to a group would affect other queues.
func (s *queueScope) checkWritable(t *tx, g *groupRecord) error {
	if s != nil && !s.hasAll(sourcesOf(binsOfGroups(t, g.Root))) {
		return errSharedGroup(g)
	}
	return nil
}

func errSharedGroup(g *groupRecord) error {
	return errorf(ErrOutside, "group %s also occurs in queues that are not yours, so you cannot change it", g.ID)
}

// hasEvent reports whether the scope may see an event of the audit log. That depends on the queues that were recorded
// with the event, or else on the queue, plan or group that it names.
func (s *queueScope) hasEvent(t *tx, e eventWithSources) bool {
	switch {
	case s == nil:
		return true
	case len(e.sources) > 0:
		return slices.ContainsFunc(e.sources, s.has)
	case e.Queue != "": // the event names no broker, so the scope needs the queue on each broker that has it
		return s.hasEverywhere(e.Queue) || s.hasAll(t.sourcesNamed(e.Queue, func(placedSource) bool { return true }))
	case e.Plan != 0:
		_, err := findPlanInScope(t, e.Plan)
		return err == nil
	}
	g, err := findGroup(t, e.Group)
	if err != nil { // also for a group outside the scope
		return false
	}
	if !t.hasTeams() {
		return true
	}
	// With teams, a change of a group is recorded with its queues. This event has none, so it is shown only to those
	// who see a queue in which the group occurred before there were teams.
	return slices.ContainsFunc(binsOfGroups(t, g.Root), func(b *namedBin) bool { return s.has(b.source()) && t.predatesTeams(b) })
}

// filterStatus removes from a status what is about other queues. It clears the counters in Books, because they cover
// the whole store.
func (s *queueScope) filterStatus(t *tx, status *Status) {
	if s == nil {
		return
	}
	status.Books = Books{}
	status.UnreadSince = time.Time{}
	status.Backlogs = slices.DeleteFunc(status.Backlogs, func(b Backlog) bool { return !s.has(Source{b.Broker, b.Queue}) })
	status.Places = slices.DeleteFunc(status.Places, func(p Place) bool { return status.WaitingIn(p) == 0 && !s.hasPlace(t, p) })
	if status.Expiring > 0 {
		status.Expiring = s.shareOfExpiring(t)
	}
	status.Policy = s.filterPolicy(t, status.Policy)
}

// hasPlace reports whether a parked or dead-letter queue belongs to the scope. It does if failures of the scope have
// come through it. If no failures have come through it at all, its own name decides.
func (s *queueScope) hasPlace(t *tx, p Place) bool {
	if s.hasEverywhere(p.Queue) {
		return true
	}
	hasFailures := false
	for _, known := range t.knownSources() {
		if known.place == p.id && s.has(known.Source) {
			return true
		}
		hasFailures = hasFailures || known.place == p.id
	}
	return !hasFailures && s.has(Source{p.Broker, p.Queue})
}

// filterPolicy returns the policy as the scope may see it: without the teams, and with the shortest retention that
// applies to any of the scope's queues.
func (s *queueScope) filterPolicy(t *tx, whole Policy) Policy {
	var inScope []Source
	if t.hasTeams() {
		for _, known := range t.knownSources() {
			if s.has(known.Source) {
				inScope = append(inScope, known.Source)
			}
		}
	}
	p := whole.shortestFor(t, inScope)
	p.Teams = nil
	return p
}

// findPlanInScope is findPlan, but does not find a plan outside the scope.
func findPlanInScope(t *tx, id int64) (*planRecord, error) {
	p, err := findPlan(t, id)
	if err == nil && !t.scope.hasPlan(t, p) {
		return nil, planNotFound(id)
	}
	return p, err
}

// This section finds the source queues of the whole store, of a plan and of a group. Scopes and teams need them to
// decide who may see what.

// placedSource is a source queue, with a parked or dead-letter queue through which its failures have reached the store.
type placedSource struct {
	Source
	place int64 // the id of that [Place]
}

// knownSources returns the source queues whose failures have reached the store, whatever the scope. It takes them from
// the bins: each [bin] names one. Callers must not change the list.
func (t *tx) knownSources() []placedSource {
	usesCache := t.sources != nil && !t.mirrored()
	if t.loadedSources == nil && usesCache {
		t.loadedSources = t.sources.get(t.Counters["bins"]) // that counter has the id of the newest bin
	}
	if t.loadedSources != nil {
		return t.loadedSources
	}
	// The query ends with an extra row of place 0. Without that row it has failed midway, and the partial list must not
	// get into the shared cache.
	var s placedSource
	complete := false
	all := []placedSource{}
	t.Each(`SELECT b.place, p.broker, b.queue FROM {bins} b JOIN {places} p ON p.id = b.place UNION SELECT 0, '', '' ORDER BY 1 DESC`, nil,
		sqlArgs{&s.place, &s.Broker, &s.Queue}, func() {
			complete = s.place == 0
			if !complete {
				all = append(all, s)
			}
		})
	t.loadedSources = all
	if usesCache && complete {
		t.sources.set(t.Counters["bins"], t.loadedSources)
	}
	return t.loadedSources
}

// sourceCache keeps the result of [tx.knownSources] across transactions. A new source needs a new [bin], so the list is
// valid until the store gets another bin. It may still have a source whose bins retention has removed.
type sourceCache struct {
	mu      sync.Mutex
	lastBin int64 // the id of the newest bin when sources were read
	sources []placedSource
}

func (c *sourceCache) get(lastBin int64) []placedSource {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastBin != lastBin {
		return nil
	}
	return c.sources
}

func (c *sourceCache) set(lastBin int64, sources []placedSource) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastBin = lastBin
	c.sources = sources
}

// sourcesNamed finds the brokers for a record that names a queue without one, as older releases did. It returns the
// known sources of that name, if the function among accepts them. If there is none, it returns one with an empty
// Broker, which means any.
func (t *tx) sourcesNamed(queue string, among func(placedSource) bool) (found []Source) {
	for _, s := range t.knownSources() {
		if s.Queue == queue && among(s) {
			found = append(found, s.Source)
		}
	}
	if len(found) == 0 {
		return []Source{{Queue: queue}}
	}
	return found
}

// sources returns the queues that a plan concerns: those in which its messages have failed, and the queue to which it
// redirects them.
func (p *planRecord) sources(t *tx) []Source {
	all := slices.Clone(p.Origins)
	// An older release has stored the queues without their brokers. Then each broker counts that the plan may have
	// touched.
	if len(all) == 0 {
		isTouchedBroker := map[string]bool{}
		for _, s := range t.knownSources() {
			isTouchedBroker[s.Broker] = isTouchedBroker[s.Broker] || p.Places[s.place]
		}
		// Sources also has the queues of the messages that the plan has left out, but Places does not show their
		// brokers.
		leftSomeOut := len(p.Refused)+len(p.Taken) > 0 || p.Beyond > 0
		mayHaveTouched := func(s placedSource) bool { return leftSomeOut || isTouchedBroker[s.Broker] }
		for queue := range p.Sources {
			all = append(all, t.sourcesNamed(queue, mayHaveTouched)...)
		}
	}
	if p.Queue != "" {
		for _, in := range slices.Clone(all) {
			all = append(all, Source{in.Broker, p.Queue})
		}
	}
	return all
}

// sourcesOf returns the source queues of the bins, sorted and without duplicates.
func sourcesOf(bins []*namedBin) (all []Source) {
	for _, b := range bins {
		all = append(all, b.source())
	}
	slices.SortFunc(all, func(a, b Source) int { return cmp.Or(cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Queue, b.Queue)) })
	return slices.Compact(all)
}
