package failures

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/cause"
)

// A name in an error text must not make 100,000 groups. If a queue has got more than
// maxNewGroups within an hour, further errors like those go into one group: see [flood].
const (
	maxNewGroups = 200
	manyTexts    = "many different errors: too many for a group each"
)

// bin is the messages of one group that came from one queue, by one place, for one reason.
type bin struct {
	binKey
	id                        int64
	first, last               time.Time
	firstRelease, lastRelease string
}

type binKey struct {
	group         string
	place         int64
	queue, reason string
}

const binColumns = `b.id, b.group_id, b.place, b.queue, b.reason, b.first_at, b.last_at, b.first_release, b.last_release`

func (b *bin) pointers() list {
	return list{&b.id, &b.group, &b.place, &b.queue, &b.reason, (*micros)(&b.first), (*micros)(&b.last), &b.firstRelease, &b.lastRelease}
}

// sorter puts the messages of one transaction into bins.
type sorter struct {
	t       *tx
	groups  map[string]*group // nil for one that is known not to exist
	bins    map[binKey]*bin
	made    map[string]int      // bins of the last hour, by queue
	unsaved map[string][]string // titles of new groups, by queue
	floods  map[string]*flood   // by queue
	touched map[*bin]bool
	hours   map[[2]int64]int64 // by bin and hour
	minutes map[[2]int64]int64
}

func newSorter(t *tx, readings []*reading) *sorter {
	s := &sorter{
		t: t, groups: map[string]*group{}, bins: map[binKey]*bin{}, made: map[string]int{}, touched: map[*bin]bool{},
		hours: map[[2]int64]int64{}, minutes: map[[2]int64]int64{}, unsaved: map[string][]string{}, floods: map[string]*flood{},
	}
	for _, r := range readings {
		s.groups[r.entry.Group] = nil
	}
	s.fetch(slices.Collect(maps.Keys(s.groups)))
	return s
}

func (s *sorter) fetch(ids []string) {
	maps.Copy(s.groups, groupsByID(s.t, ids))
	var b bin
	s.t.Each(`SELECT `+binColumns+` FROM {bins} b WHERE group_id = ANY($1)`, list{ids}, b.pointers(), func() { s.bins[b.binKey] = new(b) })
}

func (s *sorter) group(id string) *group {
	if _, asked := s.groups[id]; !asked {
		s.groups[id] = nil
		s.fetch([]string{id})
	}
	return s.groups[id]
}

// binFor returns the bin of a message, and makes it if it is new.
func (s *sorter) binFor(r *reading) *bin {
	key := binKey{place: r.place, queue: clean(r.entry.OriginQueue, maxLine), reason: r.reason()}
	key.group = s.groupFor(r, key.queue).ID
	if s.bins[key] == nil {
		s.bins[key] = &bin{binKey: key, id: s.t.nextID("bins")}
	}
	return s.bins[key]
}

func (s *sorter) groupFor(r *reading, queue string) *group {
	g := s.group(r.entry.Group)
	if g != nil && g.Split == 0 {
		return g
	}
	id, title, notes := r.entry.Group, cause.Title(r.failure), Notes{}
	if values := cause.Values(r.failure); g != nil && g.Split <= len(values) {
		v := values[g.Split-1]
		sum := sha256.Sum256([]byte(id + v.Text))
		id, title = hex.EncodeToString(sum[:])[:len(id)], title[:v.At]+v.Text+title[v.At+1:]
		notes = g.Notes // what was said about the whole holds for each part
	}
	if s.group(id) == nil && !s.roomIn(queue, clean(title, maxLine)) {
		id, title, notes = cause.ID(manyTexts), manyTexts, Notes{}
	}
	if s.group(id) == nil {
		s.groups[id] = &group{ID: id, Root: id, Title: clean(title, maxLine), Mixed: id != r.entry.Group, Notes: notes}
	}
	return s.groups[id]
}

func (s *sorter) roomIn(queue, title string) bool {
	if _, asked := s.made[queue]; !asked {
		s.made[queue] = single[int](s.t, `SELECT count(*) FROM {bins} WHERE queue = $1 AND made_at > $2`, queue, microsOf(s.t.now.Add(-time.Hour)))
	}
	s.made[queue]++
	if s.made[queue] <= maxNewGroups {
		s.unsaved[queue] = append(s.unsaved[queue], title)
		return true
	}
	if s.floods[queue] == nil {
		s.floods[queue] = loadFlood(s.t, queue, s.unsaved[queue])
	}
	return s.floods[queue].admit(title)
}

// add notes a message that is new in a bin.
func (s *sorter) add(b *bin, r *reading) {
	s.touched[b] = true
	if b.first.IsZero() || r.failed.Before(b.first) {
		b.first, b.firstRelease = r.failed, r.entry.Release
	}
	if !r.failed.Before(b.last) {
		b.last, b.lastRelease = r.failed, r.entry.Release
	}
	s.countTime(b.id, r, 1)
	if g := s.groups[b.group]; !g.Mixed {
		g.see(cause.Values(r.failure))
	}
}

func hourOf(t time.Time) int64 { return t.Unix() / 3600 }

func minuteOf(t time.Time) int64 { return t.Unix() / 60 }

func (s *sorter) countTime(bin int64, r *reading, n int64) {
	if hour := hourOf(r.failed); hour > hourOf(s.t.now)-hoursShown {
		s.hours[[2]int64{bin, hour}] += n
	}
	if minute := minuteOf(r.failed); minute > minuteOf(s.t.now)-minutesShown {
		s.minutes[[2]int64{bin, minute}] += n
	}
}

func (s *sorter) save() {
	saved := map[string]bool{}
	for b := range s.touched {
		s.t.Exec(`INSERT INTO {bins} (id, group_id, place, queue, reason, made_at, first_at, last_at, first_release, last_release)
			VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)
			ON CONFLICT (id) DO UPDATE SET first_at = $7, last_at = $8, first_release = $9, last_release = $10`,
			b.id, b.group, b.place, b.queue, b.reason, microsOf(s.t.now), microsOf(b.first), microsOf(b.last), clean(b.firstRelease, maxName), clean(b.lastRelease, maxName))
		if !saved[b.group] {
			saved[b.group] = true
			s.groups[b.group].save(s.t)
		}
	}
	for at, n := range s.hours {
		s.t.Exec(`INSERT INTO {hours} AS h (bin, hour, n) VALUES ($1, $2, $3) ON CONFLICT (bin, hour) DO UPDATE SET n = h.n + excluded.n`, at[0], at[1], n)
	}
	for at, n := range s.minutes {
		s.t.Exec(`INSERT INTO {minutes} AS m (bin, minute, n) VALUES ($1, $2, $3) ON CONFLICT (bin, minute) DO UPDATE SET n = m.n + excluded.n`, at[0], at[1], n)
	}
}
