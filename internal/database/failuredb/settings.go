package failuredb

import (
	"fmt"
	"slices"
	"strings"
)

// The kinds of rows in the table settings. The list is closed: new state gets a table or a column.
const (
	SettingPolicy    = "policy"
	SettingTeams     = "teams" // apart from the policy, which an older release would write without them
	SettingSizes     = "sizes"
	SettingExpiring  = "expiring" // what retention will remove soon, by source queue
	SettingIncidents = "incidents"
	SettingBrakes    = "brakes"
	SettingReceipts  = "box"
	SettingIdentity  = "identity" // older releases notice a restore by it

	// These begin a name, and an id follows.
	PrefixNotes      = "notes "
	PrefixEvent      = "event "
	PrefixPlan       = "plan "
	PrefixNotified   = "notified "
	PrefixBrokerID   = "broker_id_"
	PrefixSpaceProbe = "room_"
	PrefixSideEffect = "side_effect_"
)

// EraseRule says what an erasure does with a kind of setting.
type EraseRule int

// The rules.
const (
	ScrubTexts     EraseRule = iota // also for a kind that this program does not know
	ScrubWithGroup                  // like the record of its group
	ScrubWithPlan                   // like the record of its plan
	KeepWhole                       // what is hidden must stay so, and each queue must stay with its team
)

type settingKind struct {
	name   string
	prefix bool
	erase  EraseRule
}

var settingKinds = []settingKind{
	{name: SettingPolicy, erase: KeepWhole},
	{name: SettingTeams, erase: KeepWhole},
	{name: SettingSizes, erase: KeepWhole},
	{name: SettingExpiring, erase: KeepWhole},
	{name: SettingIncidents, erase: ScrubTexts},
	{name: SettingBrakes, erase: ScrubTexts},
	{name: SettingReceipts, erase: ScrubTexts},
	{name: SettingIdentity, erase: ScrubTexts},
	{name: PrefixNotes, prefix: true, erase: ScrubWithGroup},
	{name: PrefixEvent, prefix: true, erase: KeepWhole},
	{name: PrefixPlan, prefix: true, erase: ScrubWithPlan},
	{name: PrefixNotified, prefix: true, erase: ScrubTexts},
	{name: PrefixBrokerID, prefix: true, erase: ScrubTexts},
	{name: PrefixSpaceProbe, prefix: true, erase: ScrubTexts},
	{name: PrefixSideEffect, prefix: true, erase: ScrubTexts},
}

func (k settingKind) has(name string) bool {
	return name == k.name || k.prefix && strings.HasPrefix(name, k.name)
}

func (k settingKind) condition() string {
	if k.prefix {
		return fmt.Sprintf("substr(name, 1, %d) = '%s'", len(k.name), k.name)
	}
	return "name = '" + k.name + "'"
}

// Condition selects the settings with this rule.
func (r EraseRule) Condition() string {
	var own, others []string
	for _, k := range settingKinds {
		if k.erase == r {
			own = append(own, k.condition())
		} else {
			others = append(others, k.condition())
		}
	}
	if r == ScrubTexts {
		return "NOT (" + strings.Join(others, " OR ") + ")"
	}
	return "(" + strings.Join(own, " OR ") + ")"
}

// SettingTexts returns those of the settings that exist, by name.
func (t *Tx) SettingTexts(names ...string) map[string]string {
	texts := map[string]string{}
	var name, text string
	if len(names) > 0 {
		t.Each(`SELECT name, value FROM {settings} WHERE name = ANY($1)`, []any{names}, []any{&name, &text}, func() { texts[name] = text })
	}
	return texts
}

// SettingText returns a setting, or "".
func (t *Tx) SettingText(name string) string { return t.SettingTexts(name)[name] }

// SaveSettingText stores a setting. A name of no known kind fails the transaction.
func (t *Tx) SaveSettingText(name, text string) {
	if !slices.ContainsFunc(settingKinds, func(k settingKind) bool { return k.has(name) }) {
		t.Fail(fmt.Errorf("failuredb: %q is no kind of setting", name))
	}
	t.Upsert(Row{Table: "settings", Key: "name", Replace: "value"}, name, text)
}

// SaveSetting stores a setting as JSON.
func (t *Tx) SaveSetting(name string, record any) { t.SaveSettingText(name, t.EncodeRecord(record)) }

// DeleteSettings removes those of the settings that exist.
func (t *Tx) DeleteSettings(names ...string) {
	t.Exec(`DELETE FROM {settings} WHERE name = ANY($1)`, names)
}
