package failures

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

// A name in an error text must not make 100,000 groups. If a queue has got more than maxNewGroups within an hour,
// further errors like those go into one group: see [groupLimiter].
const (
	maxNewGroups       = 200
	overflowGroupTitle = "many different errors: too many for a group each"
)

// bin holds the messages of one group that share their source queue, drained queue and reason.
type bin struct {
	binKey
	id                        int64
	firstAt, lastAt           time.Time
	firstRelease, lastRelease string
}

type binKey struct {
	group         string
	queueID       int64
	queue, reason string
}

const binColumns = `b.id, b.group_id, b.place, b.queue, b.reason, b.first_at, b.last_at, b.first_release, b.last_release`

func (b *bin) scanTargets() sqlArgs {
	return sqlArgs{&b.id, &b.group, &b.queueID, &b.queue, &b.reason, (*micros)(&b.firstAt), (*micros)(&b.lastAt), &b.firstRelease, &b.lastRelease}
}

// messageGrouper puts the messages of one transaction into bins.
type messageGrouper struct {
	t               *tx
	groups          map[string]*groupRecord // nil for one that is known not to exist
	bins            map[binKey]*bin
	recentBinCounts map[Source]int                 // bins of the last hour, by queue
	unsavedTitles   map[Source][]string            // titles of new groups, by queue
	limiters        map[Source]*groupLimiter       // by queue
	brokers         map[int64]string               // by the id of a drained queue
	patterns        map[string]fingerprint.Pattern // by title
	hide            *redact.Rules                  // loaded for the first split by a field
	dirtyBins       map[*bin]bool
	hours           map[[2]int64]int64 // by bin and hour
	minutes         map[[2]int64]int64
}

func newMessageGrouper(t *tx, parsed []*parsedMessage) *messageGrouper {
	s := &messageGrouper{
		t: t, groups: map[string]*groupRecord{}, bins: map[binKey]*bin{}, recentBinCounts: map[Source]int{}, dirtyBins: map[*bin]bool{},
		hours: map[[2]int64]int64{}, minutes: map[[2]int64]int64{}, unsavedTitles: map[Source][]string{}, limiters: map[Source]*groupLimiter{},
		brokers: map[int64]string{},
	}
	for _, r := range parsed {
		s.groups[r.entry.Group] = nil
	}
	s.fetch(slices.Collect(maps.Keys(s.groups)))
	return s
}

func (mg *messageGrouper) fetch(ids []string) {
	maps.Copy(mg.groups, groupsByID(mg.t, ids))
	var b bin
	mg.t.Each(`SELECT `+binColumns+` FROM {bins} b WHERE group_id = ANY($1)`, sqlArgs{ids}, b.scanTargets(), func() { mg.bins[b.binKey] = new(b) })
}

func (mg *messageGrouper) group(id string) *groupRecord {
	if _, asked := mg.groups[id]; !asked {
		mg.groups[id] = nil
		mg.fetch([]string{id})
	}
	return mg.groups[id]
}

// binFor returns the bin of a message, and makes it if it is new.
func (mg *messageGrouper) binFor(r *parsedMessage) *bin {
	in := mg.sourceOf(r)
	key := binKey{queueID: r.queueID, queue: in.Queue, reason: r.reason()}
	key.group = mg.followFieldSplits(mg.groupFor(r, in), r).ID
	if mg.bins[key] == nil {
		mg.bins[key] = &bin{binKey: key, id: mg.t.NextID("bins")}
	}
	return mg.bins[key]
}

func (mg *messageGrouper) sourceOf(r *parsedMessage) Source {
	if _, asked := mg.brokers[r.queueID]; !asked {
		mg.brokers[r.queueID] = queryValue[string](mg.t, `SELECT broker FROM {places} WHERE id = $1`, r.queueID)
	}
	return Source{mg.brokers[r.queueID], sanitize(r.entry.OriginQueue, maxLine)}
}

func (mg *messageGrouper) groupFor(r *parsedMessage, queue Source) *groupRecord {
	own := mg.group(r.entry.Group)
	if own != nil {
		if old := mg.unjoinedOldGroup(r, own); old.record != nil {
			return mg.partFor(old.record, old.reading, queue)
		}
		return mg.partFor(own, r.group, queue)
	}
	g := &groupRecord{ID: r.entry.Group, Title: r.group.Title}
	old := mg.newestOldGroup(r)
	parent := old.record // its id, owner and mute go on
	switch {
	case parent == nil:
		parent = mg.oldPattern(r)
	case parent.Split > 0, parent.ByField != nil && parent.Root != parent.ID:
		return mg.partFor(parent, old.reading, queue)
	default:
		g.Former = parent.ID
	}
	if parent == nil {
		parent = mg.parentFor(r)
		g.Joinable = !r.group.Exact
	}
	return mg.create(g, parent, queue)
}

// partFor returns g, or the part for an error's value if g was split.
func (mg *messageGrouper) partFor(g *groupRecord, own fingerprint.Group, queue Source) *groupRecord {
	if g.Split == 0 || g.Split > len(own.Values) {
		return g
	}
	v := own.Values[g.Split-1]
	sum := sha256.Sum256([]byte(g.ID + v.Text))
	id := hex.EncodeToString(sum[:])[:len(g.ID)]
	if part := mg.group(id); part != nil {
		return part
	}
	// What was said about the whole holds for each part.
	part := mg.create(&groupRecord{ID: id, Title: own.Title[:v.At] + v.Text + own.Title[v.At+1:], Mixed: true, Notes: g.Notes, WholeTitle: g.unsplitTitle()}, nil, queue)
	if part.ID == id {
		inheritNotes(mg.t, g, id)
	}
	return part
}

