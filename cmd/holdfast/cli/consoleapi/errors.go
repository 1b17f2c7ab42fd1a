package consoleapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/apirevision"
	"github.com/holdfast-mq/holdfast/store"
)

// Error is an error answer of the console. It wraps the error that direct use of the database would have given, so a
// command has the same exit code either way.
type Error struct {
	Status int    `json:"status"`
	Text   string `json:"error"`
}

func (e *Error) Error() string { return e.Text }

func (e *Error) Unwrap() error { return errorByStatus[e.Status] }

var errorByStatus = map[int]error{
	http.StatusBadRequest: failures.ErrInvalid, http.StatusNotFound: failures.ErrNotFound, http.StatusConflict: failures.ErrConflict,
	http.StatusUnauthorized: store.ErrRefused, http.StatusForbidden: store.ErrRefused,
	http.StatusServiceUnavailable: cmdutil.WithExitCode("", cmdutil.ExitUnreachable), // only sets the exit code
}

// IsSignedOut reports whether the console has refused a request because its token is missing or invalid.
func IsSignedOut(err error) bool {
	refused, ok := errors.AsType[*Error](err)
	return ok && refused.Status == http.StatusUnauthorized
}

// responseError turns an unsuccessful response into an error. It quotes the response only if that is a console's JSON
// error, because another server, such as a proxy, may echo the request with its token.
func (c *Client) responseError(ctx context.Context, method string, response *http.Response) error {
	const maxErrorBytes = 1 << 20
	code := response.StatusCode
	refused := &Error{}
	err := json.NewDecoder(io.LimitReader(response.Body, maxErrorBytes)).Decode(refused)
	isFromConsole := err == nil && refused.Status == code // a console repeats the status in its JSON
	switch {
	case !isFromConsole && code >= http.StatusInternalServerError:
		return c.noAnswerError(ctx, method, fmt.Errorf("status %d", code))
	case !isFromConsole || refused.Text == "":
		return cmdutil.WithExitCode(fmt.Sprintf("%s answers with status %d, but not as a Holdfast console does. Check the address. "+
			"A proxy in front of it must pass on requests to /api/v1/ without a redirect", c.URL, code), cmdutil.ExitUnreachable)
	}
	if err := c.checkRevision(method, response); err != nil {
		return err
	}
	switch {
	case code == http.StatusUnauthorized && c.Token == "":
		refused.Text = "you are not logged in: run holdfast login " + c.URL
	case code == http.StatusUnauthorized:
		refused.Text = "the console does not accept your token, which may have expired or been revoked: run holdfast login " + c.URL
	}
	return refused
}

var errMayBeDone = errors.New("the console may have carried out the request: see holdfast audit")

// noAnswerError returns the error for a request that got no usable answer. If the request may have changed something,
// the error says so.
func (c *Client) noAnswerError(ctx context.Context, method string, cause error) error {
	text := fmt.Sprintf("the console at %s does not answer: %v", c.URL, cause)
	err := cmdutil.WithExitCode(text, cmdutil.ExitUnreachable)
	if errors.Is(ctx.Err(), context.Canceled) {
		err = ctx.Err()
	}
	netErr, isNetErr := errors.AsType[*net.OpError](cause)
	neverSent := isNetErr && netErr.Op == "dial"
	if method == http.MethodGet || neverSent {
		return err
	}
	return errors.Join(err, errMayBeDone)
}

// checkRevision refuses the answer of a console that is older than this command, so that no caller has to ask whether
// a field is zero or missing. It looks at every answer, because during an upgrade one address may lead to both releases.
func (c *Client) checkRevision(method string, response *http.Response) error {
	if apirevision.IsRecent(response.Header) {
		return nil
	}
	err := cmdutil.Usagef("%s is not a Holdfast console, or runs an older Holdfast than this command: upgrade serve first. "+
		"A proxy in front of it must pass on the header %s", c.URL, apirevision.Header)
	if method == http.MethodGet {
		return err
	}
	return errors.Join(err, errMayBeDone)
}
