package postgres_test

import (
	"context"
	"log"
	"os"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

// A service writes its row and the message about it in one transaction, so that both are
// there, or neither. A relay, such as holdfast relay, publishes the message after the commit.
func Example() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()

	type order struct{ ID, Cents int }
	placed := outbox.MustDefine[order]("orders.placed", 1)
	tables := postgres.Layout{} // the schema "holdfast", which holdfast migrate creates

	o := order{ID: 7, Cents: 1250}
	err = pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "INSERT INTO orders (id, cents) VALUES ($1, $2)", o.ID, o.Cents); err != nil {
			return err
		}
		return placed.Add(ctx, tables.Tx(tx), o) // with database/sql: tables.SQLTx(tx)
	})
	if err != nil {
		log.Fatal(err)
	}
}

// Create or update the tables, as holdfast migrate does.
func ExampleStore_Migrate() {
	ctx := context.Background()
	s, err := postgres.Open(ctx, postgres.Config{URL: os.Getenv("DATABASE_URL")})
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	if err := s.Migrate(ctx); err != nil {
		log.Fatal(err)
	}
}
