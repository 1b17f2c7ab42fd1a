package mysql_test

import (
	"context"
	"database/sql"
	"log"

	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store/mysql"
)

type order struct{ ID, Cents int }

var placed = outbox.MustDefine[order]("orders.placed", 1)

// A service writes its row and the message about it in one transaction, so that both are
// there, or neither. A relay, such as holdfast relay, publishes the message after the commit.
func Example() {
	db, err := sql.Open("mysql", "user:password@tcp(127.0.0.1:3306)/shop")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	if err := placeOrder(context.Background(), db, order{ID: 7, Cents: 1250}); err != nil {
		log.Fatal(err)
	}
}

// placeOrder returns at the first error. After a deadlock, MySQL would commit each later statement by itself.
func placeOrder(ctx context.Context, db *sql.DB, o order) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // after a commit it does nothing
	if _, err := tx.ExecContext(ctx, "INSERT INTO orders (id, cents) VALUES (?, ?)", o.ID, o.Cents); err != nil {
		return err
	}
	tables := mysql.Layout{} // holdfast migrate creates them in the service's database
	if err := placed.Add(ctx, tables.Tx(tx), o); err != nil {
		return err
	}
	return tx.Commit()
}
