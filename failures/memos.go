package failures

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// Memos are small key-value records that expire, such as sessions. The consoles of all servers share them.
type Memos struct{ db database }

// Memo is one record, which expires at Until. Kind and Key together are its name.
type Memo struct {
	Kind, Key, Value string
	Until            time.Time
}

// Add stores a memo, unless there is one with its name. It returns the one that the store has now.
func (ms Memos) Add(ctx context.Context, m Memo) (stored Memo, err error) {
	err = ms.db.write(ctx, "storing a memo", func(t *tx) error {
		t.Exec(`DELETE FROM {memos} WHERE until_at <= $1`, microsOf(t.Now))
		t.Upsert(failuredb.Row{Table: "memos", Key: "kind name", Keep: "until_at value"}, m.Kind, m.Key, microsOf(m.Until), m.Value)
		stored = m // the query finds nothing if m has expired already
		if found := queryMemos(t, m.Kind, `AND name = $3`, m.Key); len(found) > 0 {
			stored = found[0]
		}
		return nil
	})
	return stored, err
}

// Set stores a memo, and replaces the one with its name.
func (ms Memos) Set(ctx context.Context, m Memo) error {
	return ms.db.write(ctx, "storing a memo", func(t *tx) error {
		setMemo(t, m)
		return nil
	})
}

func setMemo(t *tx, m Memo) {
	t.Upsert(failuredb.Row{Table: "memos", Key: "kind name", Replace: "until_at value"}, m.Kind, m.Key, microsOf(m.Until), m.Value)
}

// Change gives a memo another value. It does nothing if there is none with its name.
func (ms Memos) Change(ctx context.Context, m Memo) error {
	return ms.db.write(ctx, "changing a memo", func(t *tx) error {
		t.Exec(`UPDATE {memos} SET value = $3 WHERE kind = $1 AND name = $2`, m.Kind, m.Key, m.Value)
		return nil
	})
}

// Remove removes a memo, if there is one.
func (ms Memos) Remove(ctx context.Context, kind, key string) error {
	return ms.db.write(ctx, "removing a memo", func(t *tx) error {
		t.RequireDurable() // it may be a revoked token, so the server must notice if a failover brings it back
		t.Exec(`DELETE FROM {memos} WHERE kind = $1 AND name = $2`, kind, sanitize(key, maxName))
		return nil
	})
}

// Get returns a memo, or [ErrNotFound].
func (ms Memos) Get(ctx context.Context, kind, key string) (m Memo, err error) {
	err = ms.db.read(ctx, "reading a memo", func(t *tx) error {
		found := queryMemos(t, kind, `AND name = $3`, sanitize(key, maxName))
		if len(found) == 0 {
			return errorf(ErrNotFound, "there is no such %s", kind)
		}
		m = found[0]
		return nil
	})
	return m, err
}

// List returns up to 1,000 memos of a kind, those that last longest first.
func (ms Memos) List(ctx context.Context, kind string) (all []Memo, err error) {
	err = ms.db.read(ctx, "listing memos", func(t *tx) error {
		all = queryMemos(t, kind, `ORDER BY until_at DESC LIMIT 1000`)
		return nil
	})
	return all, err
}

// queryMemos returns the memos of a kind that have not expired. sqlSuffix ends the query, and its arguments begin with
// $3.
func queryMemos(t *tx, kind, sqlSuffix string, args ...any) (all []Memo) {
	m := Memo{Kind: kind}
	t.Each(`SELECT name, until_at, value FROM {memos} WHERE kind = $1 AND until_at > $2 `+sqlSuffix, append(sqlArgs{kind, microsOf(t.Now)}, args...),
		sqlArgs{&m.Key, (*micros)(&m.Until), &m.Value}, func() { all = append(all, m) })
	return all
}
