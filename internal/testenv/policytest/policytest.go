// Package policytest is for tests that weaken a failure store's policy on purpose.
package policytest

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/failures"
)

// Weaken is [failures.Store.SetPolicy] for somebody who accepts what the policy weakens.
func Weaken(ctx context.Context, s *failures.Store, p failures.Policy, by failures.Act) error {
	err := s.SetPolicy(ctx, p, by)
	if refusal, ok := errors.AsType[*failures.WeakeningError](err); ok {
		p.AcceptWeakening = refusal.Code
		return s.SetPolicy(ctx, p, by)
	}
	return err
}
