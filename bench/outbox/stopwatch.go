package main

import (
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/bench/host"
)

// stopwatch times one run: from when a tenth of the rows are done to when all are. So connecting, taking leases and the
// first plans of the database are not in the figures.
type stopwatch struct {
	warm, total int
	done        chan struct{} // closed when all are

	mu           sync.Mutex
	seen         int
	began, ended usageSample
}

type usageSample struct {
	rows int
	at   time.Time
	cpu  time.Duration
}

func newStopwatch(total int) *stopwatch {
	return &stopwatch{warm: total / 10, total: total, done: make(chan struct{})}
}

// startNow starts it without a warm-up, unless it runs already.
func (m *stopwatch) startNow() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.began.at.IsZero() {
		m.began = usageSample{rows: m.seen, at: time.Now(), cpu: host.ProcessTime()}
	}
}

// add says that n more rows are done: published, confirmed, and recorded.
func (m *stopwatch) add(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.seen
	m.seen += n
	now := usageSample{rows: m.seen, at: time.Now(), cpu: host.ProcessTime()}
	if m.began.at.IsZero() && m.seen >= m.warm {
		m.began = now
	}
	if before < m.total && m.seen >= m.total {
		m.ended = now
		close(m.done)
	}
}

// result holds the measurements of one run.
type result struct {
	rate float64 // rows in a second
	cpu  float64 // microseconds of this process for each row
}

func (m *stopwatch) result() result {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := float64(m.ended.rows - m.began.rows)
	return result{
		rate: n / m.ended.at.Sub(m.began.at).Seconds(),
		cpu:  float64((m.ended.cpu - m.began.cpu).Microseconds()) / n,
	}
}
