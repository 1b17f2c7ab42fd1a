package failures

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// A [Team] may have a limit on the bytes of its stored messages. This file measures them, and stops the drains for a
// team that is at its limit. [makeRoomForTeams] then removes messages that have been dealt with.

const (
	// maxMeasured is the most messages whose sizes one transaction adds up.
	maxMeasured = 100_000

	// maxUnsavedSizes is how many messages the stored sums may lack before a drain brings them up to date.
	maxUnsavedSizes = 5000

	// limitPollInterval is how long a drain assumes that there is still no limit. That saves a transaction for each
	// batch.
	limitPollInterval = 5 * time.Second
)

// sizeRecord has the bytes of the grouped messages up to the number UpTo, from the column weight. It is stored as JSON.
// It is added up from the rows from time to time, and not changed with each write.
type sizeRecord struct {
	UpTo    int64
	Removed int64 // counterRemoved when the sums began; if that has changed, they may be too high
	Sources []sourceSize
}

// sourceSize is the bytes of one source queue's messages that came through the drained queue with the id Place.
type sourceSize struct {
	Source
	Place, Bytes int64
}

func loadSizes(t *tx) sizeRecord {
	return loadSettings[sizeRecord](t, failuredb.SettingSizes)[failuredb.SettingSizes]
}

