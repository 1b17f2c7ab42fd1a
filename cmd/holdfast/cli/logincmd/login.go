// Package logincmd implements holdfast login and holdfast logout. A login saves a personal token for a web console.
// Commands then reach the failure store through that console's API.
package logincmd

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
)

// answerTimeout limits how long a console may take to identify the user, or to revoke a token.
const answerTimeout = 30 * time.Second

// NewLogin returns the command holdfast login.
func NewLogin(r *cmdutil.Runtime) *cobra.Command {
	return &cobra.Command{
		Use:   "login [URL]",
		Short: "Log in to a console, so that the commands for stored messages need no database password",
		Long: "Login asks for a personal token from the console at URL, or reads it from stdin, and saves it. The commands for\n" +
			"stored messages and plans then go through that console, with your name and your roles.\n" +
			"Without URL, it shows who you are.\n\n" +
			"Your own console without a sign-in needs no token. Where it cannot tell who connects, as on macOS, Windows\n" +
			"and WSL, login prints a link that signs a browser in once.\n\n" +
			"The URL needs https, except on localhost, and must not redirect. The token is saved unencrypted, in\n" +
			"holdfast/logins.json under $XDG_CONFIG_HOME, %APPDATA% or ~/.config.",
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

// atMostOneURL checks the number of operands. Its error does not quote them, because one may be a token.
func atMostOneURL(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return fmt.Errorf("type it as: %s", cmd.UseLine())
	}
	return nil
}

func logIn(ctx context.Context, r *cmdutil.Runtime, rawURL string) error {
	consoleURL, err := consoleapi.ParseURL(rawURL)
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
	c := &consoleapi.Client{URL: consoleURL, Owner: ownerkey.Transport{Folder: ownerkey.Folder(r.Getenv)}}
	// Ask without a token first. The console may need none, and a server that is no console must not get one.
	who, err := identify(ctx, c)
	if consoleapi.IsSignedOut(err) {
		if c.Token, err = readToken(ctx, r, consoleURL); err == nil {
			who, err = identify(ctx, c)
		}
	}
	if consoleapi.IsSignedOut(err) {
		return cmdutil.WithExitCode("the console does not accept this token: create one at "+consoleURL+"/tokens", cmdutil.ExitUnreachable)
	} else if err != nil {
		return err
	}
	if who.SignInURL != "" && who.isTemporary { // the user wants the link, and later commands would find this console gone
		return who.print(r)
	}
	logins.Current = consoleURL
	logins.Tokens[consoleURL] = c.Token
	if err := logins.Save(); err != nil {
		return fmt.Errorf("the login cannot be saved: %w", err)
	}
	if r.Getenv(consoleapi.TokenVariable) != "" {
		r.Warnf("commands send the token in %s instead: unset it", consoleapi.TokenVariable)
	}
	warnIfOtherStoreApplies(r, consoleURL)
	return who.print(r)
}

func showLogin(ctx context.Context, r *cmdutil.Runtime) error {
	consoleURL := configuredConsole(r)
	if consoleURL == "" {
		logins, err := consoleapi.LoadLogins(r.Getenv)
		if err != nil {
			return err
		}
		consoleURL = logins.Current
	}
	if consoleURL == "" {
		return cmdutil.Incomplete("you are not logged in: run holdfast login URL, with the address of your console")
	}
	c, err := consoleapi.Open(consoleURL, r.Getenv)
	if err != nil {
		return err
	}
	who, err := identify(ctx, c)
	if err != nil {
		return err
	}
	warnIfOtherStoreApplies(r, c.URL)
	return who.print(r)
}

// configuredConsole returns the console that commands use with this environment and directory, or "" if they use none.
func configuredConsole(r *cmdutil.Runtime) string {
	// Empty flags give the store of a command that has no --store.
	store, _ := new(storesession.Flags).Resolve(r)  // a command that needs the store will report the error
	consoleURL, _ := consoleapi.ParseURL(store.URL) // empty if the store is a database
	return consoleURL
}

// warnIfOtherStoreApplies warns if commands would not use this console, because another setting takes precedence over a
// login.
func warnIfOtherStoreApplies(r *cmdutil.Runtime, consoleURL string) {
	if configuredConsole(r) != consoleURL {
		r.Warnf("here, commands use another store, from HOLDFAST_CONFIG, HOLDFAST_STORE or ./holdfast-data. To use this console, give --store %s", consoleURL)
	}
}

func readToken(ctx context.Context, r *cmdutil.Runtime, consoleURL string) (string, error) {
	text, err := readSecret(ctx, r, fmt.Sprintf("Create a token at %s/tokens and paste it here:", consoleURL))
	if err != nil {
		return "", err
	}
	token, err := consoleapi.CleanToken(text)
	if err == nil && token == "" {
		err = cmdutil.Usagef("no token was given: create one at %s/tokens, and paste it or pass it on stdin", consoleURL)
	}
	return token, err
}

// readSecret reads all of stdin or, on a terminal, asks for one line without echoing it.
func readSecret(ctx context.Context, r *cmdutil.Runtime, question string) (string, error) {
	if !r.StdinTerminal {
		text, err := inputfile.ReadText(r.Stdin, inputfile.Small)
		return string(text), err
	}
	terminal, isFile := r.Stdin.(*os.File)
	if !isFile { // a simulated terminal has no echo to turn off
		return r.Ask(ctx, question), ctx.Err()
	}
	fd := int(terminal.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	fmt.Fprint(r.Stderr, render.Printable(question), " ")
	defer r.Notef("") // ends the question's line
	typed := make(chan []byte, 1)
	go func() { // leaks if ctx ends first, because a read of a terminal cannot be interrupted
		line, _ := term.ReadPassword(fd) // an error gives no token
		typed <- line
	}()
	select {
	case line := <-typed:
		return string(line), nil
	case <-ctx.Done():
		_ = term.Restore(fd, state) // turns the echo on again, since ReadPassword has not returned
		return "", ctx.Err()
	}
}

// identity says who the user is on a console. It is also the result in --output json.
type identity struct {
	Type      string    `json:"type"`
	URL       string    `json:"url"`
	Name      string    `json:"name"`
	Roles     []string  `json:"roles"`
	ExpiresAt time.Time `json:"expires_at,omitzero"`
	SignInURL string    `json:"sign_in_url,omitempty"` // for the owner of a console that cannot tell who connects

	isTemporary bool
}

// identify asks the console for the name and roles of the client's user, and for when the token expires.
func identify(ctx context.Context, c *consoleapi.Client) (identity, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	token, err := currentToken(ctx, c)
	if err != nil {
		return identity{}, err
	}
	var answer struct {
		You struct {
			Name, Via   string
			Permissions []permission
		}
		Temporary bool
	}
	err = c.Get(ctx, "permissions", nil, &answer)
	if err == nil && answer.You.Name == "" {
		err = cmdutil.Usagef("%s is not a Holdfast console", c.URL)
	}
	who := identity{Type: "login", URL: c.URL, Name: answer.You.Name, Roles: []string{}, ExpiresAt: token.ExpiresAt, isTemporary: answer.Temporary}
	for _, p := range answer.You.Permissions {
		who.Roles = append(who.Roles, p.String())
	}
	if answer.You.Via == viaMachine { // a console with a login may have the port of an earlier one, which has left its key
		who.SignInURL = c.Owner.Link(c.URL)
	}
	return who, err
}

// viaMachine is how a console without a login says that it knows a user.
const viaMachine = "this machine"

type permission struct {
	Role   string
	Queues []string
	Team   string
}

func (p permission) String() string {
	return p.Role + render.UnlessZero(" of team ", p.Team) + render.UnlessZero(" for ", strings.Join(p.Queues, ", "))
}

func (who identity) print(r *cmdutil.Runtime) error {
	if len(who.Roles) == 0 {
		r.Warnf("you have no role yet: see %s/permissions", who.URL)
	}
	text := fmt.Sprintf("You are %s on %s%s.", who.Name, who.URL, render.UnlessZero(": ", strings.Join(who.Roles, "; ")))
	if !who.ExpiresAt.IsZero() {
		text += " Your token expires at " + render.Timestamp(who.ExpiresAt) + "."
	}
	if who.SignInURL != "" {
		text += " This link signs a browser in once: " + who.SignInURL
	}
	return printResult(r, who, text)
}

// printResult prints jsonResult with --output json, and text otherwise.
func printResult(r *cmdutil.Runtime, jsonResult any, text string) error {
	const unchanged, missingIDs = 0, 0 // nothing was left undone
	return r.PrintResult(jsonResult, render.Printable(text), unchanged, missingIDs)
}
