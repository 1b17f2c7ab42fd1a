package failures

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// This section saves and loads plans, in a way that is safe while a server of an older release shares the store.
//
// Such a server does not know all fields of a plan, such as Changes and Retry. It would carry the plan out without
// them, and it drops them whenever it saves the plan, as after a receipt. So the fields are also kept in a setting. And
// the broker of each stored target gets a suffix, because a server leaves a plan alone if it does not know one of the
// plan's brokers.

// newerBrokerSuffix marks a plan that has a [planBackup].
const newerBrokerSuffix = " (for a newer holdfast serve)"

// heldBrokerSuffix marks a plan with held messages. Some releases know newerBrokerSuffix, but would not send held
// messages. The counts that they drop need no backup: see [heldView.recount].
const heldBrokerSuffix = " (for a holdfast serve that replays held messages)"

// planBackup has the fields of a plan that an older server would drop.
type planBackup struct {
	Changes     []string
	Retry       *Retry
	Followed    followedMessages
	Origins     []Source
	AcceptRisks []string
}

func planBackupKey(id int64) string { return fmt.Sprint(failuredb.PrefixPlan, id) }

func planBackupKeys(ids []int64) []string {
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = planBackupKey(id)
	}
	return keys
}

// These are LIKE patterns for the stored JSON of a plan that edits its messages.
const (
	likePlanWithChanges = `%"changes":%`
	likePlanWithEdit    = `%"edit":%`
)

// needsBackup reports whether the plan uses a feature that an older server would drop: changes, or trying again by
// itself.
func (p *planRecord) needsBackup() bool {
	return len(p.Changes) > 0 || p.Retry != nil || p.Followed.UpTo > 0
}

func (p *planRecord) save(t *tx) {
	stored := *p
	if p.Held.Total > 0 {
		stored.Targets = withBrokerSuffix(stored.Targets, heldBrokerSuffix)
	}
	if p.needsBackup() {
		t.SaveSetting(planBackupKey(p.ID), planBackup{p.Changes, p.Retry, p.Followed, p.Origins, p.AcceptRisks})
		stored.Targets = withBrokerSuffix(stored.Targets, newerBrokerSuffix)
	}
	t.NextID(counterPlanSaves) // servers poll this counter
	isOpen := !p.Stage.Final() || p.hasUnsettledItems()
	t.Upsert(failuredb.Row{Table: "plans", Key: "id", Replace: "open record"}, p.ID, isOpen, t.EncodeRecord(&stored))
}

func withBrokerSuffix(targets []Target, suffix string) []Target {
	targets = slices.Clone(targets)
	for i := range targets {
		targets[i].Broker += suffix
	}
	return targets
}

func (p *planRecord) hasBrokerSuffix(suffix string) bool {
	return len(p.Targets) > 0 && strings.HasSuffix(p.Targets[0].Broker, suffix)
}

func (p *planRecord) trimBrokerSuffix(suffix string) {
	for i := range p.Targets {
		p.Targets[i].Broker = strings.TrimSuffix(p.Targets[i].Broker, suffix)
	}
}

// queryPlans is the only way to read plans. It undoes what save has done for older servers. rest is the SQL after FROM.
func queryPlans(t *tx, rest string, args ...any) []*planRecord {
	all := queryRecords[planRecord](t, `SELECT record FROM {plans} `+rest, args...)
	for _, p := range all {
		if p.hasBrokerSuffix(newerBrokerSuffix) { // save appends this suffix last, so it comes off first
			p.restoreFromBackup(t)
		}
		if p.hasBrokerSuffix(heldBrokerSuffix) && p.Held.Total == 0 { // an older server has dropped the counts
			p.held().recount(t)
		}
		p.trimBrokerSuffix(heldBrokerSuffix)
	}
	return all
}

// restoreFromBackup brings back the fields that an older server has dropped, and removes the suffix. If the backup is
// gone, the suffix stays, so that no server sends the messages without their changes.
func (p *planRecord) restoreFromBackup(t *tx) {
	if !p.needsBackup() { // it needed one when the suffix was added, so its fields were dropped
		found := queryRecords[planBackup](t, `SELECT value FROM {settings} WHERE name = $1`, planBackupKey(p.ID))
		if len(found) == 0 {
			return
		}
		p.Changes = found[0].Changes
		p.Retry = found[0].Retry
		p.Followed = found[0].Followed
		p.Origins = found[0].Origins
		p.AcceptRisks = found[0].AcceptRisks
	}
	p.trimBrokerSuffix(newerBrokerSuffix)
}
