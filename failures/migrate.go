package failures

import (
	"cmp"
	"context"
	"embed"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// Releases up to 0.0.9 could share one store, which had version 1. So each had to keep what it stored safe from the
// older ones, and to repair what those had written. This file converts such a store to version 2, which they all refuse.
// No other file needs to know these devices.

//go:embed migrations/*.sql
var migrations embed.FS

// Migrate creates the store, or updates it to this program's version. It does so in one transaction, so an error leaves
// the store as it was. After an update, programs of earlier releases cannot use the store, even those that are running.
func (s *Store) Migrate(ctx context.Context) error {
	files, _ := fs.Sub(migrations, "migrations") // the name is valid
	return s.db.Migrate(ctx, files, func(inner *failuredb.Tx, formerIdentity string) {
		t := &tx{Tx: inner, formats: s.db.formats}
		migrateIdentity(t, formerIdentity, s.db.Identity(inner))
		migrateServers(t, s.db.Standbys.Timeline())
		migratePlans(t)
		migrateSightings(t)
		migrateIndex(t)
	})
}

// StatusBeforeMigration returns a [Status] with only Policy, Places and Backlogs. Unlike the store's other operations,
// it also works before [Store.Migrate], so that a server's configuration can be compared with the store first.
func (s *Store) StatusBeforeMigration(ctx context.Context) (status Status, err error) {
	if !s.Whole() {
		return Status{}, errorf(ErrOutside, "to prepare a server, you need all queues")
	}
	err = s.db.ReadBeforeMigration(ctx, "reading the status", s.db.scoped(func(t *tx) error {
		status = Status{At: t.Now, Policy: loadPolicy(t), Places: withBrokerIDs(t, loadDrainedQueues(t)), Backlogs: loadBacklogs(t)}
		return nil
	}))
	return status, err
}

// migrateIdentity keeps a server's verdict on whether the tables are a copy (see [saveIdentity]). The migration may
// change the identity, which must not look like a restore. But it must not hide one that has come before it either.
func migrateIdentity(t *tx, before, after string) {
	// Version 1 also has the identity in a setting, as VALUE or VALUE/TIMELINE. Its first releases have only that.
	const name = "identity"
	setting := loadSettings[string](t, name)[name]
	t.DeleteSettings(name)
	checksum := t.Counters[counterStorage]
	if before == "" || setting == "" && checksum == 0 { // there is nothing to compare
		return
	}
	settingMatches := setting == "" || strings.HasPrefix(setting+"/", before+"/")
	if settingMatches && oneOf(checksum, 0, identityChecksum(before)) {
		t.SetCounter(counterStorage, identityChecksum(after))
	} else {
		t.SetCounter(counterStorage, -1) // the checksum of no identity
	}
}

// migrateServers records a stop for the servers that the migration shuts out, since they cannot do that themselves. The
// next server would otherwise suspect a restore, and stop the plans. The records of other servers stay for it to judge.
func migrateServers(t *tx, timeline int64) {
	// Releases up to 0.0.4 keep no record, so later ones keep one for them all. Such a server has stopped, or still
	// runs, if no other one accounts for the last heartbeat: neither by its record, nor by this counter once that is gone.
	const unrecorded, counterExplained = "older", "explained_at"
	servers := t.Servers()
	lastHeartbeat := t.Counters[counterServedAt]
	unrecordedWroteLast := lastHeartbeat != t.Counters[counterExplained]
	for id, s := range servers {
		if id != unrecorded && microsOf(s.At) == lastHeartbeat {
			unrecordedWroteLast = false
		}
	}
	for id, s := range servers {
		isAccountedFor := t.Now.Sub(s.At) <= heartbeatTimeout || id == unrecorded && unrecordedWroteLast
		if isAccountedFor && !s.Precedes(timeline) {
			t.RemoveServer(id)
		}
	}
	t.DeleteCounters(counterExplained)
}

// In version 1, a server leaves a plan alone if it does not know one of the plan's brokers. So a suffix on their names
// keeps a server from carrying out a plan that it would misread. Such a server still drops the fields that it does not
// know whenever it saves the plan, as after a receipt.
const (
	heldSuffix   = " (for a holdfast serve that replays held messages)" // the counts of held messages may be dropped
	backupSuffix = " (for a newer holdfast serve)"                      // the plan has a [planBackup]; it follows heldSuffix

	planBackupPrefix = "plan " // with the plan's id, the name of the setting that has its backup
)

// planBackup has the fields of a plan that a server of version 1 may have dropped.
type planBackup struct {
	Changes     []string
	Retry       *Retry
	Followed    followedMessages
	Origins     []Source
	AcceptRisks []string
}

// migratePlans gives the plans their plain brokers, and all that older servers have dropped or left undone.
func migratePlans(t *tx) {
	const plansPerQuery = 500
	ids := queryColumn[int64](t, `SELECT id FROM {plans} WHERE open OR record LIKE $1 OR record LIKE $2`, "%"+heldSuffix+"%", "%"+backupSuffix+"%")
	for some := range slices.Chunk(ids, plansPerQuery) {
		for _, p := range queryPlans(t, `WHERE id = ANY($1)`, some) {
			before := t.EncodeRecord(p)
			if hasBrokerSuffix(p, backupSuffix) {
				restoreFromBackup(t, p)
			}
			if hasBrokerSuffix(p, heldSuffix) && p.Held.Total == 0 {
				recountHeld(t, p)
			}
			trimBrokerSuffix(p, heldSuffix)
			completeSchedule(t, p)
			if after := t.EncodeRecord(p); after != before {
				t.Exec(`UPDATE {plans} SET record = $1 WHERE id = $2`, after, p.ID)
			}
		}
	}
	t.Exec(`DELETE FROM {settings} WHERE name LIKE $1`, planBackupPrefix+"%")
}

func hasBrokerSuffix(p *planRecord, suffix string) bool {
	return len(p.Targets) > 0 && strings.HasSuffix(p.Targets[0].Broker, suffix)
}

func trimBrokerSuffix(p *planRecord, suffix string) {
	for i := range p.Targets {
		p.Targets[i].Broker = strings.TrimSuffix(p.Targets[i].Broker, suffix)
	}
}

// restoreFromBackup brings back the dropped fields, if any, and removes backupSuffix. If the backup is gone too, the
// suffix stays, so that no server sends the messages without their changes.
func restoreFromBackup(t *tx, p *planRecord) {
	// The plan had one of these when it got the suffix.
	if isWhole := len(p.Changes) > 0 || p.Retry != nil || p.Followed.UpTo > 0; !isWhole {
		name := fmt.Sprint(planBackupPrefix, p.ID)
		backup, found := loadSettings[planBackup](t, name)[name]
		if !found {
			return
		}
		p.Changes = backup.Changes
		p.Retry = backup.Retry
		p.Followed = backup.Followed
		p.Origins = backup.Origins
		p.AcceptRisks = backup.AcceptRisks
	}
	trimBrokerSuffix(p, backupSuffix)
}

// recountHeld rebuilds the dropped counts of held messages from their items. The counts that held and stored messages
// share, such as Fates, are never dropped.
func recountHeld(t *tx, p *planRecord) {
	var state string
	var n int64
	t.Each(`SELECT state, count(*) FROM {held_items} WHERE plan_id = $1 GROUP BY state`, sqlArgs{p.ID}, sqlArgs{&state, &n}, func() {
		p.Held.Total += n
		switch State(state) {
		case Waiting, heldGone, heldLeft:
			p.held().addToCount(State(state), n)
		case FailedAgain:
			p.HeldFailedAgain = n
		}
	})
}

// completeSchedule does for a plan that goes on by itself what an older release has left out when it scheduled it.
func completeSchedule(t *tx, p *planRecord) {
	if p.Stage.Final() {
		return
	}
	if p.AwaitsRelease {
		p.retries().retryAfterEachRelease(t)
	}
	if p.Retry != nil || p.AwaitsRelease || p.Release != "" {
		p.held().leaveToConsumer(t)
	}
}

// version1Target is a row of the table queues in version 1. Its [Observation] has the queue's limits as English sentences,
// and only has them in Rules too if Typed is true.
type version1Target struct {
	Broker, Queue string
	Seen          struct {
		Observation
		Typed  bool
		Limits []string
	}
}

// migrateSightings converts those sentences to rules, so that a plan's preview warns of them until the next poll.
func migrateSightings(t *tx) {
	for _, old := range queryRecords[version1Target](t, `SELECT record FROM {queues}`) {
		if old.Seen.Typed || len(old.Seen.Limits) == 0 {
			continue
		}
		seen := old.Seen.Observation
		seen.Rules = QueueRules{Unread: seen.Rules.Unread, Compacted: seen.Rules.Compacted} // no sentence carries these two
		for _, sentence := range old.Seen.Limits {
			parseLimitSentence(&seen.Rules, sentence)
		}
		t.Exec(`UPDATE {queues} SET record = $1 WHERE queue = $2 AND broker = $3`,
			t.EncodeRecord(Target{Broker: old.Broker, Queue: old.Queue, Seen: seen}), old.Queue, old.Broker)
	}
}

var dropsOldestSentence = regexp.MustCompile(`drops its oldest messages at (?:a length of (\d+)|(\d+) bytes)`)

// parseLimitSentence adds the limit that a sentence describes to rules.
func parseLimitSentence(rules *QueueRules, sentence string) {
	number := func(text string) *int64 {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return &n
		}
		return nil
	}
	if found := dropsOldestSentence.FindStringSubmatch(sentence); found != nil {
		rules.MaxLength = cmp.Or(number(found[1]), rules.MaxLength)
		rules.MaxBytes = cmp.Or(number(found[2]), rules.MaxBytes)
	} else if ttl, ok := parseAgeSentence(sentence); ok {
		rules.TTL = &ttl
	} else if limit, ok := strings.CutPrefix(sentence, "the broker removes a message at its delivery limit of "); ok && number(limit) != nil {
		rules.DeliveryLimit = number(limit)
	} else {
		rules.Others = append(rules.Others, sentence)
	}
}

// parseAgeSentence parses a sentence that ends in a TTL, such as "14 days" or "1h0m0s". It reports false for any other.
func parseAgeSentence(sentence string) (_ time.Duration, ok bool) {
	age, isAgeSentence := strings.CutPrefix(sentence, "the broker removes a message that has waited for ")
	var days int64
	if _, err := fmt.Sscanf(age, "%d day", &days); err == nil {
		return time.Duration(days) * day, isAgeSentence
	}
	ttl, err := time.ParseDuration(age)
	return ttl, isAgeSentence && err == nil
}

// migrateIndex starts a reindex if an early release has grouped messages, or changed what is hidden. The index may then
// have hidden values, or lack words of bodies that are now decoded. The later releases of version 1 keep these two
// counters equal to two others, and the early ones advance only those others.
func migrateIndex(t *tx) {
	const indexed, indexedHideChanges = "indexed", "indexed_hidings"
	if t.Counters[indexed] != t.Counters[counterGrouped] || t.Counters[indexedHideChanges] != t.Counters[counterHideChanges] {
		startReindex(t)
	}
	t.DeleteCounters(indexed, indexedHideChanges)
}
