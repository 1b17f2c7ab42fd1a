// Package logincmd implements holdfast login and holdfast logout.
package logincmd

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
)

const answerTimeout = 30 * time.Second

// NewLogin returns the command holdfast login.
func NewLogin(r *cmdutil.Runtime) *cobra.Command {
	return &cobra.Command{
		Use:   "login [URL]",
		Short: "Log in to a console, so that the commands for stored messages need no database password",
		Long: "Login asks for a personal token from the console at URL, or reads it from stdin, and saves it. The commands for\n" +
			"stored messages and plans then go through that console, with your name and your roles.\n" +
			"Without URL, it shows who you are.",
		Example: "  holdfast login https://ops.example.com/holdfast\n  holdfast login https://ops.example.com/holdfast < token.txt\n  holdfast login",
		Args:    atMostOneURL,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return showLogin(cmd.Context(), r)
			}
			return logIn(cmd.Context(), r, args[0])
		},
	}
}

// atMostOneURL does not quote the operands, because one may be a token.
func atMostOneURL(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return fmt.Errorf("type it as: %s", cmd.UseLine())
	}
	return nil
}

func logIn(ctx context.Context, r *cmdutil.Runtime, raw string) error {
	at, err := consoleapi.ParseURL(raw)
	if err != nil {
		return err
	}
	logins, err := consoleapi.LoadLogins(r.Getenv)
	if err != nil {
		return err
	}
	if logins.Path == "" {
		return cmdutil.Usagef("there is no folder for your token: set HOME, or use HOLDFAST_STORE and %s instead of a login", consoleapi.TokenVariable)
	}
	c := &consoleapi.Client{URL: at}
	who, err := identify(ctx, c) // it also shows that this is a console, before that gets a token
	if consoleapi.IsSignedOut(err) {
		if c.Token, err = readToken(ctx, r, at); err == nil {
			who, err = identify(ctx, c)
		}
	}
	if consoleapi.IsSignedOut(err) {
		return cmdutil.WithExitCode("the console does not accept this token: create one at "+at+"/tokens", cmdutil.ExitUnreachable)
	} else if err != nil {
		return err
	}
	logins.Current = at
	logins.Tokens[at] = c.Token
	if err := logins.Save(); err != nil {
		return fmt.Errorf("the login cannot be saved: %w", err)
	}
	if r.Getenv(consoleapi.TokenVariable) != "" {
		r.Warnf("commands send the token in %s instead: unset it", consoleapi.TokenVariable)
	}
	warnIfOutranked(r, at)
	return who.print(r)
}

func showLogin(ctx context.Context, r *cmdutil.Runtime) error {
	at := configuredConsole(r)
	if at == "" {
		logins, err := consoleapi.LoadLogins(r.Getenv)
		if err != nil {
			return err
		}
		at = logins.Current
	}
	if at == "" {
		return cmdutil.Incomplete("you are not logged in: run holdfast login URL, with the address of your console")
	}
	c, err := consoleapi.Open(at, r.Getenv)
	if err != nil {
		return err
	}
	who, err := identify(ctx, c)
	if err != nil {
		return err
	}
	warnIfOutranked(r, c.URL)
	return who.print(r)
}

// configuredConsole returns the console that commands use here, or "" if they use none.
func configuredConsole(r *cmdutil.Runtime) string {
	store, _ := new(storesession.Flags).Resolve(r) // such a command reports the error
	at, _ := consoleapi.ParseURL(store.URL)
	return at
}

func warnIfOutranked(r *cmdutil.Runtime, at string) {
	if configuredConsole(r) != at {
		r.Warnf("here, commands use another store, from HOLDFAST_CONFIG, HOLDFAST_STORE or ./holdfast-data. To use this console, give --store %s", at)
	}
}

func readToken(ctx context.Context, r *cmdutil.Runtime, at string) (string, error) {
	text, err := readSecret(ctx, r, fmt.Sprintf("Create a token at %s/tokens and paste it here:", at))
	if err != nil {
		return "", err
	}
	token, err := consoleapi.CleanToken(text)
	if err == nil && token == "" {
		err = cmdutil.Usagef("no token was given: create one at %s/tokens, and paste it or pass it on stdin", at)
	}
	return token, err
}

// readSecret does not echo what a person types.
func readSecret(ctx context.Context, r *cmdutil.Runtime, question string) (string, error) {
	if !r.StdinTerminal {
		text, err := inputfile.ReadText(r.Stdin, inputfile.Small)
		return string(text), err
	}
	terminal, is := r.Stdin.(*os.File)
	if !is {
		return r.Ask(ctx, question), ctx.Err()
	}
	fd := int(terminal.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	fmt.Fprint(r.Stderr, render.Printable(question), " ")
	defer r.Notef("")
	typed := make(chan []byte, 1)
	go func() { // it stays behind if ctx ends first, as that of Ask does
		line, _ := term.ReadPassword(fd) // an error gives no token
		typed <- line
	}()
	select {
	case line := <-typed:
		return string(line), nil
	case <-ctx.Done():
		_ = term.Restore(fd, state) // nothing else can be done
		return "", ctx.Err()
	}
}

// login says who the user is on a console.
type login struct {
	Type      string    `json:"type"`
	URL       string    `json:"url"`
	Name      string    `json:"name"`
	Roles     []string  `json:"roles"`
	ExpiresAt time.Time `json:"expires_at,omitzero"`
}

func identify(ctx context.Context, c *consoleapi.Client) (login, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	token, err := currentToken(ctx, c)
	if err != nil {
		return login{}, err
	}
	var page struct {
		You struct {
			Name        string
			Permissions []permission
		}
	}
	err = c.Get(ctx, "permissions", nil, &page)
	if err == nil && page.You.Name == "" {
		err = cmdutil.Usagef("%s is not a Holdfast console", c.URL)
	}
	l := login{Type: "login", URL: c.URL, Name: page.You.Name, Roles: []string{}, ExpiresAt: token.ExpiresAt}
	for _, p := range page.You.Permissions {
		l.Roles = append(l.Roles, p.String())
	}
	return l, err
}

type permission struct {
	Role   string
	Queues []string
	Team   string
}

func (p permission) String() string {
	return p.Role + render.UnlessZero(" of team ", p.Team) + render.UnlessZero(" for ", strings.Join(p.Queues, ", "))
}

func (l login) print(r *cmdutil.Runtime) error {
	if len(l.Roles) == 0 {
		r.Warnf("you have no role yet: see %s/permissions", l.URL)
	}
	text := fmt.Sprintf("You are %s on %s%s.", l.Name, l.URL, render.UnlessZero(": ", strings.Join(l.Roles, "; ")))
	if !l.ExpiresAt.IsZero() {
		text += " Your token expires at " + render.Timestamp(l.ExpiresAt) + "."
	}
	return r.PrintResult(l, render.Printable(text), 0, 0)
}
