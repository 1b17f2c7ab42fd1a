package failures

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"time"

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
