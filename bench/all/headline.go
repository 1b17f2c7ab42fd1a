package main

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

// headline opens the page. It takes a few rows from shorter runs of the other parts' benchmarks.
var headline = part{
	Name: "headline", Title: "In short",
	About: "Ten ratios of Holdfast's rate to that of a peer, which is [other code for the same job](../bench/README.md). Above 1, Holdfast is faster. " +
		"The range spans the single rounds. The targets are our own goals, so a row can beat its peer and still miss. " +
		"`make bench PARTS=headline` measures just these, within ten minutes.",
	needs: []string{"rabbitmq4", "postgres", "kafka4"},
	commands: []string{
		consumer + "rabbitmq -brokers rabbitmq4 -only happy,retry -rounds 3",
		consumer + "jetstream -only retry -messages 40000 -rounds 3",
		"run -C bench/kafka . -parts loops -rounds 3",
		"run ./bench/sidecar -targets",
		"run -C bench/outbox . -parts relay -rows 100000 -only bare",
		failureStore + "Ingest/SQLite -moved 50000",
		failureStore + "Plan/SQLite -moved 50000",
	},
	picks: []pick{
		{`successful messages / a loop that coalesces acks$`, "consuming from RabbitMQ / the best hand-written loop"},
		{`^RabbitMQ.* retrying / a bare`, "retrying on RabbitMQ / the best hand-written loop"},
		{`^JetStream.* retrying / a bare`, "retrying on JetStream / the best hand-written loop"},
		{`commits after each prefetch`, "consuming from Kafka / a loop that commits after each prefetch"},
		{`^Python worker / a pika`, "a Python worker behind the sidecar / a pika loop"},
		{`batches of 50 / a pika`, "the same in batches of 50 / a pika loop"},
		{`^HTTP, concurrency 8 / a pika`, "an HTTP service behind the sidecar / a pika loop"},
		{`^relay / a bare loop$`, "the outbox's relay / a bare loop"},
		{`ingest while the server also groups`, "storing and grouping failures in SQLite / only receiving them"},
		{`a shovel with confirms`, "replaying from SQLite / RabbitMQ's shovel"},
	},
}

// pick chooses the first row that matches pattern, and renames it.
type pick struct{ pattern, name string }

// pickRows returns all rows if there are no picks.
func pickRows(rows []figure.Row, picks []pick) (picked []figure.Row, err error) {
	if len(picks) == 0 {
		return rows, nil
	}
	for _, p := range picks {
		pattern := regexp.MustCompile(p.pattern)
		i := slices.IndexFunc(rows, func(r figure.Row) bool { return pattern.MatchString(r.Name) })
		if i < 0 {
			return nil, fmt.Errorf("no row matches %q", p.pattern)
		}
		row := rows[i]
		row.Name = p.name
		picked = append(picked, row)
	}
	return picked, nil
}
