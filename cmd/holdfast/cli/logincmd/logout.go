package logincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
)

// NewLogout returns the command holdfast logout.
func NewLogout(r *cmdutil.Runtime) *cobra.Command {
	return &cobra.Command{
		Use:   "logout [URL]",
		Short: "Revoke your personal token for a console, and remove it from this machine",
		Args:  atMostOneURL,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var consoleURL string
			if len(args) == 1 {
				if consoleURL, err = consoleapi.ParseURL(args[0]); err != nil {
					return err
				}
			}
			return logOut(cmd.Context(), r, consoleURL)
		},
	}
}

// logOut revokes the token for consoleURL, or for the current console if that is empty. It removes the token from this
// machine even if the console is down.
func logOut(ctx context.Context, r *cmdutil.Runtime, consoleURL string) error {
	logins, err := consoleapi.LoadLogins(r.Getenv)
	if err != nil {
		return err
	}
	consoleURL = cmp.Or(consoleURL, logins.Current)
	token, known := logins.Tokens[consoleURL]
	if !known {
		return cmdutil.Incomplete("you are not logged in" + render.UnlessZero(" to ", consoleURL))
	}
	revokeErr := revoke(ctx, consoleURL, token)
	delete(logins.Tokens, consoleURL)
	if logins.Current == consoleURL {
		logins.Current = ""
	}
	if err := logins.Save(); err != nil {
		return errors.Join(revokeErr, fmt.Errorf("the token cannot be removed: %w", err))
	}
	if revokeErr != nil {
		return fmt.Errorf("%w\nthe token is removed from this machine, but may still be valid: revoke it at %s/tokens", revokeErr, consoleURL)
	}
	return printResult(r, map[string]string{"type": "result", "verb": "logged out", "url": consoleURL}, "logged out of "+consoleURL)
}

// revoke makes the console invalidate a personal token. It does nothing for a token that is already invalid, or that is
// not personal but listed in the console's configuration file.
func revoke(ctx context.Context, consoleURL, secret string) error {
	consoleURL, err := consoleapi.ParseURL(consoleURL) // check it again: somebody may have edited the file of logins
	if err != nil || secret == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	c := &consoleapi.Client{URL: consoleURL, Token: secret}
	token, err := currentToken(ctx, c)
	if consoleapi.IsSignedOut(err) {
		return nil
	}
	if err != nil || token.ID == "" { // without an id, it is no personal token
		return err
	}
	return c.Post(ctx, "tokens/revoke", url.Values{"id": {token.ID}, "why": {"holdfast logout"}}, nil)
}

type personalToken struct {
	ID        string
	ExpiresAt time.Time `json:"expires_at"`
	Current   bool      // this is the token that the request was sent with
}

// currentToken returns the console's record of the client's token. The result is zero unless that is a personal token.
func currentToken(ctx context.Context, c *consoleapi.Client) (personalToken, error) {
	var answer struct{ Tokens []personalToken }
	err := c.Get(ctx, "tokens", nil, &answer)
	for _, t := range answer.Tokens {
		if t.Current {
			return t, err
		}
	}
	return personalToken{}, err
}
