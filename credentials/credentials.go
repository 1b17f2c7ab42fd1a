// Package credentials supplies logins that change while a program runs, such as Vault's users or OAuth 2 tokens.
// The RabbitMQ driver, its management client and the stores on PostgreSQL and MySQL accept a [Source].
package credentials

import "context"

// Source supplies the current login. It is called often and concurrently, so it should cache what is costly to get.
type Source interface {
	// Login returns a user and its password or token. It must return when ctx ends. Its error is shown to
	// people, so it must not contain a secret.
	Login(ctx context.Context) (user, password string, err error)
}

// FromFunc returns a Source that calls login.
func FromFunc(login func(ctx context.Context) (user, password string, err error)) Source {
	return &funcSource{login} // a pointer, so that a Config that holds it can be compared
}

type funcSource struct {
	login func(context.Context) (string, string, error)
}

// Login implements [Source].
func (s *funcSource) Login(ctx context.Context) (user, password string, err error) {
	return s.login(ctx)
}
