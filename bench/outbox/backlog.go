package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/outbox"
)

const (
	warmRows    = 1_000 // so that each lane was claimed from once
	warmUp      = 50    // single rows that are not counted
	rowInterval = 20 * time.Millisecond
)

// backlogScenario is a state of the table into which new rows are added.
type backlogScenario struct {
	name    string
	title   string
	prepare func(ctx context.Context, s *schema) (end func(), err error)
}

func backlogScenarios(g options) []backlogScenario {
	nothing := func() {}
	fewer := min(g.waiting, 200_000) // only the missing exchange has a target for more, and filling takes time
	return []backlogScenario{
		{emptyTable, "an empty table", func(context.Context, *schema) (func(), error) { return nothing, nil }},
		{"missing", fmt.Sprintf("%d rows for a missing exchange", g.waiting), func(ctx context.Context, s *schema) (func(), error) {
			return nothing, s.insert(ctx, uniqueName(), "nobody", g.waiting)
		}},
		{"unrouted", fmt.Sprintf("%d rows under a key without a queue", fewer/10), func(ctx context.Context, s *schema) (func(), error) {
			return nothing, s.insert(ctx, "", uniqueName(), fewer/10)
		}},
		{"held", fmt.Sprintf("%d rows behind one that waits, in each lane", fewer/64), func(ctx context.Context, s *schema) (func(), error) {
			if err := s.insert(ctx, "", "nobody", fewer); err != nil {
				return nil, err
			}
			_, err := s.testbed.pool.Exec(ctx, fmt.Sprintf(`
				UPDATE %[1]s.outbox SET ordering_key = 'of lane ' || lane;
				UPDATE %[1]s.outbox SET holds = true, refusals = 1, due_at = now() + interval '1 hour' WHERE seq <= 64`, s.name))
			return nothing, err
		}},
		{"snapshot", fmt.Sprintf("a snapshot that is older than %d published rows", g.passed), func(ctx context.Context, s *schema) (func(), error) {
			return s.publishDuringTx(ctx, "SELECT count(*) FROM %s.outbox", g.passed)
		}},
		{"writer", fmt.Sprintf("a writer that is older than %d published rows", g.passed), func(ctx context.Context, s *schema) (func(), error) {
			return s.publishDuringTx(ctx, "INSERT INTO %s.outbox (id, lane, destination, keys, payload) VALUES (gen_random_uuid(), 0, '', ARRAY['late'], '')", g.passed)
		}},
	}
}

// emptyTable is the scenario that the others are compared with.
const emptyTable = "empty"

func scenarioNames() []string {
	var n []string
	for _, sc := range backlogScenarios(options{}) {
		n = append(n, sc.name)
	}
	return n
}

// insert adds n rows for one destination and key.
func (s *schema) insert(ctx context.Context, destination, key string, n int) error {
	_, err := s.testbed.pool.Exec(ctx, fmt.Sprintf(`
		INSERT INTO %s.outbox (id, lane, destination, keys, payload)
		SELECT gen_random_uuid(), n %% 64, $1, ARRAY[$2], decode(repeat('2a', %d), 'hex') FROM generate_series(1, $3) n`, s.name, bodySize), destination, key, n)
	return err
}

// publishDuringTx begins a transaction with a statement, and lets n rows be published beside it.
func (s *schema) publishDuringTx(ctx context.Context, begin string, n int) (end func(), err error) {
	conn, err := pgx.Connect(ctx, s.testbed.postgres)
	if err != nil {
		return nil, err
	}
	end = func() { _ = conn.Close(context.Background()) }
	if _, err = conn.Exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ"); err == nil {
		_, err = conn.Exec(ctx, fmt.Sprintf(begin, s.name))
	}
	const some = 10_000
	for passed := 0; passed < n && err == nil; passed += some {
		if err = s.insert(ctx, "", "passed", some); err == nil {
			_, err = s.testbed.pool.Exec(ctx, "UPDATE "+s.name+".outbox SET state = 'published', published_at = now() WHERE state = 'pending'")
		}
	}
	if err != nil {
		end()
	}
	return end, err
}

