package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

var errFail = errors.New("the handler has failed")

// variant is a consumer with its work.
type variant struct {
	consume func(context.Context, *run) error // until the context ends, or it has set the run's time itself
	records int
	work    time.Duration // of each call
	fails   bool          // the marked records fail their first attempt
}

// run is one variant reading a topic as a new group. The first quarter of its records is for warming up.
type run struct {
	variant
	address, topic, group string

	stop    func()
	handled atomic.Int64
	began   time.Time
	took    time.Duration
}

func (r *run) handle(body []byte, attempt int) error {
	time.Sleep(r.work)
	if attempt > 1 {
		return nil
	}
	switch int(r.handled.Add(1)) {
	case r.records / 4:
		r.began = time.Now()
	case r.records:
		r.took = time.Since(r.began)
		r.stop()
	}
	if r.fails && body[0] == failMark {
		return errFail
	}
	return nil
}

// rates returns the records a second of each variant in each round. The first variant has the most records.
func (b *testbed) rates(ctx context.Context, partitions int, variants ...variant) ([][]float64, error) {
	topic, err := b.newTopic(ctx, partitions, variants[0].records)
	if err != nil {
		return nil, err
	}
	return b.ratesOn(ctx, topic, variants...)
}

func (b *testbed) ratesOn(ctx context.Context, topic string, variants ...variant) ([][]float64, error) {
	return figure.Rounds(*rounds, variants, func(_ int, v variant) (float64, error) {
		ctx, stop := context.WithTimeout(ctx, 10*time.Minute)
		defer stop()
		r := &run{variant: v, address: b.address, topic: topic, group: b.newName(), stop: stop}
		if err := v.consume(ctx, r); r.took == 0 {
			return 0, fmt.Errorf("stopped after %d of %d records: %w", r.handled.Load(), r.records, errors.Join(err, ctx.Err()))
		}
		return float64(r.records-r.records/4) / r.took.Seconds(), nil
	})
}
