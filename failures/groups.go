package failures

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// Groups lists groups, and keeps what people say about them.
type Groups struct{ db database }

const (
	hoursShown   = 24
	minutesShown = 120
)

// Group is the messages that failed for the same reason, in any queue.
type Group struct {
	ID    string `json:"id"`
	Title string `json:"title"` // the error, with # for what differs between its messages

	// Headline is Title with the values that all of several messages share. Hint says how to get a cause from a service
	// that answers with a stock error page, or from a library that has recorded none.
	Headline string `json:"headline,omitempty"`
	Hint     string `json:"hint,omitempty"`

	// Example is the error of one message, without hidden values. It is set only if Headline is mostly #.
	Example string `json:"example,omitempty"`

	// Count is how many of its messages match the filter. The maps divide that number.
	Count   int64            `json:"count"`
	Queues  map[string]int64 `json:"queues"`
	Reasons map[string]int64 `json:"reasons"`
	States  map[State]int64  `json:"states"`

	// These describe all failures of the group, even those that were removed. Hours and Minutes end
	// with the current one.
	FirstAt      time.Time           `json:"first_failed_at"`
	LastAt       time.Time           `json:"last_failed_at"`
	FirstRelease string              `json:"first_release,omitempty"`
	LastRelease  string              `json:"last_release,omitempty"`
	Hours        [hoursShown]int64   `json:"hours"`
	Minutes      [minutesShown]int64 `json:"-"`

	// Undated is true if some of its messages do not say when they failed. For those, the times above say when the
	// store got them.
	Undated bool `json:"undated,omitempty"`

	// Spans has these times and releases for each queue in which messages match. Each may have a service of its own.
	Spans map[Source]Span `json:"-"`

	// New: it began within 24 hours. Back: it has happened since it was resolved or emptied. Growing:
	// the last two hours had at least ten failures, and twice as many as the two before.
	New     bool `json:"new,omitempty"`
	Back    bool `json:"back,omitempty"`
	Growing bool `json:"growing,omitempty"`
	Muted   bool `json:"muted,omitempty"`

	// Notes has only what holds for all of Teams, which is empty in a store without teams.
	Notes
	Teams []TeamNotes `json:"teams,omitempty"`

	// Joined are the groups that were joined to this one. Blanks say what each # stood for.
	Joined []string `json:"joined,omitempty"`
	Blanks []Blank  `json:"blanks,omitempty"`

	// Split is the #, counted from 1, whose values have a group each. Those groups have its messages.
	Split int `json:"split,omitempty"`

	// SplitBy is the field whose values have a group each. Those groups name it in PartBy.
	SplitBy string `json:"split_by,omitempty"`
	PartBy  string `json:"part_by,omitempty"`

	splitAt   time.Time
	emptiedAt time.Time
	madeAt    time.Time // of its first bin
	titleOf   string    // the group that gave the title

	visibleBins []int64

	// In a store with teams, byTeam has the part of each team as a group of its own. Those have team.
	byTeam map[string]*Group
	team   string
}

func newGroup(id string) *Group {
	return &Group{ID: id, Queues: map[string]int64{}, Reasons: map[string]int64{}, States: map[State]int64{}, Spans: map[Source]Span{}}
}

// Source is a queue that a service consumes.
type Source struct{ Broker, Queue string }

// Span is the time range between the first and the last failure of a group in one queue.
type Span struct {
	FirstAt, LastAt           time.Time
	FirstRelease, LastRelease string
}

func (s Span) extendedBy(b *bin) Span {
	if s.FirstAt.IsZero() || b.firstAt.Before(s.FirstAt) {
		s.FirstAt = b.firstAt
		s.FirstRelease = b.firstRelease
	}
	if b.lastAt.After(s.LastAt) {
		s.LastAt = b.lastAt
		s.LastRelease = b.lastRelease
	}
	return s
}