// measureWaiting measures a single row's latency and database CPU in each scenario, against the first.
func measureWaiting(ctx context.Context, g *testbed) ([]figure.Row, error) {
	all := backlogScenarios(g.options)
	if len(g.beside) > 0 {
		all = slices.DeleteFunc(all, func(sc backlogScenario) bool { return sc.name != emptyTable && !slices.Contains(g.beside, sc.name) })
	}
	latencies, costs := make([][]float64, len(all)), make([][]float64, len(all))
	for i, sc := range all {
		logf("a single row beside %s", sc.title)
		for range g.rounds {
			latency, cost, err := measureBacklog(ctx, g, sc)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", sc.title, err)
			}
			logf("  %6.1f ms, %6.2f ms of the database", latency, cost)
			latencies[i], costs[i] = append(latencies[i], latency), append(costs[i], cost)
		}
	}
	var rows []figure.Row
	for i, sc := range all[1:] {
		rows = append(rows, figure.Compare("latency of a row beside "+sc.title+" / an empty table", "ms", latencies[i+1], latencies[0]).Most(2))
		if costs[0][0] > 0 {
			rows = append(rows, figure.Compare("database CPU for a row beside "+sc.title+" / an empty table", "ms/row", costs[i+1], costs[0]).Most(1.3))
		}
	}
	return rows, nil
}

func measureBacklog(ctx context.Context, g *testbed, sc backlogScenario) (latency, cost float64, err error) {
	s, err := g.newSchema(ctx)
	if err != nil {
		return 0, 0, err
	}
	defer s.drop()
	end, err := sc.prepare(ctx, s)
	if err != nil {
		return 0, 0, err
	}
	defer end()
	if _, err := g.pool.Exec(ctx, "CHECKPOINT"); err != nil { // otherwise the measurement would pay for writing the backlog
		return 0, 0, err
	}
	queue, remove, err := g.declareQueue()
	if err != nil {
		return 0, 0, err
	}
	defer remove()
	b, err := rabbitmq.Open(ctx, rabbitmq.Config{URL: g.amqp})
	if err != nil {
		return 0, 0, err
	}
	defer b.Close()
	r, err := outbox.NewRelay(outbox.RelayConfig{Outbox: s.store, Broker: b})
	if err != nil {
		return 0, 0, err
	}
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- r.Run(running) }()
	latency, cost, err = g.timeSingleRows(ctx, s, queue)
	stop()
	return latency, cost, errors.Join(err, <-ended)
}

// timeSingleRows adds rows one by one, each when the last one has arrived, after some that are not counted.
func (g *testbed) timeSingleRows(ctx context.Context, s *schema, queue string) (latency, cost float64, err error) {
	arrivals, err := g.ch.ConsumeWithContext(ctx, queue, "", true, false, false, false, nil)
	if err != nil {
		return 0, 0, err
	}
	if err := s.fill(ctx, queue, warmRows, 0); err != nil {
		return 0, 0, err
	}
	for range warmRows {
		if err := awaitDelivery(ctx, arrivals); err != nil {
			return 0, 0, err
		}
	}
	var waits []float64
	var before map[int]time.Duration
	for n := range warmUp + g.singles {
		if n == warmUp {
			before = g.backendCPU(ctx)
		}
		err := pgx.BeginFunc(ctx, g.pool, func(tx pgx.Tx) error { return outbox.Add(ctx, s.store.Tx(tx), messages(queue, 0, 1, 0)...) })
		if err != nil {
			return 0, 0, err
		}
		start := time.Now()
		if err := awaitDelivery(ctx, arrivals); err != nil {
			return 0, 0, err
		}
		if before != nil {
			waits = append(waits, float64(time.Since(start).Microseconds())/1000)
		}
		time.Sleep(rowInterval)
	}
	var used time.Duration
	for pid, now := range g.backendCPU(ctx) {
		if was, ok := before[pid]; ok {
			used += now - was
		}
	}
	return figure.Median(waits), float64(used.Microseconds()) / 1000 / float64(len(waits)), nil
}

func awaitDelivery(ctx context.Context, arrivals <-chan amqp.Delivery) error {
	select {
	case <-arrivals:
		return nil
	case <-time.After(runTimeout):
		return errors.New("a row does not arrive")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// backendCPU returns the CPU time of each database connection, if the database runs on this machine and
// lists them.
func (g *testbed) backendCPU(ctx context.Context) map[int]time.Duration {
	const tick = 10 * time.Millisecond
	used := map[int]time.Duration{}
	rows, err := g.pool.Query(ctx, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend'")
	if err != nil {
		return used
	}
	pids, _ := pgx.CollectRows(rows, pgx.RowTo[int]) // what is missing is not counted
	for _, pid := range pids {
		content, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "stat"))
		if _, after, ok := strings.Cut(string(content), ") "); err == nil && ok {
			fields := strings.Fields(after)
			user, _ := strconv.Atoi(fields[11])
			system, _ := strconv.Atoi(fields[12])
			used[pid] = time.Duration(user+system) * tick
		}
	}
	return used
}
