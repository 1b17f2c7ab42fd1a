package engine

// Messages that are held in their places wait in the consumer, or on Kafka in the driver. This file counts them wherever
// they are, and lets them run early when [decide.EarlyRuns] says so.

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	earlyPollInterval = time.Second

	// earlyTurnPause lets the successes of a wave gather, because each turn visits all held messages.
	earlyTurnPause = 100 * time.Millisecond
)

// earlyRuns shares the rules between the consumer's goroutines and sessions.
type earlyRuns struct {
	changed chan struct{} // has a token if a turn may be due

	mu    sync.Mutex
	rules decide.EarlyRuns
}

// note applies news, such as [decide.EarlyRuns.Recover], to the rules.
func (e *earlyRuns) note(news func(*decide.EarlyRuns, time.Time)) {
	e.mu.Lock()
	news(&e.rules, time.Now())
	e.mu.Unlock()
	select {
	case e.changed <- struct{}{}:
	default:
	}
}

// eachHeld is [optional.HeldInPlace] for all places in which the session's messages wait.
func (s *consumerSession) eachHeld(visit func(optional.Held) (runEarly bool)) {
	if s.strict != nil {
		s.strict.EachHeld(visit)
	}
	s.kept.EachHeld(visit)
	if driver, ok := s.driver.(optional.HeldInPlace); ok {
		driver.EachHeld(visit)
	}
}

// describeHeld adds the held messages to h, since no hold queue has them.
func (s *consumerSession) describeHeld(h *Health) {
	s.eachHeld(func(m optional.Held) bool {
		h.Holding++
		if h.HoldingSince.IsZero() || m.Since.Before(h.HoldingSince) {
			h.HoldingSince = m.Since
		}
		return false
	})
}

// startEarlyRuns takes the turns of the rules, until the session stops.
func (s *consumerSession) startEarlyRuns() {
	if _, inDriver := s.driver.(optional.HeldInPlace); !inDriver && !s.keepsPlaces() && s.strict == nil {
		return
	}
	s.consumer.wg.Go(func() {
		poll := time.NewTicker(earlyPollInterval)
		defer poll.Stop()
		for wait.Sleep(s.stopCtx, earlyTurnPause) {
			s.takeEarlyTurn()
			select {
			case <-poll.C:
			case <-s.consumer.early.changed:
			case <-s.stopCtx.Done():
			}
		}
	})
}

func (s *consumerSession) takeEarlyTurn() {
	early := &s.consumer.early
	early.mu.Lock()
	turn := early.rules.Next(time.Now())
	early.mu.Unlock()
	if turn.IsOnlyForOutages() && s.strict == nil {
		return
	}
	isDue := func(m optional.Held) bool { return m.MayRunEarly && turn.IsDue(m.Since, m.LastCall, m.IsOutage) }
	var lastCalls []time.Time
	isPending := false
	s.eachHeld(func(m optional.Held) bool {
		isPending = isPending || m.IsChosen
		if isDue(m) {
			lastCalls = append(lastCalls, m.LastCall)
		}
		return false
	})
	if len(lastCalls) == 0 || isPending && !turn.IsWave {
		return
	}
	// They take turns, because some may fail for a reason of their own, and would never show that the service is back.
	slices.SortFunc(lastCalls, time.Time.Compare)
	left := min(turn.Count, len(lastCalls))
	latest := lastCalls[left-1]
	s.eachHeld(func(m optional.Held) bool {
		if left == 0 || m.LastCall.After(latest) || !isDue(m) {
			return false
		}
		left--
		return true
	})
	early.mu.Lock()
	defer early.mu.Unlock()
	early.rules.Ran(turn)
}

// mayRunEarly reports whether the hold that j now gets may be cut short: the handler has asked for no wait, in this call
// or an earlier one.
func (j *job) mayRunEarly() bool { return j.result.After == 0 && j.facts.RemainingDelay <= 0 }

// wakeHeldAfterSuccess lets other held messages run, if j is one that was held and has now succeeded.
func (j *job) wakeHeldAfterSuccess() {
	wasHeld := j.facts.KeepsPlace && (j.facts.Lap > 0 || j.facts.EarlyRun)
	if wasHeld && j.decision.Fate == broker.FateDone {
		j.session.consumer.early.note((*decide.EarlyRuns).Succeed)
	}
}
