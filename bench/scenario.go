package main

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

const (
	// warmUp takes a Holdfast consumer through its one-at-a-time start and
	// every contestant through its first confirms.
	warmUp      = 500
	minMessages = 1_000

	happyPrefetch = 100
	copyPrefetch  = 1_000
)

// contest is one kind of work, done by us and by the peers in turn.
type contest struct {
	name     string
	messages int
	prefetch int
	ours     contestant
	peers    []contestant
	targets  []float64 // by peer: our rate over its rate, at least; 0 for none
	usage    bool      // also report processor time and allocations
}

func rabbitContests(o options) []contest {
	return append(telemetryContests(o.happy),
		happyContest(o.happy),
		copyContest("park", o.copies, park, source+".parked", parkedTarget()),
		copyContest("retry", o.copies, fail, fmt.Sprintf("holdfast.retry.%d.%s", longRung.Milliseconds(), source), rungTarget()),
	)
}

func happyContest(messages int) contest {
	return contest{
		name: "happy", messages: messages, prefetch: happyPrefetch, usage: true,
		ours: contestant{name: "holdfast", run: ours(openRabbitMQ, source, happyPrefetch, succeed)},
		peers: []contestant{
			{name: "a loop that acks each message", run: ackEach(happyPrefetch)},
			{name: "a loop that coalesces acks", run: ackCoalesced(happyPrefetch)},
		},
		targets: []float64{1.4, 0.85},
	}
}

func copyContest(name string, messages int, end func() error, copies string, to target) contest {
	return contest{
		name: name, messages: messages, prefetch: copyPrefetch,
		ours: contestant{name: "holdfast", run: ours(openRabbitMQ, source, copyPrefetch, end), copies: copies},
		peers: []contestant{
			{name: "a loop that waits for each confirm", run: copySerial(copyPrefetch, to), share: serialShare, copies: to.queue},
			{name: "a bare pipelined loop", run: copyPipelined(copyPrefetch, to), copies: to.queue},
		},
		targets: []float64{10, 0.8},
	}
}

// run measures Holdfast and each peer, and compares them.
func (c contest) run(ctx context.Context, g ground, label string, rounds int) ([]figure.Row, error) {
	all := append([]contestant{c.ours}, c.peers...)
	results, err := figure.Rounds(rounds, all, func(round int, p contestant) (result, error) {
		r, err := measure(ctx, g, c, p)
		if err != nil {
			return r, fmt.Errorf("%s: %w", p.name, err)
		}
		say("  round %d: %-40s %8.0f msg/s %6.1f us cpu %6.1f allocs", round, p.name, r.rate, r.cpu, r.allocs)
		return r, nil
	})
	if err != nil {
		return nil, err
	}
	return c.rows(label, results), nil
}

func (c contest) rows(label string, results [][]result) []figure.Row {
	var rows []figure.Row
	for i, peer := range c.peers {
		mine, theirs := results[0], results[i+1]
		title := fmt.Sprintf("%s: %s / %s", label, paths[c.name], peer.name)
		rows = append(rows, figure.CompareBy(title, "msg/s", mine, theirs, result.byRate).Least(c.targets[i]))
		if c.usage {
			rows = append(rows,
				figure.CompareBy(title+", client CPU", "us/msg", mine, theirs, result.byCPU),
				figure.CompareBy(title+", allocations", "allocs/msg", mine, theirs, result.byAllocs))
		}
	}
	return rows
}

func (r result) byRate() float64   { return r.rate }
func (r result) byCPU() float64    { return r.cpu }
func (r result) byAllocs() float64 { return r.allocs }
func (r result) byWall() float64   { return r.wall }
func (r result) byRead() float64   { return r.read }