// Notes holds the annotations that people have added to a group.
type Notes struct {
	Owner      string    `json:"owner,omitempty"`
	Note       string    `json:"note,omitempty"`
	Link       string    `json:"link,omitempty"`
	ResolvedBy string    `json:"resolved_by,omitempty"`
	ResolvedAt time.Time `json:"resolved_at,omitzero"`
	MutedUntil time.Time `json:"muted_until,omitzero"`
}

// Blank counts the values behind one placeholder (#) of a title. If there were more than 20, Many is true, and Values
// has only frequent or recent ones, with counts that may be too low.
type Blank struct {
	Values map[string]int64 `json:"values"`
	Many   bool             `json:"many,omitempty"`
}

const (
	maxValues = 20
	maxBlanks = 8
)

// countValue counts a value by the method of Misra and Gries, which keeps the frequent ones.
func (b *Blank) countValue(value string) {
	if b.Values[value] > 0 || len(b.Values) < maxValues {
		b.Values[value]++
		return
	}
	b.Many = true
	for v := range b.Values {
		b.Values[v]--
		if b.Values[v] == 0 {
			delete(b.Values, v)
		}
	}
}

// groupRecord is the stored record of a group. The names of its fields are stored as JSON.
type groupRecord struct {
	ID, Title string
	Root      string // the group that it was joined to, or itself
	Split     int    // the # whose values have a group each, counted from 1
	Mixed     bool   // its title is not that of its errors, so it has no blanks
	Blanks    []Blank
	Notes     Notes

	Rules    int      `json:",omitempty"` // the version of the rules that made it; 0 is release e3ab7eb
	Former   string   `json:",omitempty"` // the group of former rules that it was joined to when it was made
	Joinable bool     `json:",omitempty"` // it may be joined with similar groups, because no person has changed it
	Earlier  []string `json:",omitempty"` // the patterns that it was joined to before Root

	Masked bool `json:",omitempty"` // Title has lost words of deleted messages, until the failure is back

	Shown maskedTitle `json:",omitzero"`

	Undated bool `json:",omitempty"`

	EmptiedAt map[string]time.Time `json:",omitempty"` // by team: see [emptiedGroup]

	ByField *fieldSplit `json:",omitempty"`
	PartBy  string      `json:",omitempty"`

	// Only the parts of a split have these. SplitAt is zero for one that a later failure has begun.
	WholeTitle string    `json:",omitempty"`
	SplitAt    time.Time `json:",omitzero"`
}

const currentRules = fingerprint.CurrentRules

func (g *groupRecord) unsplitTitle() string { return cmp.Or(g.WholeTitle, g.Title) }

func (g *groupRecord) countValues(values []fingerprint.Value) {
	for i, v := range values[:min(len(values), maxBlanks)] {
		if i == len(g.Blanks) {
			g.Blanks = append(g.Blanks, Blank{Values: map[string]int64{}})
		}
		g.Blanks[i].countValue(sanitize(v.Text, maxName))
	}
}

func (g *groupRecord) save(t *tx) {
	t.Upsert(failuredb.Row{Table: "groups", Key: "id", Replace: "root record"}, g.ID, g.Root, t.EncodeRecord(g))
}

func groupsByID(t *tx, ids []string) map[string]*groupRecord {
	all := map[string]*groupRecord{}
	for _, g := range queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE id = ANY($1)`, ids) {
		all[g.ID] = g
	}
	return all
}

func findGroup(t *tx, start string) (*groupRecord, error) {
	if !groupIDPattern.MatchString(start) {
		return nil, errorf(ErrInvalid, "a group is named by 4 to 12 characters of its id, not by %.60q: see holdfast groups", start)
	}
	found := slices.DeleteFunc(queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE id LIKE $1`, start+"%"), func(g *groupRecord) bool {
		return !t.scope.hasGroup(t, g)
	})
	switch len(found) {
	case 0:
		return nil, errorf(ErrNotFound, "there is no group %s: see holdfast groups", start)
	case 1:
		return found[0], nil
	default:
		return nil, errorf(ErrInvalid, "%s fits the groups %s and %s: give more of the id", start, found[0].ID, found[1].ID)
	}
}

