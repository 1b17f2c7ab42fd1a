package failures

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

// This file decides into which group a message goes. The group's id is a hash of the message's error without its values
// (see package fingerprint). Some things change that choice: a person has split the group, older rules have made a
// group for the same error, or a queue floods the store with different errors. Start at [messageGrouper.binFor].

// If an error has a value that grouping does not recognise, such as a name, each message could get a group of its own.
// That is called a flood. Once a queue has got maxNewGroups within an hour, a [groupLimiter] decides which errors still
// get a group. The others share the overflow group.
const (
	maxNewGroups       = 200
	overflowGroupTitle = "many different errors: too many for a group each"
)

// messageGrouper puts the messages of one transaction into bins. A [bin] is the part of a group that shares its queues
// and its reason. The grouper caches what it reads, and [messageGrouper.save] writes the changes.
type messageGrouper struct {
	t               *tx
	groups          map[string]*groupRecord // by id; nil for one that is known not to exist
	bins            map[binKey]*bin
	recentBinCounts map[Source]int                 // the last hour's new bins, plus this transaction's new errors
	unsavedTitles   map[Source][]string            // of this transaction's new groups, to fill a new limiter
	limiters        map[Source]*groupLimiter       // only for queues that are above maxNewGroups
	brokers         map[int64]string               // the broker's name, by the id of a drained queue
	patterns        map[string]fingerprint.Pattern // by title, what joins it to similar ones
	hideRules       *redact.Rules                  // the policy's; nil until a split by a field needs them
	dirtyBins       map[*bin]bool                  // those that have gained a message
	hours, minutes  map[histogramKey]int64         // the changes to the counts of failures
}

// histogramKey names one hour or one minute of a bin. period comes from [hourOf] or [minuteOf].
type histogramKey struct{ bin, period int64 }

func newMessageGrouper(t *tx, parsed []*parsedMessage) *messageGrouper {
	mg := &messageGrouper{
		t: t, groups: map[string]*groupRecord{}, bins: map[binKey]*bin{}, recentBinCounts: map[Source]int{},
		dirtyBins: map[*bin]bool{}, hours: map[histogramKey]int64{}, minutes: map[histogramKey]int64{},
		unsavedTitles: map[Source][]string{}, limiters: map[Source]*groupLimiter{}, brokers: map[int64]string{},
	}
	for _, m := range parsed {
		mg.groups[m.entry.Group] = nil
	}
	mg.fetch(slices.Collect(maps.Keys(mg.groups)))
	return mg
}

// fetch loads groups and their bins into the cache.
func (mg *messageGrouper) fetch(ids []string) {
	maps.Copy(mg.groups, groupsByID(mg.t, ids))
	var b bin
	mg.t.Each(`SELECT `+binColumns+` FROM {bins} b WHERE group_id = ANY($1)`, sqlArgs{ids}, b.scanTargets(), func() { mg.bins[b.binKey] = new(b) })
}

// group returns the group with this id, or nil if there is none.
func (mg *messageGrouper) group(id string) *groupRecord {
	if _, asked := mg.groups[id]; !asked {
		mg.groups[id] = nil
		mg.fetch([]string{id})
	}
	return mg.groups[id]
}

// binFor returns the bin of a message, and makes it if it is new.
func (mg *messageGrouper) binFor(m *parsedMessage) *bin {
	source := mg.sourceOf(m)
	key := binKey{queueID: m.queueID, queue: source.Queue, reason: m.reason()}
	key.group = mg.followFieldSplits(mg.groupFor(m, source), m).ID
	if mg.bins[key] == nil {
		mg.bins[key] = &bin{binKey: key, id: mg.t.NextID("bins")}
	}
	return mg.bins[key]
}

func (mg *messageGrouper) sourceOf(m *parsedMessage) Source {
	if _, asked := mg.brokers[m.queueID]; !asked {
		mg.brokers[m.queueID] = queryValue[string](mg.t, `SELECT broker FROM {places} WHERE id = $1`, m.queueID)
	}
	return Source{mg.brokers[m.queueID], sanitize(m.entry.OriginQueue, maxLine)}
}

