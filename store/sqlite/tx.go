package sqlite

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/storesql"
	"github.com/holdfast-mq/holdfast/store"
)

// Tx is a transaction of the caller, or one of the store's own. It implements
// [store.OutboxTx], [store.InboxTx] and [store.SetAsideTx].
type Tx struct {
	tableNames
	conn         Execer
	invalid      error // what is wrong with the layout, or with conn
	needsTxProbe bool  // only the database knows whether conn is in a transaction
}

var (
	_ store.OutboxTx   = (*Tx)(nil)
	_ store.InboxTx    = (*Tx)(nil)
	_ store.SetAsideTx = (*Tx)(nil)
)

// Unwrap returns the caller's transaction. The inbox recognises two wrappers of one transaction by it.
func (t *Tx) Unwrap() any { return t.conn }

// check makes sure that the next statement runs in a transaction.
func (t *Tx) check(ctx context.Context) error {
	if t.invalid != nil || !t.needsTxProbe {
		return t.invalid
	}
	// This pragma is a probe: SQLite refuses it in a transaction, and ignores it elsewhere. Trying BEGIN instead
	// would leave a transaction open on some connection of a pool.
	switch _, err := t.conn.ExecContext(ctx, "PRAGMA temp.synchronous = OFF"); {
	case err == nil:
		return storesql.ErrNoTransaction
	case strings.Contains(err.Error(), "inside a transaction"):
		return nil
	default:
		return classify("checking the transaction", err)
	}
}

// Savepoint implements [store.InboxTx].
func (t *Tx) Savepoint(ctx context.Context) error {
	if err := t.check(ctx); err != nil { // outside a transaction, SQLite would begin one
		return err
	}
	_, err := t.conn.ExecContext(ctx, "SAVEPOINT holdfast_once")
	return classify("setting a savepoint", err)
}

// EndSavepoint implements [store.InboxTx].
func (t *Tx) EndSavepoint(ctx context.Context, rollBack bool) error {
	if rollBack {
		if _, err := t.conn.ExecContext(ctx, "ROLLBACK TO holdfast_once"); err != nil {
			return classify("rolling back to a savepoint", err)
		}
	}
	_, err := t.conn.ExecContext(ctx, "RELEASE holdfast_once")
	return classify("releasing a savepoint", err)
}

// addSQL inserts any number of outbox rows with two parameters, because the number of parameters is limited. ?1 is a
// JSON array with an array of values for each entry. ?2 is all payloads, concatenated. Values 13 and 14 are a payload's
// offset and length in it. The coalesce is needed because SQLite returns NULL for a substr of an empty blob.
//
// Value 12 is not_before. If it is in the future, it also becomes due_at, which keeps the row waiting. "key" is the
// index in the JSON array.
const addSQL = `
INSERT INTO {outbox} (id, lane, destination, ordering_key, keys, type, content_type, headers, leave, correlation_id, reply_to, expires_at, not_before, due_at, payload)
SELECT value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, value ->> 7, value ->> 8, value ->> 9,
	value ->> 10, value ->> 11, value ->> 12, CASE WHEN value ->> 12 > {now} THEN value ->> 12 END,
	coalesce(substr(?2, 1 + (value ->> 13), value ->> 14), x'')
FROM json_each(?1) ORDER BY key`

// AddOutbox implements [store.OutboxTx]. If an id already exists, it writes none of the entries, and the transaction can
// go on.
func (t *Tx) AddOutbox(ctx context.Context, entries []store.Entry) error {
	if err := t.check(ctx); err != nil || len(entries) == 0 {
		return err
	}
	rows := make([][]any, len(entries))
	payloads := []byte{} // not nil, which would be null
	for i := range entries {
		e := &entries[i]
		if err := e.Validate(); err != nil {
			return err
		}
		rows[i] = []any{
			e.ID, e.Lane, e.Destination, e.OrderingKey, jsonOf(e.Keys), e.Type, e.ContentType, headerText(e.Headers),
			boolToInt(e.Leave), e.CorrelationID, e.ReplyTo, microsOf(e.Expires), microsOf(e.NotBefore), len(payloads), len(e.Payload),
		}
		payloads = append(payloads, e.Payload...)
	}
	_, err := t.conn.ExecContext(ctx, t.sql(addSQL), jsonOf(rows), payloads)
	if isDuplicate(err) {
		return fmt.Errorf("%w: adding to the outbox: %w", store.ErrDuplicate, err)
	}
	return classify("adding to the outbox", err)
}

func headerText(headers map[string]string) any {
	if len(headers) == 0 {
		return nil
	}
	return jsonOf(headers)
}
