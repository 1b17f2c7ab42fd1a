package logincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
)

// NewLogout returns the command holdfast logout.
func NewLogout(r *cmdutil.Runtime) *cobra.Command {
	return &cobra.Command{
		Use:   "logout [URL]",
		Short: "Revoke your personal token for a console, and remove it from this machine",
		Args:  atMostOneURL,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var at string
			if len(args) == 1 {
				if at, err = consoleapi.ParseURL(args[0]); err != nil {
					return err
				}
			}
			return logOut(cmd.Context(), r, at)
		},
	}
}

// logOut removes the token even if the console is down.
func logOut(ctx context.Context, r *cmdutil.Runtime, at string) error {
	logins, err := consoleapi.LoadLogins(r.Getenv)
	if err != nil {
		return err
	}
	at = cmp.Or(at, logins.Current)
	token, known := logins.Tokens[at]
	if !known {
		return cmdutil.Incomplete("you are not logged in" + render.UnlessZero(" to ", at))
	}
	revokeErr := revoke(ctx, at, token)
	delete(logins.Tokens, at)
	if logins.Current == at {
		logins.Current = ""
	}
	if err := logins.Save(); err != nil {
		return errors.Join(revokeErr, fmt.Errorf("the token cannot be removed: %w", err))
	}
	if revokeErr != nil {
		return fmt.Errorf("%w\nthe token is removed from this machine, but may still be valid: revoke it at %s/tokens", revokeErr, at)
	}
	return r.PrintResult(map[string]string{"type": "result", "verb": "logged out", "url": at}, render.Printable("logged out of "+at), 0, 0)
}

// revoke leaves a token of the console's configuration alone.
func revoke(ctx context.Context, at, secret string) error {
	at, err := consoleapi.ParseURL(at) // somebody may have edited the file
	if err != nil || secret == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	c := &consoleapi.Client{URL: at, Token: secret}
	token, err := currentToken(ctx, c)
	if consoleapi.IsSignedOut(err) {
		return nil
	}
	if err != nil || token.ID == "" {
		return err
	}
	return c.Post(ctx, "tokens/revoke", url.Values{"id": {token.ID}, "why": {"holdfast logout"}}, nil)
}

type personalToken struct {
	ID        string
	ExpiresAt time.Time `json:"expires_at"`
	Current   bool
}

// currentToken is zero unless the client has a personal token.
func currentToken(ctx context.Context, c *consoleapi.Client) (personalToken, error) {
	var page struct{ Tokens []personalToken }
	err := c.Get(ctx, "tokens", nil, &page)
	if errors.Is(err, failures.ErrNotFound) {
		err = consoleapi.TooOld(c.URL)
	}
	for _, t := range page.Tokens {
		if t.Current {
			return t, err
		}
	}
	return personalToken{}, err
}
