package failuredb

// The table settings holds the failure store's small records, as text by name. Some may quote personal data from
// messages. An erasure, which removes one person's data from the store, must know how to treat each of them. So each
// name must belong to a kind that is listed here with its [EraseRule]. To scrub a text is to replace that person's data
// in it.
//
// In SQL, {settings} stands for the table's name.

import (
	"fmt"
	"slices"
	"strings"
)

// The kinds of rows in the table settings. The list is closed: new state gets a table or a column.
const (
	SettingPolicy    = "policy"    // the rules that all users of the store obey, such as what is masked
	SettingTeams     = "teams"     // who has which queues
	SettingSizes     = "sizes"     // the bytes of the stored messages, by source queue
	SettingExpiring  = "expiring"  // what retention will remove soon, by source queue
	SettingIncidents = "incidents" // the list of incidents
	SettingBrakes    = "brakes"    // the signs that consumers have paused themselves, because most messages fail
	SettingReceipts  = "box"       // names the queue in which consumers report the outcomes of replayed messages

	// These begin a name, and an id follows. The names are stored, so their separators must stay as they are.
	PrefixNotes      = "notes "       // the notes on a group of similar failures
	PrefixEvent      = "event "       // the queues that an event of the audit log concerns
	PrefixNotified   = "notified "    // the state of one receiver of notifications
	PrefixBrokerID   = "broker_id_"   // the id of the broker with that name
	PrefixSpaceProbe = "room_"        // a filler that tests whether a full database has room again
	PrefixSideEffect = "side_effect_" // a warning about what reading a queue does to it
)

// EraseRule says what an erasure does with a kind of setting.
type EraseRule int

// The rules.
const (
	ScrubTexts     EraseRule = iota // scrub its texts; the default, also for a kind that this program does not know
	ScrubWithGroup                  // scrub it like its group of failures, which may or may not concern the person
	KeepWhole                       // leave it alone: a changed name could unmask data, or take a queue from its team
)

type settingKind struct {
	name   string
	prefix bool // name is only the start of its rows' names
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
	{name: PrefixNotes, prefix: true, erase: ScrubWithGroup},
	{name: PrefixEvent, prefix: true, erase: KeepWhole},
	{name: PrefixNotified, prefix: true, erase: ScrubTexts},
	{name: PrefixBrokerID, prefix: true, erase: KeepWhole},
	{name: PrefixSpaceProbe, prefix: true, erase: ScrubTexts},
	{name: PrefixSideEffect, prefix: true, erase: ScrubTexts},
}

// has reports whether the row with this name is of kind k.
func (k settingKind) has(name string) bool {
	if k.prefix {
		return strings.HasPrefix(name, k.name)
	}
	return name == k.name
}

// condition is has in SQL. It avoids LIKE, in which the _ of some prefixes would be a wildcard. The names are
// constants, so they need no escaping.
func (k settingKind) condition() string {
	if k.prefix {
		return fmt.Sprintf("substr(name, 1, %d) = '%s'", len(k.name), k.name)
	}
	return "name = '" + k.name + "'"
}

// Condition returns an SQL condition that selects the settings with this rule. For [ScrubTexts] it excludes the other
// rules instead, so that it also selects unknown kinds.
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
		args, scanInto := []any{names}, []any{&name, &text}
		t.Each(`SELECT name, value FROM {settings} WHERE name = ANY($1)`, args, scanInto, func() { texts[name] = text })
	}
	return texts
}

// SettingText returns a setting, or "".
func (t *Tx) SettingText(name string) string { return t.SettingTexts(name)[name] }

// SaveSettingText stores a setting. A name of no known kind fails the transaction.
func (t *Tx) SaveSettingText(name, text string) {
	if !slices.ContainsFunc(settingKinds, func(k settingKind) bool { return k.has(name) }) {
		t.Fail(fmt.Errorf("failuredb: %q is no kind of setting", name)) // so the write below is never committed
	}
	t.Upsert(Row{Table: "settings", Key: "name", Replace: "value"}, name, text)
}

// SaveSetting stores a setting as JSON.
func (t *Tx) SaveSetting(name string, record any) { t.SaveSettingText(name, t.EncodeRecord(record)) }

// DeleteSettings removes those of the settings that exist.
func (t *Tx) DeleteSettings(names ...string) {
	t.Exec(`DELETE FROM {settings} WHERE name = ANY($1)`, names)
}
