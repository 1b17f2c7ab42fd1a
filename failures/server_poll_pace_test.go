package failures

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollsComeSoonerOnlyWhileAPageAsks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pace := newPollPace()
		s := &Server{incidents: &incidentWatcher{pace: pace}}
		began := make(chan struct{}, 100)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() {
			for pace.awaitTurn(ctx); ctx.Err() == nil; pace.awaitTurn(ctx) {
				end := pace.begin()
				began <- struct{}{}
				end()
			}
		}()
		pollsDuring := func(do func()) int {
			synctest.Wait()
			before := len(began)
			do()
			synctest.Wait()
			return len(began) - before
		}
		openPage := func() {
			for range 30 {
				time.Sleep(2 * time.Second)
				s.PollQueues(ctx, 5*time.Second)
			}
		}
		idle := pollsDuring(func() { time.Sleep(time.Minute) })
		open := pollsDuring(openPage)
		afterMove := pollsDuring(func() { s.PollQueues(ctx, 0) })
		if idle != 4 || open != 10 || afterMove != 1 {
			t.Errorf("%d polls in an idle minute, %d with an open page, and %d after a move", idle, open, afterMove)
		}
	})
}
