package postgres

import (
	"database/sql"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/holdfast-mq/holdfast/store"
)

func TestTxRefusesWhatIsNoTransaction(t *testing.T) {
	pool := stdlib.OpenDB(pgx.ConnConfig{})
	_ = pool.Close() // so it never connects
	ctx, l := t.Context(), Layout{}
	for i, tx := range []*Tx{l.SQLTx(pool), l.SQLTx(struct{ *sql.DB }{pool}), l.SQLTx(nil), l.SQLTx((*sql.Tx)(nil))} {
		_, _, recorded := tx.RecordInbox(ctx, store.Handled{Consumer: "billing", ID: "1"})
		added := tx.AddOutbox(ctx, []store.Entry{{ID: store.NewID(), Keys: []string{"k"}}})
		if !errors.Is(recorded, store.ErrConfig) || !errors.Is(added, store.ErrConfig) {
			t.Fatalf("%d: the inbox says %v, and the outbox %v", i, recorded, added)
		}
	}
}
