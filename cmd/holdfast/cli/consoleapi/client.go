// Package consoleapi lets commands reach the failure store, Holdfast's database of failed messages, through the JSON
// API of its web console. The user then needs no database password, and the console applies that user's roles.
//
// [Open] returns a [Client]. [Logins] keeps the tokens that holdfast login has saved.
package consoleapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// IsURL reports whether the address of a failure store, as in --store, names a console and not a database.
func IsURL(rawURL string) bool {
	scheme, _, _ := strings.Cut(strings.ToLower(rawURL), ":")
	return scheme == "http" || scheme == "https"
}

// ParseURL checks the address of a console. It returns a canonical spelling, under which that console's token is saved.
func ParseURL(rawURL string) (string, error) {
	u, err := address.Parse(strings.TrimSpace(rawURL))
	if err != nil || !isPlainWebAddress(u) {
		return "", cmdutil.Usagef("the address of a console looks like https://ops.example.com/holdfast, without a user, a password or parameters")
	}
	u.Host = strings.ToLower(u.Host)
	if u.Scheme == "http" && !address.Loopback(u.Hostname()) {
		return "", cmdutil.Usagef("%s would get your token and your messages in the clear: use https, or a tunnel to localhost", address.Show(u))
	}
	return u.Scheme + "://" + u.Host + strings.TrimRight(u.EscapedPath(), "/"), nil
}

// isPlainWebAddress reports whether u is an HTTP URL with a host, and with no more than a path after that.
func isPlainWebAddress(u *url.URL) bool {
	hasExtras := u.User != nil || u.RawQuery != "" || u.Fragment != ""
	return IsURL(u.Scheme) && u.Hostname() != "" && !hasExtras
}

// Client sends requests to one console, as one person.
type Client struct {
	URL   string // from [ParseURL]
	Token string // empty for a console without a login

	// Owner proves the user to their own console without a login, where the system cannot name them.
	Owner ownerkey.Transport

	Formats *formats.Formats // for the messages that the console sends; may be nil
}

// httpClient follows no redirect, which could lead a request with its token to another host or to plain HTTP. It has no
// time limit, because a search may take minutes.
func (c *Client) httpClient() *http.Client {
	return &http.Client{Transport: c.Owner, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// Get reads the answer of a route, such as "plans/42", into result.
func (c *Client) Get(ctx context.Context, route string, params url.Values, result any) error {
	return c.call(ctx, http.MethodGet, route, params, result)
}

// Post sends a POST request, and reads the JSON answer into result, which may be nil.
func (c *Client) Post(ctx context.Context, route string, params url.Values, result any) error {
	return c.call(ctx, http.MethodPost, route, params, result)
}

// Download sends a POST request whose answer is a file. The caller closes it.
func (c *Client) Download(ctx context.Context, route string, params url.Values) (io.ReadCloser, error) {
	return c.send(ctx, http.MethodPost, route, params, "application/octet-stream")
}

// Stream sends a GET request whose answer is a file. The caller closes it.
func (c *Client) Stream(ctx context.Context, route string, params url.Values) (io.ReadCloser, error) {
	return c.send(ctx, http.MethodGet, route, params, "application/octet-stream")
}

// call sends a request, and decodes the JSON answer into result. With a nil result, it only checks that the answer is
// JSON.
func (c *Client) call(ctx context.Context, method, route string, params url.Values, result any) error {
	body, err := c.send(ctx, method, route, params, "application/json")
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // it was only read
	if result == nil {
		result = new(struct{})
	}
	if err := json.NewDecoder(body).Decode(result); err != nil {
		return c.noAnswerError(ctx, method, err)
	}
	return nil
}

// send returns the body of a successful answer that has the content type wantType. Any other answer becomes an error.
func (c *Client) send(ctx context.Context, method, route string, params url.Values, wantType string) (io.ReadCloser, error) {
	request, err := c.newRequest(ctx, method, route, params)
	if err != nil {
		return nil, err
	}
	response, err := c.httpClient().Do(request)
	// Unwrap a url.Error, because it quotes the URL, and a filter in the query may contain a customer's data.
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		return nil, c.noAnswerError(ctx, method, urlErr.Err)
	} else if err != nil {
		return nil, err
	}
	if response.StatusCode == http.StatusOK && strings.HasPrefix(response.Header.Get("Content-Type"), wantType) {
		err = c.checkRevision(method, response)
	} else {
		err = c.responseError(ctx, method, response)
	}
	if err != nil {
		_ = response.Body.Close() // it was only read
		return nil, err
	}
	return response.Body, nil
}

// newRequest puts params into the query of a GET, or into the body of a POST. That body is a form, because JSON cannot
// carry a text that is not UTF-8.
func (c *Client) newRequest(ctx context.Context, method, route string, params url.Values) (*http.Request, error) {
	target := c.URL + "/api/v1/" + route
	form := params.Encode()
	if method == http.MethodGet && form != "" {
		target += "?" + form
		form = ""
	}
	request, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(form))
	if err != nil {
		return nil, fmt.Errorf("no request can be made for %s", c.URL) // err may quote the query, with a customer's data
	}
	if method == http.MethodPost {
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	if c.Token != "" {
		request.Header.Set("Authorization", "Bearer "+c.Token)
	}
	return request, nil
}
