package main

import (
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/outbox"
)

// measureTrips counts on the wire what outbox.Add adds to a transaction. The first one of a connection prepares the
// statement, and is not counted.
func measureTrips(ctx context.Context, g *testbed) ([]figure.Row, error) {
	p, err := newProducer(ctx, g)
	if err != nil {
		return nil, err
	}
	defer p.drop()
	w, err := startRoundTripCounter(g.postgres)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	var rows []figure.Row
	for _, d := range []struct {
		name  string
		trips func(ctx context.Context, w *roundTripCounter, with bool) (int64, error)
	}{{"pgx.Tx", p.pgxTrips}, {"sql.Tx", p.sqlTrips}} {
		without, err := d.trips(ctx, w, false)
		with, err2 := d.trips(ctx, w, true)
		if err := errors.Join(err, err2); err != nil {
			return nil, err
		}
		logf("outbox.Add, %s: %d round trips in a transaction, %d without", d.name, with, without)
		added := float64(with - without)
		rows = append(rows, figure.Once("outbox.Add on "+d.name+": round trips added / the limit of 1", "trips", added, 1).Most(1))
	}
	return rows, nil
}

func (p *producer) pgxTrips(ctx context.Context, w *roundTripCounter, with bool) (int64, error) {
	conn, err := pgx.Connect(ctx, w.url)
	if err != nil {
		return 0, err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	do := p.insertOnly
	if with {
		do = p.insertAndAdd
	}
	once := func() error { return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return do(ctx, tx) }) }
	if err := once(); err != nil {
		return 0, err
	}
	before := w.ready.Load()
	err = once()
	return w.ready.Load() - before, err
}

func (p *producer) sqlTrips(ctx context.Context, w *roundTripCounter, with bool) (int64, error) {
	db, err := sql.Open("pgx", w.url)
	if err != nil {
		return 0, err
	}
	defer db.Close()
	db.SetMaxOpenConns(1)
	if err := p.inSQL(ctx, db, with); err != nil {
		return 0, err
	}
	before := w.ready.Load()
	err = p.inSQL(ctx, db, with)
	return w.ready.Load() - before, err
}

func (p *producer) inSQL(ctx context.Context, db *sql.DB, with bool) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // after a commit it changes nothing
	if _, err := tx.ExecContext(ctx, p.insert, make([]byte, bodySize)); err != nil {
		return err
	}
	if with {
		if err := outbox.Add(ctx, p.store.SQLTx(tx), messages("orders", 0, 1, 0)...); err != nil {
			return err
		}
	}
	return tx.Commit()
}