// GroupList is the largest groups among those that match.
type GroupList struct {
	Groups []Group

	// Total is the number of all groups that match, and Messages that of their messages.
	Total    int
	Messages Count

	// Unchecked counts the messages that the filter could not judge.
	Unchecked triage.Unchecked
}

// List returns up to limit groups of the messages that match, largest first and muted ones last.
// It counts as [Messages.Count] does.
func (gs Groups) List(ctx context.Context, f Filter, limit int) (GroupList, error) {
	return gs.list(ctx, f, limit, func(groups []Group, _ time.Time) []Group { return groups })
}

// NewFirst is [Groups.List], but begins with the groups whose messages have all failed within 24 hours.
// Then come the older ones that have happened again in that time.
func (gs Groups) NewFirst(ctx context.Context, f Filter, limit int) (GroupList, error) {
	return gs.list(ctx, f, limit, func(groups []Group, now time.Time) []Group {
		old, fresh := partitionGroups(groups, func(g *Group) bool { return g.anySpan(func(s Span) bool { return now.Sub(s.FirstAt) >= day }) })
		again, resting := partitionGroups(old, func(g *Group) bool { return g.anySpan(func(s Span) bool { return now.Sub(s.LastAt) < day }) })
		return slices.Concat(fresh, again, resting)
	})
}

func (g *Group) anySpan(is func(Span) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(g.Spans)), is)
}

// maxMutedSkipped is how many muted groups a list passes over to find others.
const maxMutedSkipped = 1000

func (gs Groups) list(ctx context.Context, f Filter, limit int, order func([]Group, time.Time) []Group) (l GroupList, err error) {
	ctx, left := unchecked.Collect(ctx)
	err = gs.db.read(ctx, "listing groups", func(t *tx) error {
		if f == "" && limit <= 0 {
			l = countWaitingGroups(t)
			return nil
		}
		if l, err = countGroups(t, f); err != nil {
			return err
		}
		l.Unchecked = triage.Unchecked(left.Count())
		var unmuted, muted []Group
		for rest := order(l.Groups, t.Now); len(rest) > 0 && len(unmuted) < limit && len(muted) < maxMutedSkipped; {
			n := min(len(rest), max(limit-len(unmuted), len(muted)))
			describeGroups(t, rest[:n])
			quiet, others := partitionGroups(rest[:n], func(g *Group) bool { return g.Muted })
			unmuted = append(unmuted, others...)
			muted = append(muted, quiet...)
			rest = rest[n:]
		}
		l.Groups = append(unmuted, muted...)
		l.Groups = l.Groups[:min(max(limit, 0), len(l.Groups))]
		maskTitles(t, l.Groups)
		addExamples(t, l.Groups)
		return nil
	})
	return l, err
}

// partitionGroups keeps the order.
func partitionGroups(groups []Group, is func(*Group) bool) (yes, no []Group) {
	for i := range groups {
		if is(&groups[i]) {
			yes = append(yes, groups[i])
		} else {
			no = append(no, groups[i])
		}
	}
	return yes, no
}

// Get returns a group, or the one that it was joined to. It counts the messages in all states.
func (gs Groups) Get(ctx context.Context, id string) (found Group, err error) {
	err = gs.db.read(ctx, "reading a group", func(t *tx) error {
		g, err := findGroup(t, id)
		if err != nil {
			return err
		}
		l, err := countGroups(t, Filter("state:all").And("group", g.Root))
		one := append(l.Groups, Group{ID: g.Root})[:1]
		describeGroups(t, one)
		maskTitles(t, one)
		addExamples(t, one)
		one[0].addSettingHint(t)
		found = one[0]
		return err
	})
	return found, err
}

