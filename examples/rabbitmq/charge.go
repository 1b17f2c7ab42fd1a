package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast"
)

// Order is the message payload.
type Order struct {
	ID     int
	Amount float64
}

var (
	errDeclined     = errors.New("the card was declined")
	errTooManyCalls = errors.New("the bank wants fewer calls")
)

// charge is the handler. Its result decides what Holdfast does with the message. A nil result acknowledges it.
func charge(_ context.Context, o Order, m *holdfast.Message) error {
	err := bill(o, m.Redelivered) // true if Holdfast or the broker has delivered the order before
	switch {
	case errors.Is(err, errDeclined):
		return holdfast.Park(fmt.Errorf("order %d: %w", o.ID, err)) // no retry will help: keep it for a person
	case errors.Is(err, errTooManyCalls):
		return holdfast.Busy(err, 0) // try again later, and count no attempt; 0 asks for no minimum delay
	case err != nil:
		return err // retry after a delay, and count the attempt
	}
	fmt.Printf("order %d charged on attempt %d\n", o.ID, m.Attempt)
	return nil
}

// bill simulates the bank. It declines a negative amount. At the first request, it is too busy for a large amount, and
// loses the connection for order 5.
func bill(o Order, askedBefore bool) error {
	switch {
	case o.Amount < 0:
		return errDeclined
	case o.Amount > 1000 && !askedBefore:
		return errTooManyCalls
	case o.ID == 5 && !askedBefore:
		return errors.New("the connection was reset")
	default:
		return nil
	}
}

// pingBank is the health check. A real one tests what all orders need, as db.PingContext does. While it fails, the
// orders wait in the queue.
func pingBank(context.Context) error { return nil }
