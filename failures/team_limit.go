package failures

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

const (
	// A transaction adds up the sizes of at most maxMeasured messages. A drain stores the sums after unsavedSizes.
	maxMeasured  = 100_000
	unsavedSizes = 5000

	// limitPollInterval spares the batches of a store without limits a transaction each.
	limitPollInterval = 5 * time.Second
)

// sizeRecord has the bytes of the grouped messages up to a number. The names of its fields are stored as JSON.
// It is derived from the rows, and not kept in step with each write, so it is right whichever release has written them.
type sizeRecord struct {
	UpTo    int64
	Removed int64 // the counter when the sums began
	Sources []sourceSize
}

type sourceSize struct {
	Source
	Place, Bytes int64
}

func loadSizes(t *tx) sizeRecord {
	return loadSettings[sizeRecord](t, failuredb.SettingSizes)[failuredb.SettingSizes]
}

// addNewer adds messages that were grouped since.
func (r *sizeRecord) addNewer(t *tx) {
	upTo := min(t.Counters[counterGrouped], r.UpTo+maxMeasured)
	if upTo <= r.UpTo {
		return
	}
	var s sourceSize
	t.Each(`SELECT b.place, p.broker, b.queue, CAST(sum(m.weight) AS bigint) FROM {states} s JOIN {messages} m ON m.seq = s.seq
		JOIN {bins} b ON b.id = s.bin JOIN {places} p ON p.id = b.place WHERE s.seq > $1 AND s.seq <= $2 AND m.seq > $1 AND m.seq <= $2 GROUP BY 1, 2, 3`,
		sqlArgs{r.UpTo, upTo}, sqlArgs{&s.Place, &s.Broker, &s.Queue, &s.Bytes}, func() {
			i := slices.IndexFunc(r.Sources, func(known sourceSize) bool { return known.Place == s.Place && known.Source == s.Source })
			if i < 0 {
				r.Sources = append(r.Sources, s)
			} else {
				r.Sources[i].Bytes += s.Bytes
			}
		})
	r.UpTo = upTo
}

func (p Policy) limitsSize() bool {
	return slices.ContainsFunc(p.Teams, func(team Team) bool { return team.MaxBytes > 0 })
}

// measureSizes brings the stored sums up to date, if a team has a limit. After a removal it adds up all messages again.
func measureSizes(ctx context.Context, db database) error {
	var sizes sizeRecord
	changed := false
	for first, more := true, true; more; first = false {
		err := db.read(ctx, "measuring the teams' messages", func(t *tx) error {
			if !loadPolicy(t).limitsSize() {
				more = false
				return nil
			}
			if first {
				sizes = loadSizes(t)
			}
			if removed := t.Counters[counterRemoved]; first && sizes.Removed != removed {
				sizes = sizeRecord{Removed: removed}
			}
			changed = changed || sizes.UpTo < t.Counters[counterGrouped]
			sizes.addNewer(t)
			more = sizes.UpTo < t.Counters[counterGrouped]
			return nil
		})
		if err != nil {
			return err
		}
	}
	if !changed {
		return nil
	}
	return db.write(ctx, "storing the teams' sizes", func(t *tx) error {
		t.SaveSetting(failuredb.SettingSizes, sizes)
		return nil
	})
}

// teamUsage says how much each team has stored.
type teamUsage struct {
	bytes map[string]int64

	// teamOfPlace has "" for a drained queue that several teams share, or that has messages of no team.
	teamOfPlace map[int64]string

	unsaved int64 // messages that the stored sums lack
}

func loadUsage(t *tx) teamUsage {
	sizes := loadSizes(t)
	u := teamUsage{bytes: map[string]int64{}, teamOfPlace: map[int64]string{}, unsaved: t.Counters[counterGrouped] - sizes.UpTo}
	sizes.addNewer(t)
	byPlace := map[int64][]Source{}
	for _, s := range sizes.Sources {
		team := t.teamOf(s.Source)
		u.bytes[team] += s.Bytes
		if s.Queue != "" || team != "" { // one message of unknown origin must not lift a limit
			byPlace[s.Place] = append(byPlace[s.Place], s.Source)
		}
	}
	for place, sources := range byPlace {
		u.teamOfPlace[place] = t.teamOfAll(sources)
	}
	if grouped := t.Counters[counterGrouped]; grouped < t.Counters[counterArrived] { // in a flood, grouping is far behind
		var place, n int64
		t.Each(`SELECT place, CAST(sum(weight) AS bigint) FROM {messages} WHERE seq > $1 GROUP BY place`, sqlArgs{grouped},
			sqlArgs{&place, &n}, func() { u.bytes[u.teamOfPlace[place]] += n })
	}
	return u
}

func (u teamUsage) atLimit(team Team) bool {
	return team.MaxBytes > 0 && u.bytes[team.Name] >= team.MaxBytes
}

const limitRemedy = "raise its max_size, or replay or discard messages"

// checkTeamLimit returns an error if the queue has only the messages of a team that is at its limit. A drain then ends.
// If it held its batch instead, the broker's timeout would requeue that again and again, up to a delivery limit.
// Errors of the database are left to [Intake.Keep], which waits until it works.
func (d *queueDrainer) checkTeamLimit(ctx context.Context) (refusal error) {
	if time.Since(d.unlimitedAt) < limitPollInterval {
		return nil
	}
	var u teamUsage
	err := d.db.read(ctx, "checking a team's limit", func(t *tx) error {
		policy := loadPolicy(t)
		if !policy.limitsSize() {
			d.unlimitedAt = time.Now()
			return nil
		}
		u = loadUsage(t)
		for _, team := range policy.Teams {
			if u.teamOfPlace[d.queueID] == team.Name && u.atLimit(team) {
				refusal = fmt.Errorf("team %s is at its limit of %s, so its messages stay on the broker: %s", team.Name, formatBytes(team.MaxBytes), limitRemedy)
			}
		}
		return nil
	})
	if err != nil {
		return nil
	}
	if u.unsaved > unsavedSizes {
		_ = measureSizes(ctx, d.db) // it only makes the next check cheaper
	}
	return refusal
}

func limitNotifications(t *tx) (all []Notification) {
	policy := loadPolicy(t)
	if !policy.limitsSize() {
		return nil
	}
	u := loadUsage(t)
	for _, team := range policy.Teams {
		if u.atLimit(team) {
			text := fmt.Sprintf("Team %s has stored %s, and its limit is %s. New failures stay on the broker, except in queues that it shares: %s",
				team.Name, formatBytes(u.bytes[team.Name]), formatBytes(team.MaxBytes), limitRemedy)
			id := fmt.Sprintf("team_full/%s/%d", team.Name, team.MaxBytes)
			all = append(all, Notification{ID: id, Kind: "team_full", Text: text, Team: team.Name, Owner: team.Name, Link: "queues"})
		}
	}
	return all
}

func formatBytes(n int64) string {
	size, unit := float64(n), "bytes"
	for _, larger := range []string{"KB", "MB", "GB", "TB"} {
		if size >= 999.5 {
			size = size / 1000
			unit = larger
		}
	}
	return fmt.Sprintf("%.3g %s", size, unit)
}