// countWaitingGroups lets the database count, because every page shows this number.
func countWaitingGroups(t *tx) (l GroupList) {
	query := `SELECT count(DISTINCT g.root), CAST(coalesce(sum(t.n), 0) AS bigint) FROM {tallies} t JOIN {bins} b ON b.id = t.bin
		JOIN {groups} g ON g.id = b.group_id WHERE t.state = 'waiting' AND t.n > 0`
	var args sqlArgs
	if t.scope != nil {
		var own []string
		for _, s := range t.knownSources() {
			if t.scope.has(s.Source) {
				own = append(own, fmt.Sprint(s.place, ":", s.Queue))
			}
		}
		query += ` AND (CAST(b.place AS text) || ':' || b.queue) = ANY($1)`
		args = sqlArgs{own}
	}
	t.Each(query, args, sqlArgs{&l.Total, &l.Messages.N}, func() {})
	return l
}

func countGroups(t *tx, f Filter) (l GroupList, err error) {
	s, err := newSearch(t, f)
	if err != nil {
		return l, err
	}
	buckets, more := s.countByBucket(t)
	all := map[string]*Group{}
	for at, n := range buckets {
		b := s.bins[at.bin]
		if all[b.root] == nil {
			all[b.root] = newGroup(b.root)
		}
		for _, g := range all[b.root].withTeamPart(t, b) {
			g.addMessages(b, at.state, n)
		}
		l.Messages.N += n
	}
	for _, g := range all {
		l.Groups = append(l.Groups, *g)
	}
	slices.SortFunc(l.Groups, func(a, b Group) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.ID, b.ID)) })
	l.Total = len(all)
	l.Messages.More = more
	return l, nil
}

func (g *Group) addMessages(b *namedBin, state State, n int64) {
	g.Count += n
	g.Queues[b.queue] += n
	g.Reasons[b.reason] += n
	g.States[state] += n
	g.Spans[b.source()] = g.Spans[b.source()].extendedBy(&b.bin)
}

// withTeamPart returns g, and the part of it that a bin belongs to if the store has teams.
func (g *Group) withTeamPart(t *tx, b *namedBin) []*Group {
	if !t.hasTeams() {
		return []*Group{g}
	}
	return []*Group{g, g.teamPart(t.teamOf(b.source()))}
}

// binsOfGroups returns the bins of some groups and of those that were joined to them, whatever the scope.
func binsOfGroups(t *tx, roots ...string) (all []*namedBin) {
	var b namedBin
	t.Each(`SELECT `+binColumns+`, g.root, p.broker, b.made_at FROM {groups} g JOIN {bins} b ON b.group_id = g.id JOIN {places} p ON p.id = b.place
		WHERE g.root = ANY($1)`, sqlArgs{roots}, append(b.scanTargets(), &b.root, &b.broker, (*micros)(&b.madeAt)), func() { all = append(all, new(b)) })
	return all
}

// describeGroups fills in what does not depend on a filter.
func describeGroups(t *tx, groups []Group) {
	if len(groups) == 0 {
		return
	}
	byID, byBin, binsByID := map[string]*Group{}, map[int64][]*Group{}, map[string][]*namedBin{}
	for i := range groups {
		byID[groups[i].ID] = &groups[i]
	}
	ids := slices.Sorted(maps.Keys(byID))
	for _, b := range binsOfGroups(t, ids...) {
		binsByID[b.root] = append(binsByID[b.root], b)
		if t.scope.has(b.source()) {
			byBin[b.id] = byID[b.root].withTeamPart(t, b)
		}
		for _, g := range byBin[b.id] {
			g.addBin(b)
		}
	}
	var records map[string]*groupRecord
	var notes map[string]groupNotes
	t.Together(func() { addHistograms(t, byBin) }, func() { records = groupsByID(t, ids) }, func() {
		if t.hasTeams() {
			notes = loadSettings[groupNotes](t, notesKeys(ids)...)
		}
	})
	for id, record := range records {
		g := byID[id]
		g.describe(t, record, binsByID[id])
		g.setEmptied(record)
		if t.hasTeams() {
			g.describeTeams(t, notes[failuredb.PrefixNotes+id].withFormer(t, record, binsByID[id]))
		} else {
			g.Notes = record.Notes
			g.judge(t.Now)
		}
	}
}

