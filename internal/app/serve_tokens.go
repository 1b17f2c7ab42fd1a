package app

import (
	"crypto/rand"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

// WithoutRevokedTokens ends the console tokens whose own file was deleted, emptied or changed. Such a change can make
// the reload fail, and the old configuration would then keep the token valid. It returns an unopened copy of svc that
// refuses those tokens, and their names. It returns nil if there is none.
func (svc *StoreService) WithoutRevokedTokens() (_ *StoreService, revoked []string) {
	tokens := slices.Clone(svc.Config.Console.Access.Tokens)
	for i, t := range tokens {
		if settings.IsWithdrawn(t.Secret, svc.Config.tokenFiles[t.Secret]) {
			// The token gets a secret that nobody knows. If the last token were removed, the console would ask for no
			// login.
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