// addNewer adds up to [maxMeasured] of the messages that were grouped after UpTo.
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
	for isFirstPass, more := true, true; more; isFirstPass = false {
		err := db.read(ctx, "measuring the teams' messages", func(t *tx) error {
			if !loadPolicy(t).limitsSize() {
				more = false
				return nil
			}
			if isFirstPass {
				sizes = loadSizes(t)
				if removed := t.Counters[counterRemoved]; sizes.Removed != removed {
					sizes = sizeRecord{Removed: removed}
				}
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
	bytes map[string]int64 // by team

	// teamOfPlace has the only team whose messages have come through each drained queue, by that queue's id. It is ""
	// if several teams share the queue, or if it has messages of no team.
	teamOfPlace map[int64]string

	unsaved int64 // messages that the stored sums lack
}

func loadUsage(t *tx) teamUsage {
	sizes := loadSizes(t)
	usage := teamUsage{bytes: map[string]int64{}, teamOfPlace: map[int64]string{}, unsaved: t.Counters[counterGrouped] - sizes.UpTo}
	sizes.addNewer(t)
	byPlace := map[int64][]Source{}
	for _, size := range sizes.Sources {
		team := t.teamOf(size.Source)
		usage.bytes[team] += size.Bytes
		// A message that names no source queue would make its drained queue look shared, and so lift the team's limit.
		if size.Queue != "" || team != "" {
			byPlace[size.Place] = append(byPlace[size.Place], size.Source)
		}
	}
	for place, sources := range byPlace {
		usage.teamOfPlace[place] = t.teamOfAll(sources)
	}
	// In a flood, grouping is far behind. So a message that is not grouped yet counts for the team of its drained queue.
	if grouped := t.Counters[counterGrouped]; grouped < t.Counters[counterArrived] {
		var place, n int64
		t.Each(`SELECT place, CAST(sum(weight) AS bigint) FROM {messages} WHERE seq > $1 GROUP BY place`, sqlArgs{grouped},
			sqlArgs{&place, &n}, func() { usage.bytes[usage.teamOfPlace[place]] += n })
	}
	return usage
}

func (u teamUsage) atLimit(team Team) bool {
	return team.MaxBytes > 0 && u.bytes[team.Name] >= team.MaxBytes
}

const limitRemedy = "raise its max_size, or replay or discard messages"

// checkTeamLimit returns an error if the queue has only the messages of one team, and that team is at its limit. The
// drain then ends. If it held its batch instead, the broker's timeout would requeue that again and again, until a
// delivery limit drops it.
//
// It ignores errors of the database. Storing the batch meets them too, and waits until the database works.
func (d *queueDrainer) checkTeamLimit(ctx context.Context) (refusal error) {
	if time.Since(d.noTeamLimitsAt) < limitPollInterval { // no team had a limit a moment ago
		return nil
	}
	var usage teamUsage
	err := d.db.read(ctx, "checking a team's limit", func(t *tx) error {
		policy := loadPolicy(t)
		if !policy.limitsSize() {
			d.noTeamLimitsAt = time.Now()
			return nil
		}
		usage = loadUsage(t)
		for _, team := range policy.Teams {
			if usage.teamOfPlace[d.queueID] == team.Name && usage.atLimit(team) {
				refusal = fmt.Errorf("team %s is at its limit of %s, so its messages stay on the broker: %s", team.Name, formatBytes(team.MaxBytes), limitRemedy)
			}
		}
		return nil
	})
	if err != nil {
		return nil
	}
	if usage.unsaved > maxUnsavedSizes {
		_ = measureSizes(ctx, d.db) // it only makes the next check cheaper
	}
	return refusal
}

// limitNotifications returns a notification for each team that is at its limit.
func limitNotifications(t *tx) (all []Notification) {
	policy := loadPolicy(t)
	if !policy.limitsSize() {
		return nil
	}
	usage := loadUsage(t)
	for _, team := range policy.Teams {
		if usage.atLimit(team) {
			text := fmt.Sprintf("Team %s has stored %s, and its limit is %s. New failures stay on the broker, except in queues that it shares: %s",
				team.Name, formatBytes(usage.bytes[team.Name]), formatBytes(team.MaxBytes), limitRemedy)
			id := fmt.Sprintf("team_full/%s/%d", team.Name, team.MaxBytes)
			all = append(all, Notification{ID: id, Kind: "team_full", Text: text, Team: team.Name, Owner: team.Name, Link: "queues"})
		}
	}
	return all
}

func formatBytes(n int64) string {
	size := float64(n)
	unit := "bytes"
	for _, larger := range []string{"KB", "MB", "GB", "TB"} {
		if size >= 999.5 { // with three digits, it would be rounded to 1000
			size /= 1000
			unit = larger
		}
	}
	return fmt.Sprintf("%.3g %s", size, unit)
}

// finishedStates are the states in which a message may be removed to make room, in that order. Discarded messages come
// last, because a discard can be undone as long as they are there.
var finishedStates = []State{Done, Answered, Returned, Discarded}

// makeRoomForTeams removes the oldest finished messages of each [Team] that is at its size limit, until a tenth of the
// limit is free.
func makeRoomForTeams(ctx context.Context, db database) error {
	if err := measureSizes(ctx, db); err != nil {
		return err
	}
	excess := map[string]int64{} // the bytes to free, by team
	err := db.read(ctx, "checking the teams' limits", func(t *tx) error {
		policy := loadPolicy(t)
		if !policy.limitsSize() {
			return nil
		}
		usage := loadUsage(t)
		for _, team := range policy.Teams {
			if usage.atLimit(team) {
				excess[team.Name] = usage.bytes[team.Name] - team.MaxBytes/10*9 // all above 90% of the limit
			}
		}
		return nil
	})
	if err != nil || len(excess) == 0 {
		return err
	}
	for team, bytes := range excess {
		if err := removeFinished(ctx, db, team, bytes); err != nil {
			return err
		}
	}
	return measureSizes(ctx, db)
}

// removeFinished removes finished messages of a team until it has freed that many bytes, or none is left.
func removeFinished(ctx context.Context, db database, team string, toFree int64) error {
	for _, state := range finishedStates {
		seqs, _, err := oldestMatches(ctx, db, Filter("").And("team", team).And("state", string(state)), math.MaxInt)
		if err != nil {
			return err
		}
		for some := range slices.Chunk(seqs, batchLimits.Messages) {
			var freed int64
			err := db.write(ctx, "making room for a team", func(t *tx) error {
				freed = removeUntilFreed(t, some, state, toFree, systemActf("max_size: team %s is at its limit, and these were %s", team, state))
				return nil
			})
			toFree -= freed
			if err != nil || toFree <= 0 {
				return err
			}
		}
	}
	return nil
}

// removeUntilFreed removes the first of these messages until it has freed that many bytes. It skips those that have
// left the state, or that an open plan has yet to deal with.
//
// If one of the messages is already gone, it assumes that another server is making room. It then removes nothing, and
// reports all bytes as freed, so that the caller stops.
func removeUntilFreed(t *tx, seqs []int64, state State, bytes int64, by Act) (freed int64) {
	states := map[int64]messageState{}
	for _, m := range loadStates(t, seqs) {
		states[m.seq] = m
	}
	if len(states) < len(seqs) {
		return bytes
	}
	taken := owningPlans(t, seqs)
	var chosen []messageState
	var seq, size int64
	t.Each(`SELECT seq, weight FROM {messages} WHERE seq = ANY($1) ORDER BY seq`, sqlArgs{seqs}, sqlArgs{&seq, &size}, func() {
		if freed < bytes && states[seq].state == state && taken[seq] == nil {
			chosen = append(chosen, states[seq])
			freed += size
		}
	})
	if len(chosen) > 0 {
		removeAndLog(t, chosen, by)
	}
	return freed
}
