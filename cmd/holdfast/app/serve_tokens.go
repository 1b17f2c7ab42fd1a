package app

import (
	"crypto/rand"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

// WithoutRevokedTokens is used after a reload has failed. Deleting a console token's file can cause that failure, and
// the old configuration would then keep the token valid.
//
// It returns an unopened copy of svc that refuses each token whose own file was deleted, emptied or changed, and the
// names of those tokens. It returns nil if there are none.
func (svc *StoreService) WithoutRevokedTokens() (_ *StoreService, revoked []string) {
	tokens := slices.Clone(svc.Config.Console.Access.Tokens)
	for i, t := range tokens {
		if settings.IsWithdrawn(t.Secret, svc.Config.tokenFiles[t.Secret]) {
			// Keep the token, with a secret that nobody knows. Without any token, the console could be left with no
			// login at all.
			tokens[i].Secret = rand.Text() + rand.Text()
			revoked = append(revoked, t.Name)
		}
	}
	if len(revoked) == 0 {
		return nil, nil
	}
	next := svc.Unopened()
	next.Config.Console.Access.Tokens = tokens
	return next, revoked
}
