package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/holdfast-mq/holdfast"
)

// Order is the message payload.
type Order struct {
	ID     int
	Amount float64
}

// charge is the handler. Its result decides what Holdfast does with the message: nil acknowledges it, and a plain error
// retries it after a delay. [holdfast.Park] moves it to a separate queue, where it waits for a person.
func charge(_ context.Context, o Order, m *holdfast.Message) error {
	if o.Amount < 0 {
		return holdfast.Park(errors.New("the card was declined")) // no retry will help
	}
	if o.ID == 5 && m.Attempt == 1 {
		return errors.New("the connection was reset") // a simulated fault, which the retry gets past
	}
	fmt.Printf("order %d charged on attempt %d\n", o.ID, m.Attempt)
	return nil
}

// whenSettled returns an observer that calls done as soon as each message has been handled, parked or discarded. That
// lets this example exit. A real service would keep running.
func whenSettled(bodiesByID map[string]string, done func()) holdfast.Observer {
	var mu sync.Mutex
	settled := map[string]bool{}
	return holdfast.ObserverFunc(func(e holdfast.Event) {
		switch e.Kind {
		case holdfast.EventDone, holdfast.EventParked, holdfast.EventDiscarded:
			mu.Lock()
			defer mu.Unlock()
			settled[e.MessageID] = true
			if len(settled) == len(bodiesByID) {
				done()
			}
		}
	})
}
