package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/bench/host"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/mysql"
)

// measureMySQL reports the completed rounds even after an error.
func measureMySQL(ctx context.Context, g *testbed) ([]figure.Row, error) {
	product := map[string]string{"mysql": "MySQL", "mariadb": "MariaDB"}[g.mysqlServer]
	results, err := measureVariants(ctx, g, []variant{
		{name: baseline, prepare: relayOnMySQL},
		{name: "watermill", prepare: watermillOnMySQL, divisor: 4},
		{name: "large", prepare: relayOnMySQL, factor: largeFactor},
	})
	var rows []figure.Row
	compare := func(title string, ours, peer []result) {
		if len(ours) > 0 && len(peer) > 0 {
			rows = append(rows, figure.CompareBy(product+": "+title, "rows/s", ours, peer, func(r result) float64 { return r.rate }))
		}
	}
	compare("relay / Watermill's SQL forwarder", results[baseline], results["watermill"])
	compare(fmt.Sprintf("relay, %d rows / %d rows", g.rows*largeFactor, g.rows), results["large"], results[baseline])
	if err != nil {
		return rows, err
	}
	trips, err := countMySQLTrips(ctx, g)
	if err != nil {
		return rows, err
	}
	return append(rows, figure.Once(product+": outbox.Add, round trips added / the limit of 3", "trips", float64(trips), 3).Most(1)), nil
}

// mysqlDatabase is a migrated database for one run.
type mysqlDatabase struct {
	name, url string
	db        *sql.DB
	store     *mysql.Store
}

func (g *testbed) newMySQLDatabase(ctx context.Context) (*mysqlDatabase, error) {
	admin, err := host.OpenMySQL(g.mysql)
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	d := &mysqlDatabase{name: uniqueName()}
	u, _ := url.Parse(g.mysql) // OpenMySQL has checked it
	u.Path = "/" + d.name
	d.url = u.String()
	if d.db, err = host.OpenMySQL(d.url); err != nil {
		return nil, err
	}
	if _, err := admin.ExecContext(ctx, "CREATE DATABASE "+d.name); err != nil {
		return nil, errors.Join(err, d.db.Close())
	}
	d.store, err = mysql.Open(ctx, mysql.Config{URL: d.url})
	if err == nil {
		err = d.store.Migrate(ctx)
	}
	if err != nil {
		d.drop()
		return nil, err
	}
	return d, nil
}

// drop also works after an interrupt.
func (d *mysqlDatabase) drop() {
	if d.store != nil {
		d.store.Close()
	}
	defer d.db.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := d.db.ExecContext(ctx, "DROP DATABASE "+d.name); err != nil {
		logf("  the database %s is left behind: %v", d.name, err)
	}
}

func relayOnMySQL(ctx context.Context, g *testbed, queue string, rows int) (fixture, error) {
	d, err := g.newMySQLDatabase(ctx)
	if err != nil {
		return fixture{}, err
	}
	err = fill(rows, func(first, n int) error {
		tx, err := d.db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // after a commit it changes nothing
		if err := outbox.Add(ctx, mysql.Layout{}.Tx(tx), messages(queue, first, n, 0)...); err != nil {
			return err
		}
		return tx.Commit()
	})
	if err == nil {
		_, err = d.db.ExecContext(ctx, "ANALYZE TABLE holdfast_outbox")
	}
	if err != nil {
		d.drop()
		return fixture{}, err
	}
	publish := func(ctx context.Context, m *stopwatch) error {
		return publishWith(g, timedFromFirstClaim{d.store, m}, 0)(ctx, m)
	}
	return fixture{publish, d.drop}, nil
}

// timedFromFirstClaim leaves out the warm-up. The relay has up to 4,000 rows in flight when that ends, so a
// short run would get most of their work for free.
type timedFromFirstClaim struct {
	*mysql.Store
	stopwatch *stopwatch
}

func (s timedFromFirstClaim) Claim(ctx context.Context, request store.Claim) ([]store.Row, error) {
	s.stopwatch.startNow()
	return s.Store.Claim(ctx, request)
}

// countMySQLTrips counts on the wire what the first outbox.Add of a connection costs.
func countMySQLTrips(ctx context.Context, g *testbed) (int, error) {
	d, err := g.newMySQLDatabase(ctx)
	if err != nil {
		return 0, err
	}
	defer d.drop()
	link := netfault.NewLink(2 * time.Millisecond)
	proxy, through, err := link.Before(d.url)
	if err != nil {
		return 0, err
	}
	defer proxy.Close()
	db, err := host.OpenMySQL(through)
	if err != nil {
		return 0, err
	}
	defer db.Close()
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return 0, err
	}
	before := link.RoundTrips()
	err = outbox.Add(ctx, mysql.Layout{}.Tx(tx), messages("orders", 0, 1, 0)...)
	trips := link.RoundTrips() - before
	return trips, errors.Join(err, tx.Rollback())
}
