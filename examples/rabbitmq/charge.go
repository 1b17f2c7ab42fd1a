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

var errBankDown = errors.New("the bank does not answer")

// charge is the handler. It only returns an error, and Holdfast does the rest. holdfast.JSON decodes the
// order, and parks a body that it cannot decode.
func charge(_ context.Context, o Order, m *holdfast.Message) error {
	err := bill(o, m.Lap)
	switch {
	case errors.Is(err, errBankDown):
		return holdfast.Hold(err) // nothing is wrong with the order
	case err != nil:
		return fmt.Errorf("order %d: %w", o.ID, err) // retried on the backoff schedule
	}
	fmt.Printf("order %d charged on attempt %d\n", o.ID, m.Attempt)
	return nil
}

// bill stands for the bank: it declines what is below zero, and is down when
// it is first asked for a large amount.
func bill(o Order, lap int) error {
	switch {
	case o.Amount < 0:
		return errors.New("the card was declined")
	case o.Amount > 1000 && lap == 0:
		return errBankDown
	default:
		return nil
	}
}
