package app

import (
	"crypto/rand"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

// WithoutRevokedTokens returns an unopened copy of k that accepts no token whose own file was deleted, emptied or
// changed, and the names of those tokens. It returns nil if there is none.
func (k *StoreService) WithoutRevokedTokens() (_ *StoreService, revoked []string) {
	tokens := slices.Clone(k.Config.Console.Access.Tokens)
	for i, t := range tokens {
		if settings.IsWithdrawn(t.Secret, k.Config.tokenFiles[t.Secret]) {
			tokens[i].Secret = rand.Text() + rand.Text() // without any token, the console would ask for no login
			revoked = append(revoked, t.Name)
		}
	}
	if len(revoked) == 0 {
		return nil, nil
	}
	next := k.Unopened()
	next.Config.Console.Access.Tokens = tokens
	return next, revoked
}
