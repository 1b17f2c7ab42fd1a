package engine

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
)

// These tests cannot import package holdfast, which has the defaults and the verdicts. So this file imitates them.

func newTestConsumer(b broker.Broker, cfg Config) *Consumer {
	cfg.Queue = "orders"
	cfg.Prefetch = 200
	cfg.Policy = cfg.Policy.withDefaults()
	return New(b, cfg, Hooks{
		Wants: func(EventKind) bool { return false },
		Hold:  func(err error) error { return testVerdict{err, decide.VerdictHold} },
		Retry: func(err error) error { return testVerdict{err, decide.VerdictRetry} },
	})
}

func (p Policy) withDefaults() Policy {
	if p.Ladder == nil {
		p.Ladder = defaults.Backoff()
	}
	p.Tries, p.Hold, p.Laps, p.Crashes = 1, defaults.Hold, defaults.Laps, cmp.Or(p.Crashes, defaults.Crashes)
	return p
}

type testVerdict struct {
	error
	kind string
}

func (v testVerdict) HoldfastVerdict() (string, time.Duration) { return v.kind, 0 }
