package holdfast

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

// serviceCondition lets the consumer's goroutines share the machine, which has all the rules.
type serviceCondition struct {
	halted atomic.Bool // the dispatcher asks for each message

	mu           sync.Mutex
	machine      *condition.Machine
	outageProbe  func(context.Context) error // of the current or last outage
	haltsChanged chan struct{}               // closed and replaced at each change
}

func newServiceCondition(p Policy) *serviceCondition {
	return &serviceCondition{machine: condition.New(condition.Config{Hold: p.Hold}), haltsChanged: make(chan struct{})}
}

// withCondition is the only way to change the machine. step runs under its lock.
func (c *Consumer) withCondition(step func(m *condition.Machine, now time.Time)) {
	s := c.condition
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.machine.Halts()
	step(s.machine, time.Now())
	if halts := s.machine.Halts(); halts != before {
		s.halted.Store(halts.Any())
		close(s.haltsChanged)
		s.haltsChanged = make(chan struct{})
		c.wakeDispatcher()
	}
}

// askCondition is withCondition for a step with a result.
func askCondition[T any](c *Consumer, step func(m *condition.Machine, now time.Time) T) (result T) {
	c.withCondition(func(m *condition.Machine, now time.Time) { result = step(m, now) })
	return result
}

// halted reports whether the brake, a pause or an outage keeps the consumer from taking messages.
func (c *Consumer) halted() bool { return c.condition.halted.Load() }

// conditionView is the condition at one moment.
type conditionView struct {
	condition.Halts
	state        condition.State
	absent       bool
	outageProbe  func(context.Context) error
	haltsChanged <-chan struct{}
}

func (s *serviceCondition) view() conditionView {
	s.mu.Lock()
	defer s.mu.Unlock()
	return conditionView{s.machine.Halts(), s.machine.State(), s.machine.IsAbsent(), s.outageProbe, s.haltsChanged}
}

// describe fills in the condition's part of h.
func (s *serviceCondition) describe(h *Health) {
	s.mu.Lock()
	defer s.mu.Unlock()
	halts := s.machine.Halts()
	h.PausedSince = halts.PausedSince
	h.Braked = halts.BrakedBy
	h.BrakedSince = halts.BrakedSince
	h.Outage = halts.OutageError
	h.OutageSince = halts.OutageSince
	h.Holding, h.HoldingSince = s.machine.Waiters()
}