// groupFor returns the group for a message's error, and makes it if it is new. It follows a split by a value in the
// error ([Groups.Split]), but not one by a field of the message.
func (mg *messageGrouper) groupFor(m *parsedMessage, source Source) *groupRecord {
	existing := mg.group(m.entry.Group)
	if existing != nil {
		// The present rules may give one id to errors that had several groups, and those groups must keep their
		// failures.
		if old := mg.oldGroupToUseInstead(m, existing); old.record != nil {
			return mg.partFor(old.record, old.reading, source)
		}
		return mg.partFor(existing, m.group, source)
	}

	// The group is new. If older rules have made one for the same error, join it to that one, so that its id, owner and
	// mute still apply.
	g := &groupRecord{ID: m.entry.Group, Title: m.group.Title}
	old := mg.newestOldGroup(m)
	parent := old.record
	switch {
	case parent == nil:
		parent = mg.oldPatternGroup(m)
	case parent.hasSplitThatJoiningSkips():
		return mg.partFor(parent, old.reading, source)
	default:
		g.Former = parent.ID // g is the successor of that old group
	}
	if parent == nil { // older rules have nothing for it, so it may join groups with similar titles
		parent = mg.similarTitlesGroup(m)
		g.Joinable = !m.group.Exact
	}
	return mg.create(g, parent, source)
}

// hasSplitThatJoiningSkips reports whether a new group would escape a split of g if it were joined to g. A joined group
// follows just one kind of split: that of its root, by a field (see [messageGrouper.followFieldSplits]).
func (g *groupRecord) hasSplitThatJoiningSkips() bool {
	isSplitBelowRoot := g.ByField != nil && g.Root != g.ID
	return g.Split > 0 || isSplitBelowRoot
}

// partFor returns g, unless g was split at a # of its title (see [Groups.Split]). Each value of that # then has a group
// of its own, called a part. partFor returns the part for the value in reading, the parsed error, and makes it if it is
// new.
func (mg *messageGrouper) partFor(g *groupRecord, reading fingerprint.Group, source Source) *groupRecord {
	if g.Split == 0 || g.Split > len(reading.Values) {
		return g
	}
	value := reading.Values[g.Split-1]
	sum := sha256.Sum256([]byte(g.ID + value.Text))
	id := hex.EncodeToString(sum[:])[:len(g.ID)]
	if part := mg.group(id); part != nil {
		return part
	}
	// A part's title has the value in place of the #. It inherits the notes of the whole.
	part := mg.create(&groupRecord{
		ID: id, Title: reading.Title[:value.At] + value.Text + reading.Title[value.At+1:],
		// Mixed says that the title is not simply that of the error.
		Mixed: true, Notes: g.Notes, WholeTitle: g.unsplitTitle(),
	}, nil, source)
	if part.ID == id { // create may have returned the overflow group instead
		inheritNotes(mg.t, g, id)
	}
	return part
}

// create adds the group g. If parent is not nil, it joins g to that group, so that both are listed as one under their
// root. If the queue may have no more groups, it returns the one that takes the messages instead: parent, or else the
// overflow group.
func (mg *messageGrouper) create(g, parent *groupRecord, source Source) *groupRecord {
	g.Title = sanitize(g.Title, maxLine)
	if !mg.admitNewGroup(source, g.Title) {
		g = &groupRecord{ID: fingerprint.ID(overflowGroupTitle), Title: overflowGroupTitle, Mixed: true}
		if instead := cmp.Or(parent, mg.group(g.ID)); instead != nil {
			return instead
		}
	}
	g.Root = g.ID
	g.Rules = currentRulesVersion
	if parent != nil {
		g.Root = parent.Root
	}
	mg.groups[g.ID] = g
	return g
}

// admitNewGroup counts a new group of a queue, and reports whether it may be made.
func (mg *messageGrouper) admitNewGroup(source Source, title string) bool {
	if _, asked := mg.recentBinCounts[source]; !asked {
		mg.recentBinCounts[source] = queryValue[int](mg.t, `SELECT count(*) `+sqlFromRecentBins, source.Queue, microsOf(mg.t.Now.Add(-time.Hour)), source.Broker)
	}
	mg.recentBinCounts[source]++
	if mg.recentBinCounts[source] <= maxNewGroups {
		mg.unsavedTitles[source] = append(mg.unsavedTitles[source], title)
		return true
	}
	if mg.limiters[source] == nil {
		mg.limiters[source] = loadGroupLimiter(mg.t, source, mg.unsavedTitles[source])
	}
	return mg.limiters[source].admit(title)
}

