// Package invoices shows how to unit-test a Holdfast handler. This file is the service's code, and knows no broker. Its
// test runs the handler on an in-memory broker, in fake time, so that retries take no real time:
//
//	go test ./examples/unittest/...
package invoices

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast"
)

// Invoice is the message payload.
type Invoice struct {
	Number string `json:"number"`
	Cents  int64  `json:"cents"`
}

// ErrBooksClosed is returned by a Ledger while nothing can be booked.
var ErrBooksClosed = errors.New("the ledger is closed")

// Ledger is where invoices are booked. Book must be idempotent: a message may
// be delivered more than once.
type Ledger interface {
	Book(ctx context.Context, i Invoice) error
}

// Handler books each invoice. An invoice with an impossible amount is parked: it goes to a separate queue, and waits
// for a person. While the ledger is closed, the invoice is postponed, which does not count as a failed attempt. Other
// errors are retried after a delay.
func Handler(ledger Ledger) holdfast.Handler {
	return holdfast.JSON(func(ctx context.Context, i Invoice, _ *holdfast.Message) error {
		if i.Cents <= 0 {
			return holdfast.Park(fmt.Errorf("invoice %s is about %d cents", i.Number, i.Cents))
		}
		err := ledger.Book(ctx, i)
		if errors.Is(err, ErrBooksClosed) {
			return holdfast.Busy(err, 0) // 0 asks for no minimum delay
		}
		return err
	})
}
