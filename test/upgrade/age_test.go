//go:build servers

package upgrade

import (
	"fmt"
	"regexp"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

var jsonTime = regexp.MustCompile(`\d{4}-\d\d-\d\dT[^"]+`)

// makeRecent moves the store's times, so that its last message arrived an hour ago. Tokens, plans and notifications expire.
func (s *deployment) makeRecent() {
	if len(s.rows("SELECT name FROM "+s.prefix+"settings WHERE name = 'incidents'")) == 0 { // be28898d
		s.makeNotificationsRecent()
		return
	}
	last := s.rows("SELECT max(arrived_at) AS at FROM " + s.prefix + "messages")[0]["at"].(int64)
	by := (time.Since(time.UnixMicro(last)) - time.Hour).Truncate(time.Second)
	for table, columns := range map[string][]string{
		"messages": {"arrived_at"}, "facts": {"arrived_at", "failed_at", "first_failed_at"}, "states": {"changed_at"},
		"bins": {"made_at", "first_at", "last_at"}, "memos": {"until_at"},
	} {
		for _, column := range columns {
			s.exec(fmt.Sprintf("UPDATE %s SET %s = %[2]s + %d WHERE %[2]s > 0", s.prefix+table, column, by.Microseconds()))
		}
	}
	for table, column := range map[string]string{"settings": "value", "memos": "value", "plans": "record", "groups": "record"} {
		s.moveJSONTimes(s.prefix+table, column, by)
	}
}

// makeQueuesRecent moves the times of the source queues, so that the last report has just arrived.
func (s *deployment) makeQueuesRecent() {
	last := s.rows("SELECT max(at) AS at FROM " + s.prefix + "replicas")[0]["at"].(int64)
	by := time.Since(time.UnixMicro(last))
	for _, table := range []string{"replicas", "source_minutes"} {
		s.exec(fmt.Sprintf("UPDATE %s SET at = at + %d", s.prefix+table, by.Microseconds()))
	}
	for _, table := range []string{"replicas", "source_states", "source_controls"} {
		s.moveJSONTimes(s.prefix+table, "record", by)
	}
}

func (s *deployment) moveJSONTimes(table, column string, by time.Duration) {
	for _, r := range s.rows("SELECT " + column + " FROM " + table) {
		moved := moveTimes(r[column].(string), by)
		_, err := s.db.ExecContext(s.t.Context(), fmt.Sprintf("UPDATE %s SET %s = $1 WHERE %[2]s = $2", table, column), moved, r[column])
		must(s.t, err)
	}
}

func moveTimes(record string, by time.Duration) string {
	return jsonTime.ReplaceAllStringFunc(record, func(text string) string {
		at, err := time.Parse(time.RFC3339Nano, text)
		if err != nil || at.IsZero() {
			return text
		}
		return at.Add(by).Format(time.RFC3339Nano)
	})
}

// makeNotificationsRecent dates the groups and their notifications an hour back, because both expire after a day.
func (s *deployment) makeNotificationsRecent() {
	const where = " WHERE name = 'notified webhook'"
	at := time.Now().Add(-time.Hour)
	var sent string
	must(s.t, s.db.QueryRowContext(s.t.Context(), "SELECT value FROM "+s.prefix+"settings"+where).Scan(&sent))
	_, err := s.db.ExecContext(s.t.Context(), "UPDATE "+s.prefix+"settings SET value = $1"+where, jsonTime.ReplaceAllString(sent, at.Format(time.RFC3339)))
	must(s.t, err)
	_, err = s.db.ExecContext(s.t.Context(), "UPDATE "+s.prefix+"bins SET made_at = $1, first_at = $1, last_at = $1 WHERE group_id = $2",
		at.UnixMicro(), broker.Fingerprint(outOfStock.Error()))
	must(s.t, err)
}

// makeWatchingRecent moves the times of a serve without a store, so that it has just counted the dead letters.
func (s *deployment) makeWatchingRecent() {
	counted := s.rows("SELECT max(record ->> '$.Letters.CountedAt') AS at FROM " + s.prefix + "source_states")[0]["at"].(string)
	last, err := time.Parse(time.RFC3339Nano, counted)
	must(s.t, err)
	by := time.Since(last)
	s.moveJSONTimes(s.prefix+"settings", "value", by)
	s.moveJSONTimes(s.prefix+"source_states", "record", by)
	s.moveJSONTimes(s.prefix+"source_controls", "record", by)
}
