package main

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast"
)

// runAccounts is the bounded context of accounts.
func (s *service) runAccounts(ctx context.Context) error {
	s.declareWithRetry(ctx)
	return runAll(ctx,
		s.consume(invoiced.Queue(accounts), invoiced.Handler(s.onInvoiced)),
		s.keepPruned(accounts, invoiced.Queue(accounts)))
}

// onInvoiced adds the invoice to the customer's balance. A duplicate would silently corrupt it.
func (s *service) onInvoiced(ctx context.Context, i Invoice, m *holdfast.Message) error {
	return s.once(ctx, accounts, m, func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `
			INSERT INTO accounts AS a VALUES ($1, 1, $2)
			ON CONFLICT (customer) DO UPDATE SET invoices = a.invoices + 1, cents = a.cents + excluded.cents`, i.Customer, i.Cents)
		return err
	})
}