// create adds a group, joined to parent if there is one. In a flood it returns the group that takes its messages instead.
func (mg *messageGrouper) create(g, parent *groupRecord, queue Source) *groupRecord {
	g.Title = sanitize(g.Title, maxLine)
	if !mg.admitNewGroup(queue, g.Title) {
		g = &groupRecord{ID: fingerprint.ID(overflowGroupTitle), Title: overflowGroupTitle, Mixed: true}
		if instead := cmp.Or(parent, mg.group(g.ID)); instead != nil {
			return instead
		}
	}
	g.Root = g.ID
	g.Rules = currentRules
	if parent != nil {
		g.Root = parent.Root
	}
	mg.groups[g.ID] = g
	return g
}

func (mg *messageGrouper) admitNewGroup(queue Source, title string) bool {
	if _, asked := mg.recentBinCounts[queue]; !asked {
		mg.recentBinCounts[queue] = queryValue[int](mg.t, `SELECT count(*) `+recentBins, queue.Queue, microsOf(mg.t.Now.Add(-time.Hour)), queue.Broker)
	}
	mg.recentBinCounts[queue]++
	if mg.recentBinCounts[queue] <= maxNewGroups {
		mg.unsavedTitles[queue] = append(mg.unsavedTitles[queue], title)
		return true
	}
	if mg.limiters[queue] == nil {
		mg.limiters[queue] = loadGroupLimiter(mg.t, queue, mg.unsavedTitles[queue])
	}
	return mg.limiters[queue].admit(title)
}

// add notes a message that is new in a bin.
func (mg *messageGrouper) add(b *bin, r *parsedMessage) {
	mg.dirtyBins[b] = true
	if b.firstAt.IsZero() || r.failedAt.Before(b.firstAt) || r.firstFailedAt().Before(b.firstAt) && r.beganAt().Before(b.firstAt) {
		b.firstAt = r.beganAt()
		b.firstRelease = r.entry.Release
	}
	if !r.failedAt.Before(b.lastAt) {
		b.lastAt = r.failedAt
		b.lastRelease = r.entry.Release
	}
	mg.addToHistograms(b.id, r, 1)
	if r.undated() {
		mg.groups[b.group].Undated = true
	}
	if g := mg.groups[b.group]; !g.Mixed && g.ID == r.group.ID {
		g.countValues(r.group.Values)
		if g.Masked {
			g.Title = sanitize(r.group.Title, maxLine)
			g.Masked = false
		}
	}
}

func hourOf(t time.Time) int64 { return t.Unix() / 3600 }

func minuteOf(t time.Time) int64 { return t.Unix() / 60 }

func (mg *messageGrouper) addToHistograms(bin int64, r *parsedMessage, n int64) {
	if r.undated() && mg.t.mirrored() { // it would show when the console started
		return
	}
	if hour := hourOf(r.failedAt); hour > hourOf(mg.t.Now)-hoursShown {
		mg.hours[[2]int64{bin, hour}] += n
	}
	if minute := minuteOf(r.failedAt); minute > minuteOf(mg.t.Now)-minutesShown {
		mg.minutes[[2]int64{bin, minute}] += n
	}
}

func (mg *messageGrouper) save() {
	saved := map[string]bool{}
	for b := range mg.dirtyBins {
		mg.t.Upsert(failuredb.Row{Table: "bins", Key: "id", Keep: "group_id place queue reason made_at", Replace: "first_at last_at first_release last_release"},
			b.id, b.group, b.queueID, b.queue, b.reason, microsOf(mg.t.Now), microsOf(b.firstAt), microsOf(b.lastAt), sanitize(b.firstRelease, maxName), sanitize(b.lastRelease, maxName))
		if !saved[b.group] {
			saved[b.group] = true
			mg.groups[b.group].save(mg.t)
		}
	}
	for at, n := range mg.hours {
		mg.t.Upsert(failuredb.Row{Table: "hours", Key: "bin hour", Add: "n"}, at[0], at[1], n)
	}
	for at, n := range mg.minutes {
		mg.t.Upsert(failuredb.Row{Table: "minutes", Key: "bin minute", Add: "n"}, at[0], at[1], n)
	}
}

// HasEarlierRelease reports whether a message of the queue has failed in another release, before any failed in this one.
// The store knows of no release in which nothing has failed.
func (gs Groups) HasEarlierRelease(ctx context.Context, in Source, release string) (found bool, err error) {
	err = gs.db.read(ctx, "finding an earlier release", func(t *tx) error {
		first := queryColumn[string](t, `SELECT b.first_release FROM {bins} b JOIN {places} p ON p.id = b.place
			WHERE b.queue = $1 AND p.broker = $2 AND b.first_release NOT IN ('', $3) ORDER BY b.first_at LIMIT 1`, in.Queue, in.Broker, UnknownRelease)
		found = t.scope.has(in) && len(first) > 0 && first[0] != release
		return nil
	})
	return found, err
}
