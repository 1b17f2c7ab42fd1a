package failures

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/scrub"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// Errors, notes and filters may quote a value that is to be erased. This section scrubs the tables that keep such
// texts: it replaces the value by ***.

// recordScrubber returns a function that scrubs a column with the JSON of a T. It decodes the record and scrubs its
// strings, including the keys of maps, so that numbers and the JSON's structure stay intact. Struct fields named ID,
// Root, Queue or Broker are kept, and so are named string types other than [Filter]. A text that is no such JSON is
// scrubbed as it is.
func recordScrubber[T any](t *tx, matcher scrub.Matcher) func(string) string {
	records := scrub.Records{Matcher: matcher, KeepFields: []string{"ID", "Root", "Queue", "Broker"}, TextType: reflect.TypeFor[Filter]()}
	return func(text string) string {
		var record T
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		if !json.Valid([]byte(text)) || decoder.Decode(&record) != nil {
			return matcher.Scrub(text)
		}
		before := t.EncodeRecord(&record)
		records.Clean(&record)
		if after := t.EncodeRecord(&record); after != before {
			return after
		}
		return text
	}
}

// tableRows are the rows of a table that meet a condition.
type tableRows struct {
	table, where string
	args         sqlArgs
}

// scrubTexts scrubs each column that may quote the value. In a preview it only counts the texts.
func (e *eraser) scrubTexts(t *tx) error {
	// These tables are scrubbed twice, with a matcher each: the rows that are related to the erased messages, and the
	// other rows. The key of the map is the SQL test that selects them.
	for sqlTest, matcher := range map[string]scrub.Matcher{"IS TRUE": e.inRelated, "IS NOT TRUE": e.inUnrelated} {
		rows := func(table, related string, args ...any) tableRows {
			return tableRows{table, "(" + related + ") " + sqlTest, args}
		}
		e.scrubColumn(t, rows("{groups}", "id = ANY($1)", e.related.groups), "record", recordScrubber[groupRecord](t, matcher))
		notes := rows("{settings}", "name = ANY($1)", notesKeys(e.related.groups))
		// Settings are of many kinds. Condition selects those that are scrubbed with their group.
		notes.where += " AND " + failuredb.ScrubWithGroup.Condition()
		e.scrubColumn(t, notes, "value", recordScrubber[groupNotes](t, matcher))
		e.scrubColumn(t, rows("{plans}", "id = ANY($1)", e.related.plans), "record", recordScrubber[planRecord](t, matcher))
		audit := rows("{audit}", "group_id = ANY($1) OR plan_id = ANY($2) OR message = ANY($3)", e.related.groups, e.related.plans, e.Messages)
		e.scrubColumn(t, audit, "why", matcher.Scrub)
		e.scrubColumn(t, audit, "detail", matcher.Scrub)
	}

	// In the other tables, no row counts as related.
	all := func(table string) tableRows { return tableRows{table: table, where: "TRUE"} }
	settings := tableRows{table: "{settings}", where: failuredb.ScrubTexts.Condition()}
	e.scrubColumn(t, settings, "value", recordScrubber[any](t, e.inUnrelated))
	e.scrubColumn(t, all("{memos}"), "value", recordScrubber[any](t, e.inUnrelated))
	e.scrubColumn(t, all("{items}"), "note", e.inUnrelated.Scrub)
	e.scrubColumn(t, all("{places}"), "trouble", e.inUnrelated.Scrub)
	return nil
}

// scrubColumn counts the texts of a column that scrubText changes. Unless this is a preview, it writes them back.
func (e *eraser) scrubColumn(t *tx, rows tableRows, column string, scrubText func(string) string) {
	var text string
	changes := map[string]string{} // the scrubbed text, by the old one
	t.Each(`SELECT `+column+` FROM `+rows.table+` WHERE `+column+` <> '' AND `+rows.where, slices.Clone(rows.args), sqlArgs{&text}, func() {
		if clean := scrubText(text); clean != text {
			changes[text] = clean
			e.Texts++
		}
	})
	if !e.Erased || len(changes) == 0 {
		return
	}
	if rows.table == "{audit}" { // a trigger forbids changes of the audit log
		relock := e.db.UnlockAudit(t.Tx)
		defer relock()
	}
	// This is UPDATE table SET column = clean WHERE column = old AND condition. The condition's arguments come first.
	update := fmt.Sprintf(`UPDATE %s SET %s = $%d WHERE %[2]s = $%[4]d AND %s`, rows.table, column, len(rows.args)+1, len(rows.args)+2, rows.where)
	for old, clean := range changes {
		t.Exec(update, slices.Concat(rows.args, sqlArgs{clean, old})...)
	}
}