func addHistograms(t *tx, byBin map[int64][]*Group) {
	var bin, age, n int64
	var unit string
	t.Each(`SELECT 'hour', bin, $2 - hour, n FROM {hours} WHERE bin = ANY($1) AND hour <= $2 AND hour > $3
		UNION ALL SELECT 'minute', bin, $4 - minute, n FROM {minutes} WHERE bin = ANY($1) AND minute <= $4 AND minute > $5`,
		sqlArgs{slices.Sorted(maps.Keys(byBin)), hourOf(t.Now), hourOf(t.Now) - hoursShown, minuteOf(t.Now), minuteOf(t.Now) - minutesShown},
		sqlArgs{&unit, &bin, &age, &n}, func() {
			for _, g := range byBin[bin] {
				if unit == "hour" {
					g.Hours[hoursShown-1-age] += n
				} else {
					g.Minutes[minutesShown-1-age] += n
				}
			}
		})
}

// describe fills in the title, the blanks and the splits.
func (g *Group) describe(t *tx, record *groupRecord, bins []*namedBin) {
	g.Undated = record.Undated || anyUndated(t, g.Joined)
	if t.scope.hasAll(sourcesOf(bins)) { // the values may come from any queue
		g.Blanks = record.Blanks
	} else if t.hasTeams() {
		record = g.ownRecord(t, record, bins)
	}
	g.Title = record.shownTitle()
	g.titleOf = record.ID
	g.Split = record.Split
	g.Headline = g.headline()
	g.Hint = fingerprint.StockPageHint(record.unsplitTitle())
	g.PartBy = record.PartBy
	g.splitAt = record.SplitAt
	if record.hasSeparateParts(t) {
		g.SplitBy = record.ByField.Field
	}
}

// ownRecord returns root, unless its title is an error that only other teams have had. Then it returns a joined group.
func (g *Group) ownRecord(t *tx, root *groupRecord, bins []*namedBin) *groupRecord {
	if len(g.Joined) == 0 || slices.ContainsFunc(bins, func(b *namedBin) bool { return b.group == root.ID && t.scope.has(b.source()) }) {
		return root
	}
	id := slices.Min(g.Joined)
	own := groupsByID(t, []string{id})[id]
	if own == nil || slices.Contains(fingerprint.Patterns(own.Title), fingerprint.Pattern(root.Title)) {
		return root
	}
	return own
}

// judge says whether a group with its notes needs attention.
func (g *Group) judge(now time.Time) {
	g.New = now.Sub(g.FirstAt) < day
	g.Muted = now.Before(g.MutedUntil)
	g.Back = g.refilled() || !g.clearedAt().IsZero() && g.LastAt.After(g.clearedAt())
	last := g.Hours[hoursShown-4:]
	g.Growing = last[2]+last[3] >= max(10, 2*(last[0]+last[1]))
}

// anyUndated judges by a sample, because a group may have thousands of parts.
func anyUndated(t *tx, ids []string) bool {
	if len(ids) == 0 {
		return false
	}
	for _, g := range groupsByID(t, ids[:min(len(ids), Samples)]) {
		if g.Undated {
			return true
		}
	}
	return false
}

func (g *Group) addBin(b *namedBin) {
	g.visibleBins = append(g.visibleBins, b.id)
	all := Span{g.FirstAt, g.LastAt, g.FirstRelease, g.LastRelease}.extendedBy(&b.bin)
	g.FirstAt = all.FirstAt
	g.LastAt = all.LastAt
	g.FirstRelease = all.FirstRelease
	g.LastRelease = all.LastRelease
	if span, matches := g.Spans[b.source()]; matches {
		g.Spans[b.source()] = span.extendedBy(&b.bin)
	}
	if g.madeAt.IsZero() || b.madeAt.Before(g.madeAt) {
		g.madeAt = b.madeAt
	}
	if b.group != g.ID && !oneOf(b.group, g.Joined...) {
		g.Joined = append(g.Joined, b.group)
	}
}
