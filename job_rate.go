package holdfast

import (
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// rateLimit spaces the calls of all handlers evenly. It allows no burst, which a service's own limit might refuse.
type rateLimit struct {
	mu      sync.Mutex
	limiter wait.Limiter
}

// timerSlack is the lateness that the next calls make up for. Without it, a high rate would not be reached.
const timerSlack = 2 * time.Millisecond

// reserveCall returns how long the caller must wait.
func (c *Consumer) reserveCall() time.Duration {
	if c.service.Rate == 0 {
		return 0
	}
	c.rate.mu.Lock()
	defer c.rate.mu.Unlock()
	delay := c.rate.limiter.Delay(c.service.Rate)
	c.rate.limiter.Take(1, c.service.Rate, timerSlack)
	return max(delay, 0)
}

// awaitRate waits for the first call of j, before its timeout begins. If it returns false, the message has gone back.
func (j *job) awaitRate() bool {
	s := j.session
	delay := s.consumer.reserveCall()
	if delay == 0 {
		return true
	}
	due := time.Now().Add(delay)
	waited := s.sleepBetweenTries(delay)
	if left := time.Until(due); !waited && s.driver.Err() == nil && left < s.consumer.cfg.Grace/4 {
		waited = wait.Sleep(s.consumer.handlerCtx, left) // going back could cost it its position
	}
	switch {
	case s.driver.Err() != nil, j.delivery.Lapsed():
		j.endRecordedRun()
		j.abandon(nil)
	case !waited:
		s.pauseFlow()
		j.requeue()
	default:
		return true
	}
	return false
}

func (s *consumerSession) awaitRateBetweenTries() bool {
	delay := s.consumer.reserveCall()
	return delay == 0 || s.sleepBetweenTries(delay)
}
