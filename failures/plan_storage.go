package failures

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// An older server on the same store knows neither changes nor retries, and drops them when it saves a receipt. So they
// are also kept in a setting, and the stored plan names brokers that no server has, which keeps an older one from
// carrying it out.

const newerBrokerSuffix = " (for a newer holdfast serve)"

// heldBrokerSuffix does the same for a plan with held messages, which the releases that know the other suffix would
// count but not send. What they drop is counted again from the items.
const heldBrokerSuffix = " (for a holdfast serve that replays held messages)"

// planBackup is what an older server would drop.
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
	t.NextID(counterPlanSaves)
	t.Upsert(failuredb.Row{Table: "plans", Key: "id", Replace: "open record"},
		p.ID, !p.Stage.Final() || p.hasUnsettledItems(), t.EncodeRecord(&stored))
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

// queryPlans is the only way to read plans.
func queryPlans(t *tx, rest string, args ...any) []*planRecord {
	all := queryRecords[planRecord](t, `SELECT record FROM {plans} `+rest, args...)
	for _, p := range all {
		if p.hasBrokerSuffix(newerBrokerSuffix) {
			p.restore(t)
		}
		if p.hasBrokerSuffix(heldBrokerSuffix) && p.Held.Total == 0 {
			p.held().recount(t)
		}
		p.trimBrokerSuffix(heldBrokerSuffix)
	}
	return all
}

// restore leaves the suffix if the backup is gone, so that no server sends the messages unedited.
func (p *planRecord) restore(t *tx) {
	if !p.needsBackup() {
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
