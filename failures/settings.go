package failures

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/store"
)

// storedRules is the policy and the teams, as one transaction sees them.
type storedRules struct {
	policy       Policy
	teams        *teamsRecord // shared between transactions, so never changed
	teamBySource map[Source]string
}

// rules asks the database once in a transaction, so its first call must not be within [sqldb.Tx.Each].
func (t *tx) rules() *storedRules {
	if t.loadedRules != nil {
		return t.loadedRules
	}
	r := &storedRules{teams: &teamsRecord{}, teamBySource: map[Source]string{}}
	texts := t.settingTexts([]string{"policy", settingTeams})
	if text, there := texts["policy"]; there {
		t.noteDamage("policy", json.Unmarshal([]byte(text), &r.policy))
	}
	if text, there := texts[settingTeams]; there {
		decoded, err := decodeTeams(text)
		if err == nil {
			r.teams = decoded
		}
		t.noteDamage(settingTeams, err)
	}
	r.policy = r.policy.withDefaults()
	r.policy.Teams = r.teams.Teams
	t.loadedRules = r
	return r
}

func (t *tx) noteDamage(setting string, err error) {
	if err != nil {
		t.recordErr = errors.Join(t.recordErr, fmt.Errorf("%w: the record %q is damaged: %s", store.ErrSchema, setting, err.Error()))
	}
}

func (t *tx) settingTexts(names []string) map[string]string {
	texts := map[string]string{}
	var name, text string
	if len(names) > 0 {
		t.Each(`SELECT name, value FROM {settings} WHERE name = ANY($1)`, sqlArgs{names}, sqlArgs{&name, &text}, func() { texts[name] = text })
	}
	return texts
}

// loadSettings returns those of the records that exist, by name.
func loadSettings[T any](t *tx, names ...string) map[string]T {
	all := map[string]T{}
	for name, text := range t.settingTexts(names) {
		var record T
		t.noteDamage(name, json.Unmarshal([]byte(text), &record))
		all[name] = record
	}
	return all
}

func (t *tx) saveSetting(name string, record any) {
	t.Exec(`INSERT INTO {settings} (name, value) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = excluded.value`, name, t.encodeRecord(record))
}
