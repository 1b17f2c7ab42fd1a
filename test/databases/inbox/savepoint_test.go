//go:build servers

package inbox

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/inbox"
)

// A transfer fails between its debit and its credit, and the handler commits the rest of its batch.
func TestOnce_in_a_batch_undoes_the_writes_of_a_failed_function(t *testing.T) {
	for name, fail := range map[string]func(context.Context, transaction, *holdfast.Message) error{
		"an error": func(context.Context, transaction, *holdfast.Message) error { return errors.New("frozen") },
		"a mark": func(ctx context.Context, _ transaction, m *holdfast.Message) error {
			holdfast.Fail(ctx, m, errors.New("frozen"))
			return nil
		},
		"after a nested Once": func(ctx context.Context, tx transaction, _ *holdfast.Message) error {
			_, err := inbox.Once(ctx, tx, "fees", inbox.ID{Message: "fee"}, func(ctx context.Context) error { return tx.apply(ctx, "fee") })
			return errors.Join(err, errors.New("frozen"))
		},
		"a failed statement": func(ctx context.Context, tx transaction, _ *holdfast.Message) error {
			return errors.Join(tx.apply(ctx, strings.Repeat("\x00", 70_000)), errors.New("frozen")) // PostgreSQL and MySQL refuse it
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachDatabase(t, func(t *testing.T, _ dbAddress, s *service) {
				isFixed := false
				transfers := holdfast.BatchHandler(func(ctx context.Context, batch []*holdfast.Message) error {
					return s.in(ctx, func(tx transaction) error {
						for _, m := range batch {
							_, err := inbox.Once(ctx, tx, "bank", inbox.Of(m), func(ctx context.Context) error {
								if err := tx.apply(ctx, "debit "+m.ID); err != nil {
									return err
								}
								if m.ID == "2" && !isFixed {
									return fail(ctx, tx, m)
								}
								return tx.apply(ctx, "credit "+m.ID)
							})
							holdfast.Fail(ctx, m, err)
						}
						return nil
					})
				})
				batch := []*holdfast.Message{{ID: "1"}, {ID: "2"}, {ID: "3"}}
				for range 3 {
					if errs := transfers.Results(t.Context(), batch); errs[0] != nil || errs[1] == nil || errs[2] != nil {
						t.Fatalf("the results are %v", errs)
					}
				}
				s.wantEffects(t, "debit 1", "credit 1", "debit 3", "credit 3")
				isFixed = true
				if err := errors.Join(transfers.Results(t.Context(), batch)...); err != nil {
					t.Fatal(err)
				}
				s.wantEffects(t, "debit 1", "credit 1", "debit 2", "credit 2", "debit 3", "credit 3")
			})
		})
	}
}