// add records a message that is new in a bin: in the bin's times, in the histograms, and in the counts of its group's
// values.
func (mg *messageGrouper) add(b *bin, m *parsedMessage) {
	mg.dirtyBins[b] = true
	if b.firstAt.IsZero() || m.beganBefore(b.firstAt) {
		b.firstAt = m.beganAt()
		b.firstRelease = m.entry.Release
	}
	if !m.failedAt.Before(b.lastAt) {
		b.lastAt = m.failedAt
		b.lastRelease = m.entry.Release
	}
	mg.addToHistograms(b.id, m, 1)
	if m.undated() {
		mg.groups[b.group].Undated = true
	}
	g := mg.groups[b.group]
	// The title of a Mixed group, such as the overflow group, has no # that match the values of this error.
	titleIsOfThisError := !g.Mixed && g.ID == m.group.ID
	if titleIsOfThisError {
		g.countValues(m.group.Values)
		if g.Masked { // words of deleted messages were taken out of the title, so take this message's instead
			g.Title = sanitize(m.group.Title, maxLine)
			g.Masked = false
		}
	}
}

func hourOf(t time.Time) int64 { return t.Unix() / 3600 }

func minuteOf(t time.Time) int64 { return t.Unix() / 60 }

// addToHistograms adds n, which may be negative, to a bin's counts for the hour and the minute in which the message
// failed.
func (mg *messageGrouper) addToHistograms(bin int64, m *parsedMessage, n int64) {
	// A message without a time of failure counts at its arrival in the store. In a [Mirror], its arrival would only
	// show when the copy was made.
	if m.undated() && mg.t.mirrored() {
		return
	}
	if hour := hourOf(m.failedAt); hour > hourOf(mg.t.Now)-hoursShown {
		mg.hours[histogramKey{bin, hour}] += n
	}
	if minute := minuteOf(m.failedAt); minute > minuteOf(mg.t.Now)-minutesShown {
		mg.minutes[histogramKey{bin, minute}] += n
	}
}

func (mg *messageGrouper) save() {
	saved := map[string]bool{}
	for b := range mg.dirtyBins {
		mg.t.Upsert(failuredb.Row{Table: "bins", Key: "id", Keep: "group_id place queue reason made_at", Replace: "first_at last_at first_release last_release"},
			b.id, b.group, b.queueID, b.queue, b.reason, microsOf(mg.t.Now),
			microsOf(b.firstAt), microsOf(b.lastAt), sanitize(b.firstRelease, maxName), sanitize(b.lastRelease, maxName))
		if !saved[b.group] {
			saved[b.group] = true
			mg.groups[b.group].save(mg.t)
		}
	}
	for at, n := range mg.hours {
		mg.t.Upsert(failuredb.Row{Table: "hours", Key: "bin hour", Add: "n"}, at.bin, at.period, n)
	}
	for at, n := range mg.minutes {
		mg.t.Upsert(failuredb.Row{Table: "minutes", Key: "bin minute", Add: "n"}, at.bin, at.period, n)
	}
}

const (
	// maxFloodGroups bounds a queue's new groups in an hour, however different their titles are.
	maxFloodGroups = 1000

	// A word is common once commonWordThreshold titles have it.
	commonWordThreshold = 20

	// maxSimilarTitles is how many titles may have the same [groupLimiter.shape]. The words of a second flood are not
	// common at first, so its titles share a shape such as "* * *" with unrelated errors. The limit is above
	// commonWordThreshold, so that the flood gets a shape of its own before it has used up the shared one.
	maxSimilarTitles = 2 * commonWordThreshold
)

// groupLimiter decides which new errors still get a group, in a queue that has used up [maxNewGroups]. Such a flood is
// mostly one error with a value that grouping does not recognise. The limiter keeps the queue's recent titles, to tell
// a really new error from one more variant of the flood. It never changes the id of a group.
type groupLimiter struct {
	titles      [][]string     // each as its words
	wordCounts  map[string]int // how many titles have a word
	shapeCounts map[string]int // how many have a shape; nil if that must be counted again
}

// sqlFromRecentBins selects each [bin] of the source queue $1 on the broker $3 that was made after $2. A group gets a
// bin when it first occurs in a queue.
const sqlFromRecentBins = `FROM {bins} WHERE queue = $1 AND made_at > $2 AND place IN (SELECT id FROM {places} WHERE broker = $3)`

