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

func recordScrubber[T any](t *tx, v scrub.Matcher) func(string) string {
	records := scrub.Records{Matcher: v, KeepFields: []string{"ID", "Root", "Queue", "Broker"}, TextType: reflect.TypeFor[Filter]()}
	return func(text string) string {
		var record T
		d := json.NewDecoder(strings.NewReader(text))
		d.UseNumber()
		if !json.Valid([]byte(text)) || d.Decode(&record) != nil {
			return v.Scrub(text)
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

func (e *eraser) scrubTexts(t *tx) error {
	for test, v := range map[string]scrub.Matcher{"IS TRUE": e.inRelated, "IS NOT TRUE": e.elsewhere} {
		rows := func(table, related string, args ...any) tableRows {
			return tableRows{table, "(" + related + ") " + test, args}
		}
		e.scrubColumn(t, rows("{groups}", "id = ANY($1)", e.related.groups), "record", recordScrubber[groupRecord](t, v))
		notes := rows("{settings}", "name = ANY($1)", notesKeys(e.related.groups))
		notes.where += " AND " + failuredb.ScrubWithGroup.Condition()
		e.scrubColumn(t, notes, "value", recordScrubber[groupNotes](t, v))
		e.scrubColumn(t, rows("{plans}", "id = ANY($1)", e.related.plans), "record", recordScrubber[planRecord](t, v))
		backups := rows("{settings}", "name = ANY($1)", planBackupKeys(e.related.plans))
		backups.where += " AND " + failuredb.ScrubWithPlan.Condition()
		e.scrubColumn(t, backups, "value", recordScrubber[planBackup](t, v))
		audit := rows("{audit}", "group_id = ANY($1) OR plan_id = ANY($2) OR message = ANY($3)", e.related.groups, e.related.plans, e.Messages)
		e.scrubColumn(t, audit, "why", v.Scrub)
		e.scrubColumn(t, audit, "detail", v.Scrub)
	}
	all := func(table string) tableRows { return tableRows{table: table, where: "TRUE"} }
	settings := tableRows{table: "{settings}", where: failuredb.ScrubTexts.Condition()}
	e.scrubColumn(t, settings, "value", recordScrubber[any](t, e.elsewhere))
	e.scrubColumn(t, all("{memos}"), "value", recordScrubber[any](t, e.elsewhere))
	e.scrubColumn(t, all("{items}"), "note", e.elsewhere.Scrub)
	e.scrubColumn(t, all("{places}"), "trouble", e.elsewhere.Scrub)
	return nil
}

func (e *eraser) scrubColumn(t *tx, rows tableRows, column string, cleaned func(string) string) {
	var text string
	changes := map[string]string{}
	t.Each(`SELECT `+column+` FROM `+rows.table+` WHERE `+column+` <> '' AND `+rows.where, slices.Clone(rows.args), sqlArgs{&text}, func() {
		if clean := cleaned(text); clean != text {
			changes[text] = clean
			e.Texts++
		}
	})
	if !e.Erased || len(changes) == 0 {
		return
	}
	if rows.table == "{audit}" {
		lock := e.db.UnlockAudit(t.Tx)
		defer lock()
	}
	update := fmt.Sprintf(`UPDATE %s SET %s = $%d WHERE %[2]s = $%[4]d AND %s`, rows.table, column, len(rows.args)+1, len(rows.args)+2, rows.where)
	for old, clean := range changes {
		t.Exec(update, slices.Concat(rows.args, sqlArgs{clean, old})...)
	}
}
