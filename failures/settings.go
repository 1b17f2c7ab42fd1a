package failures

import (
	"encoding/json"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/store"
)

// storedRules is the policy and the teams, as one transaction sees them.
type storedRules struct {
	policy       Policy
	teams        *teamsRecord      // shared between transactions, so never changed
	names        resolve.Table     // the spellings of queues, by which teams are matched; nil without teams
	teamBySource map[Source]string // caches the results of [tx.teamOf]
}

// rules returns the policy and the teams. Its first call in a transaction makes a query, so that call must not be
// within a callback of [sqldb.Tx.Each].
func (t *tx) rules() *storedRules {
	if t.loadedRules != nil {
		return t.loadedRules
	}
	r := &storedRules{teams: &teamsRecord{}, teamBySource: map[Source]string{}}
	texts := t.SettingTexts(failuredb.SettingPolicy, failuredb.SettingTeams)
	if text, isStored := texts[failuredb.SettingPolicy]; isStored {
		t.failIfDamaged(failuredb.SettingPolicy, json.Unmarshal([]byte(text), &r.policy))
	}
	if text, isStored := texts[failuredb.SettingTeams]; isStored {
		decoded, err := decodeTeams(text)
		if err == nil {
			r.teams = decoded
			r.names = t.queueNames()
		}
		t.failIfDamaged(failuredb.SettingTeams, err)
	}
	r.policy = r.policy.withDefaults()
	r.policy.Teams = r.teams.Teams
	t.loadedRules = r
	return r
}

// failIfDamaged fails the transaction if err, from decoding a stored record, is not nil.
func (t *tx) failIfDamaged(setting string, err error) {
	if err != nil {
		t.Fail(fmt.Errorf("%w: the record %q is damaged: %s", store.ErrSchema, setting, err.Error()))
	}
}

// loadSettings decodes those of the settings that exist from JSON, and returns them by name.
func loadSettings[T any](t *tx, names ...string) map[string]T {
	all := map[string]T{}
	for name, text := range t.SettingTexts(names...) {
		var record T
		t.failIfDamaged(name, json.Unmarshal([]byte(text), &record))
		all[name] = record
	}
	return all
}
