package rabbitmq

import (
	"context"
	"sync"
	"time"
)

// sharedCheckLifetime is shorter than the time between two probes, so that each round has a new answer.
const sharedCheckLifetime = 10 * time.Second

// sharedChecks lets the sessions of a connection ask once about the queue and the exchanges that they all use.
type sharedChecks struct {
	once    sync.Once
	turn    semaphore
	answers map[string]sharedAnswer // guarded by turn
}

type sharedAnswer struct {
	messages int
	at       time.Time
	askedBy  *returnRoute
}

// check calls ask, unless another session has just done so with success.
func (s *sharedChecks) check(ctx context.Context, by *returnRoute, what string, ask func() (messages int, err error)) (messages int, err error) {
	s.once.Do(func() {
		s.turn = make(semaphore, 1)
		s.answers = map[string]sharedAnswer{}
	})
	err = s.turn.run(ctx, func() error {
		if last := s.answers[what]; last.askedBy != by && time.Since(last.at) < sharedCheckLifetime {
			messages = last.messages
			return nil
		}
		delete(s.answers, what)
		began := time.Now()
		if messages, err = ask(); err == nil {
			s.answers[what] = sharedAnswer{messages, began, by}
		}
		return err
	})
	return messages, err
}