// loadGroupLimiter returns a limiter with the queue's titles of the last hour, and those of this transaction that are
// still unsaved.
func loadGroupLimiter(t *tx, queue Source, unsaved []string) *groupLimiter {
	l := &groupLimiter{wordCounts: map[string]int{}}
	for _, g := range queryRecords[struct{ Title string }](t, `SELECT record FROM {groups}
		WHERE id IN (SELECT group_id `+sqlFromRecentBins+`) LIMIT $4`, queue.Queue, microsOf(t.Now.Add(-time.Hour)), queue.Broker, maxFloodGroups) {
		l.add(titleWords(g.Title))
	}
	for _, title := range unsaved {
		l.add(titleWords(title))
	}
	return l
}

func titleWords(title string) []string {
	return strings.FieldsFunc(title, func(r rune) bool {
		isInWord := unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_'
		return !isInWord
	})
}

func (l *groupLimiter) add(words []string) {
	l.titles = append(l.titles, words)
	l.shapeCounts = nil
	for _, word := range slices.Compact(slices.Sorted(slices.Values(words))) {
		l.wordCounts[word]++
	}
}

// shape returns a title with * for each word that is not common, such as "no stock for *".
func (l *groupLimiter) shape(words []string) string {
	shape := slices.Clone(words)
	for i, word := range shape {
		if l.wordCounts[word] < commonWordThreshold {
			shape[i] = "*"
		}
	}
	return strings.Join(shape, " ")
}

// admit reports whether a title gets its own group, and if so adds it. It needs a word that no other title has, and a
// shape that few others have.
func (l *groupLimiter) admit(title string) bool {
	words := titleWords(title)
	isNewWord := func(word string) bool { return l.wordCounts[word] == 0 }
	if len(l.titles) >= maxFloodGroups || !slices.ContainsFunc(words, isNewWord) {
		return false
	}
	if l.shapeCounts == nil {
		l.shapeCounts = map[string]int{}
		for _, other := range l.titles {
			l.shapeCounts[l.shape(other)]++
		}
	}
	if l.shapeCounts[l.shape(words)] >= maxSimilarTitles {
		return false
	}
	l.add(words)
	return true
}

// One title cannot show that a plain word in it is a value, as in "tenant acme is suspended". A comparison of several
// can. This section joins such groups to a new one, whose title is their pattern: "tenant # is suspended". Each keeps
// its messages, and is listed under the pattern's group, its root.

// maxCompared is how many of the latest groups a new title is compared with.
const maxCompared = 500

// joinSimilarTitles compares the titles that are new in a batch with each other and with recent ones, and fills
// mg.patterns. It joins the stored groups that fit a pattern at once. The new ones follow in
// [messageGrouper.similarTitlesGroup].
//
// It compares the titles of each team apart, so that one team's failures do not move the stored groups of another. A
// new group may still join a pattern that another team's failures have made.
func (mg *messageGrouper) joinSimilarTitles(parsed []*parsedMessage) {
	newTitlesByTeam := map[string][]string{}
	for _, m := range parsed {
		if mg.groups[m.entry.Group] == nil && !m.group.Exact {
			team := mg.t.teamOf(mg.sourceOf(m))
			newTitlesByTeam[team] = append(newTitlesByTeam[team], m.group.Title)
		}
	}
	mg.patterns = map[string]fingerprint.Pattern{}
	for _, team := range slices.Sorted(maps.Keys(newTitlesByTeam)) {
		mg.joinSimilarTitlesOf(team, newTitlesByTeam[team])
	}
}

func (mg *messageGrouper) joinSimilarTitlesOf(team string, titles []string) {
	stored := queryRecords[groupRecord](mg.t, `SELECT record FROM {groups} WHERE id IN (SELECT group_id FROM {bins} ORDER BY id DESC LIMIT $1)`, maxCompared)
	// The title of a Mixed group, such as a pattern, is not that of one error.
	stored = slices.DeleteFunc(stored, func(g *groupRecord) bool { return !g.Joinable || g.Mixed })
	stored = onlyOfTeam(mg.t, stored, team)
	for _, g := range stored {
		titles = append(titles, g.Title)
	}
	patterns := fingerprint.Join(titles)
	maps.Copy(mg.patterns, patterns)
	for _, g := range stored {
		if p := patterns[g.Title]; p != "" && g.Root != p.ID() {
			mg.joinStored(g, p)
		}
	}
}

