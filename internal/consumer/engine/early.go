package engine

// A message that is held in place blocks its key, so it should not wait out its hold once the service works again. One of
// them runs early at intervals, at no cost of a hold, and a success lets all others run. A message whose handler has
// asked for a wait is left alone.

import (
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const earlyRunInterval = 10 * time.Second

// earlyRuns is a session's part of that.
type earlyRuns struct {
	held optional.HeldInPlace // nil if no message is held in place

	// hasWokenAll lasts for an interval. Otherwise each of the woken that succeeds would wake those again that still fail.
	hasWokenAll atomic.Bool
}

// startEarlyRuns has one held message run in each interval, until the session stops.
func (s *consumerSession) startEarlyRuns() {
	s.early.held, _ = s.driver.(optional.HeldInPlace)
	if s.keepsPlaces() {
		s.early.held = &s.kept
	}
	if s.early.held == nil {
		return
	}
	s.consumer.wg.Go(func() {
		for wait.Sleep(s.stopCtx, earlyRunInterval) {
			s.early.hasWokenAll.Store(false)
			s.early.held.RunOneEarly()
		}
	})
}

// mayRunEarly reports whether the hold that j now gets may be cut short: the handler has asked for no wait, in this call
// or an earlier one.
func (j *job) mayRunEarly() bool { return j.result.After == 0 && j.facts.RemainingDelay <= 0 }

// wakeHeldAfterSuccess lets all held messages run, if j is one that was held and has now succeeded.
func (j *job) wakeHeldAfterSuccess() {
	early := &j.session.early
	wasHeld := j.facts.KeepsPlace && (j.facts.Lap > 0 || j.facts.EarlyRun)
	if wasHeld && j.decision.Fate == broker.FateDone && early.held != nil && !early.hasWokenAll.Swap(true) {
		early.held.RunAllEarly()
	}
}
