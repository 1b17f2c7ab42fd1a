package failuredb

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

// Tx is a transaction of the failure store. Counters has the rows of the table counters, which are named integers, and
// Now has the database's time. Both are read when the transaction begins.
type Tx struct {
	sqldb.Tx
	Counters map[string]int64
	Now      time.Time

	err               error // see [Tx.Fail]
	acceptsUnmigrated bool  // see [DB.ReadBeforeMigration]

	// These serve the [journal], by which a process of holdfast serve notices that the database has lost its commits.
	server, lock               string // the process's id and the lock that it holds; only set in its writes
	requiresDurability, behind bool   // see [Tx.RequireDurable] and [journal.detectLoss]
}

const countersSQL = `SELECT name, n, {now} FROM {counters}`

// loadCounters fills t.Counters and t.Now. If t.server is set, it adds that process's rows of server_commits.
func (t *Tx) loadCounters() {
	query := countersSQL
	var args []any
	if t.server != "" {
		query += " UNION ALL " + ownCommitsSQL
		args = []any{t.server}
	}
	t.Counters = map[string]int64{}
	var name string
	var n int64
	t.Each(query, args, []any{&name, &n, (*Micros)(&t.Now)}, func() { t.Counters[name] = n })
}

// Fail makes the transaction roll back and return err when its function has ended. Fail(nil) does nothing.
func (t *Tx) Fail(err error) { t.err = errors.Join(t.err, err) }

// Together calls functions whose queries may share round trips: see [sqldb.Together].
func (t *Tx) Together(fns ...func()) { sqldb.TogetherIn(t.Tx, fns...) }

// SharesRoundTrips reports whether [Tx.Together] saves any.
func (t *Tx) SharesRoundTrips() bool { return sqldb.SharesRoundTrips(t.Tx) }

// SetCounter stores a counter. All writers of one counter must hold the same lock, because each works from its own
// copy.
func (t *Tx) SetCounter(name string, n int64) {
	t.Counters[name] = n
	t.Upsert(Row{Table: "counters", Key: "name", Replace: "n"}, name, n)
}

// DeleteCounters removes those of the counters that exist.
func (t *Tx) DeleteCounters(names ...string) {
	t.Exec(`DELETE FROM {counters} WHERE name = ANY($1)`, names)
	for _, name := range names {
		delete(t.Counters, name)
	}
}

// NextID adds one to a counter, and returns it.
func (t *Tx) NextID(counter string) int64 {
	t.SetCounter(counter, t.Counters[counter]+1)
	return t.Counters[counter]
}

// EncodeRecord returns v as JSON. If that fails, so does the transaction.
func (t *Tx) EncodeRecord(v any) string {
	text, err := json.Marshal(v)
	t.Fail(err)
	return string(text)
}

// Micros scans a time that is stored as microseconds since 1970.
type Micros time.Time

// Scan implements [database/sql.Scanner].
func (m *Micros) Scan(v any) error {
	n, _ := v.(int64)
	*m = Micros(TimeOf(n))
	return nil
}

// TimeOf converts stored microseconds since 1970 to a time. 0 becomes the zero time.
func TimeOf(micros int64) time.Time {
	if micros == 0 {
		return time.Time{}
	}
	return time.UnixMicro(micros).UTC()
}