// onlyOfTeam leaves out the groups that occur in the queues of other teams.
func onlyOfTeam(t *tx, groups []*groupRecord, team string) []*groupRecord {
	if !t.hasTeams() {
		return groups
	}
	var roots []string
	for _, g := range groups {
		roots = append(roots, g.Root)
	}
	inOtherTeam := map[string]bool{}
	for _, b := range binsOfGroups(t, roots...) {
		inOtherTeam[b.root] = inOtherTeam[b.root] || t.teamOf(b.source()) != team
	}
	return slices.DeleteFunc(groups, func(g *groupRecord) bool { return inOtherTeam[g.Root] })
}

// joinStored joins g to the group of a pattern, together with all groups that have the same root. If g has another root
// that may not be joined, as after a person has changed it, joinStored does nothing.
func (mg *messageGrouper) joinStored(g *groupRecord, p fingerprint.Pattern) {
	if g.Root != g.ID {
		if root := mg.group(g.Root); root == nil || !root.Joinable {
			return
		}
	}
	from := mg.group(g.ID).Root // the cached record has the joins of this transaction
	to := mg.patternGroup(p).Root
	if from == to {
		return
	}
	for _, id := range queryColumn[string](mg.t, `SELECT id FROM {groups} WHERE root = $1`, from) {
		member := mg.group(id)
		member.Root = to
		if id != from {
			member.Earlier = append(member.Earlier, from) // so that a filter on the former root still finds it
		}
		member.save(mg.t)
	}
}

// patternGroup returns the group of a pattern, and makes it if it is new.
func (mg *messageGrouper) patternGroup(p fingerprint.Pattern) *groupRecord {
	id := p.ID()
	if mg.group(id) == nil {
		mg.groups[id] = &groupRecord{ID: id, Root: id, Title: sanitize(string(p), maxLine), Mixed: true, Joinable: true, Rules: currentRulesVersion}
		mg.groups[id].save(mg.t)
	}
	return mg.groups[id]
}

// similarTitlesGroup returns the pattern's group to which a message's new group is joined, or nil. It prefers a group
// that exists.
func (mg *messageGrouper) similarTitlesGroup(m *parsedMessage) *groupRecord {
	if m.group.Exact { // such as a group that a handler has named
		return nil
	}
	p := mg.patterns[m.group.Title]
	if cached := mg.groups[p.ID()]; p != "" && cached != nil {
		return cached
	}
	if known := mg.storedPatternGroup(m.group.Title); known != nil {
		return known
	}
	if p == "" {
		return nil
	}
	return mg.patternGroup(p)
}

// storedPatternGroup returns the group of a pattern that the title fits, or nil.
func (mg *messageGrouper) storedPatternGroup(title string) *groupRecord {
	var ids []string
	for _, p := range fingerprint.Patterns(title) {
		ids = append(ids, p.ID())
	}
	if len(ids) > 0 {
		if known := queryColumn[string](mg.t, `SELECT id FROM {groups} WHERE id = ANY($1) ORDER BY id`, ids); len(known) > 0 {
			return mg.group(known[0])
		}
	}
	return nil
}

