package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strconv"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/bench/host"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
)

// The consuming process of the memory run is this program with these set.
const (
	childURL   = "HOLDFAST_BENCH_CHILD_URL"
	childTotal = "HOLDFAST_BENCH_CHILD_TOTAL"
)

const (
	reportEvery = 10_000

	// Memory as it is goes up and down with the collector's cycle, so a checkpoint
	// is the median of several samples on the way to it.
	samples     = 21
	sampleEvery = 500
)

// soak consumes all messages and writes its progress, with the memory at the
// two checkpoints.
func soak(ctx context.Context, url string, out io.Writer) error {
	total, err := strconv.Atoi(os.Getenv(childTotal))
	if err != nil {
		return fmt.Errorf("%s: %w", childTotal, err)
	}
	b, err := rabbitmq.Open(ctx, rabbitmq.Config{URL: url})
	if err != nil {
		return err
	}
	defer b.Close()
	run, stop := context.WithCancel(ctx)
	defer stop()
	m := &memorySampler{total: total, out: json.NewEncoder(out), stop: stop}
	consumer, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue:   source,
		Handler: func(context.Context, *holdfast.Message) error { m.countMessage(); return nil },
	})
	if err != nil {
		return err
	}
	err = consumer.Run(run)
	return errors.Join(err, m.err, checkCounters(consumer.Books(), total))
}

// memorySampler is called by one handler at a time.
type memorySampler struct {
	total int
	out   *json.Encoder
	stop  func()

	seen int
	asIs []float64
	err  error
}

func (m *memorySampler) countMessage() {
	m.seen++
	left := m.untilCheckpoint()
	if left >= 0 && left < samples*sampleEvery && left%sampleEvery == 0 {
		m.sample()
	}
	switch {
	case left == 0:
		m.checkpoint()
	case m.seen%reportEvery == 0:
		m.report(progress{Seen: m.seen})
	}
	if m.seen == m.total {
		m.stop()
	}
}

// untilCheckpoint is how many messages there are until the next checkpoint.
func (m *memorySampler) untilCheckpoint() int {
	if m.seen <= firstCheckpoint {
		return firstCheckpoint - m.seen
	}
	return m.total - m.seen
}

func (m *memorySampler) sample() {
	kib, err := host.Resident(os.Getpid())
	m.asIs = append(m.asIs, kib)
	m.failOn(err)
}

func (m *memorySampler) checkpoint() {
	p := progress{Seen: m.seen, AsIs: figure.Median(m.asIs)}
	debug.FreeOSMemory()
	var err error
	p.Settled, err = host.Resident(os.Getpid())
	m.failOn(err)
	m.asIs = m.asIs[:0]
	m.report(p)
}

func (m *memorySampler) report(p progress) { m.failOn(m.out.Encode(p)) }

// failOn keeps the first error and ends the run: half a measurement is useless.
func (m *memorySampler) failOn(err error) {
	if err != nil && m.err == nil {
		m.err = err
		m.stop()
	}
}