// formerMembers returns the groups that were joined to the pattern g, before g was itself joined to a wider pattern.
// They have that pattern as their root now, but a filter with g's id must still select them.
func formerMembers(t *tx, g *groupRecord) (ids []string) {
	if g.Root == g.ID || !g.Mixed {
		return nil
	}
	for _, member := range queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE root = $1`, g.Root) {
		if slices.Contains(member.Earlier, g.ID) {
			ids = append(ids, member.ID)
		}
	}
	return ids
}

// A new version of the grouping rules can give an error another group id. The group that older rules have stored for it
// may have an owner, a mute or a split, so its failures must still reach it.

const (
	previousRulesVersion = currentRulesVersion - 1

	firstRulesVersion = 0

	// firstJoiningVersion is the first version of the rules that joined groups by patterns.
	firstJoiningVersion = 1
)

// oldGroup is a group that older rules have stored for an error. Its record is nil if there is none.
type oldGroup struct {
	record  *groupRecord
	reading fingerprint.Group // the error, as those rules read it
}

// oldGroups yields the stored groups that older rules have made for a message's error, from the newest rules down to
// oldestVersion. It leaves out the message's present group.
func (mg *messageGrouper) oldGroups(m *parsedMessage, oldestVersion int) iter.Seq[oldGroup] {
	return func(yield func(oldGroup) bool) {
		for version := previousRulesVersion; version >= oldestVersion; version-- {
			reading := m.reading.Group(version)
			record := mg.group(reading.ID)
			madeByNewerRules := record != nil && record.Rules > version
			if record == nil || madeByNewerRules || reading.ID == m.entry.Group {
				continue
			}
			if !yield(oldGroup{record, reading}) {
				return
			}
		}
	}
}

func (mg *messageGrouper) newestOldGroup(m *parsedMessage) oldGroup {
	for old := range mg.oldGroups(m, firstRulesVersion) {
		return old
	}
	return oldGroup{}
}

// oldPatternGroup returns the pattern's group (see [messageGrouper.joinSimilarTitles]) to which older rules would have
// joined this error, or nil.
func (mg *messageGrouper) oldPatternGroup(m *parsedMessage) *groupRecord {
	for version := previousRulesVersion; version >= firstJoiningVersion; version-- {
		reading := m.reading.Group(version)
		if reading.ID == m.entry.Group {
			continue
		}
		if pattern := mg.storedPatternGroup(reading.Title); pattern != nil && pattern.Rules <= version {
			return pattern
		}
	}
	return nil
}

// oldGroupToUseInstead returns the old group that must get the message in place of current, its group by the present
// rules. The result is zero if there is none. Newer rules may make one group for errors that had several. The new group
// was joined to only one of those, so the others must go on getting their failures directly.
func (mg *messageGrouper) oldGroupToUseInstead(m *parsedMessage, current *groupRecord) (unjoined oldGroup) {
	// MayHaveMoved is a cheap test of whether any newer rule acts on this error.
	if m.keptInOldGroup || !fingerprint.MayHaveMoved(m.errorText) {
		return oldGroup{}
	}
	successor := current
	for old := range mg.oldGroups(m, firstJoiningVersion) {
		if !successor.takesOverFrom(old.record) {
			unjoined = old
		}
		successor = old.record
	}
	return unjoined
}

// takesOverFrom reports whether g takes over from old, a group of older rules. People then find the messages of g where
// they used to find those of old.
func (g *groupRecord) takesOverFrom(old *groupRecord) bool {
	listedTogether := old.Root == g.Root && old.Split <= 0
	return old.ID == g.ID || old.ID == g.Former || listedTogether
}

// keepOldGroups prepares stored messages for being grouped again. If older rules have made a group for a message, it
// changes the parsed message to name that group, so that the message need not move. It skips a message whose group by
// the present rules was split at a #.
func (mg *messageGrouper) keepOldGroups(bySeq map[int64]*parsedMessage, states []messageState) {
	groupOfBin := map[int64]string{}
	for _, state := range states {
		storedIn, known := groupOfBin[state.bin]
		if !known {
			storedIn = queryValue[string](mg.t, `SELECT group_id FROM {bins} WHERE id = $1`, state.bin)
			groupOfBin[state.bin] = storedIn
		}
		m := bySeq[state.seq]
		current := mg.groups[m.entry.Group]
		if storedIn != m.entry.Group && (current == nil || current.Split == 0) {
			mg.keepOldGroup(m, storedIn)
		}
	}
}

// keepOldGroup gives a message one of its old groups, if it has any. It prefers the group in which the message is
// stored, and then the newest.
func (mg *messageGrouper) keepOldGroup(m *parsedMessage, storedIn string) {
	for old := range mg.oldGroups(m, firstRulesVersion) {
		isNewest := !m.keptInOldGroup
		if isNewest || old.record.ID == storedIn {
			m.entry.Group = old.reading.ID
			m.group = old.reading
			m.keptInOldGroup = true
		}
	}
}

// countedGroups returns the groups that may have counted the values of this message's error (see [Blank]). storedIn is
// the id of the group that has the message. If some version of the rules gives the error that id, only that group is
// returned. Otherwise, as after a split, the groups of all versions are.
func (m *parsedMessage) countedGroups(storedIn string) (groups []fingerprint.Group) {
	for version := currentRulesVersion; version >= firstRulesVersion; version-- {
		g := m.reading.Group(version)
		if g.ID == storedIn {
			return []fingerprint.Group{g}
		}
		if len(groups) == 0 || groups[len(groups)-1].ID != g.ID {
			groups = append(groups, g)
		}
	}
	return groups
}
