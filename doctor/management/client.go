package management

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/address"
	"github.com/holdfast-mq/holdfast/internal/textfmt"
)

const (
	// pageSize is the most that the API gives in one page.
	pageSize = 500

	// callTimeout bounds one call where the caller's context does not; a list of
	// 20,000 bindings takes about a second and has 5 MiB.
	callTimeout = time.Minute

	// maxConcurrentCalls is how many calls run at once. More would only make the broker's own
	// statistics slower.
	maxConcurrentCalls = 3
)

// maxResponseBytes bounds one answer.
var maxResponseBytes int64 = 64 << 20

// Config says which broker.
type Config struct {
	// URL is http(s)://user:password@host:15672, with a path where a proxy adds
	// one. It is never printed.
	URL string

	// VHost limits the lists to one virtual host; empty is all that the user may
	// see.
	VHost string

	// HTTP is the client to use. The default follows no redirect, which could take the password from https to http.
	HTTP *http.Client
}

// String returns the address of the API, without the password.
func (c Config) String() string { return address.Of(c.URL, "management") }

// GoString is String, so that %#v does not show the password either.
func (c Config) GoString() string { return c.String() }

// Client reads one broker's management API. It may be used concurrently.
type Client struct {
	base     *url.URL // without credentials
	user     string
	password func() string // fmt cannot print what a function holds
	vhost    string
	http     *http.Client
	calls    atomic.Int64
}

// New makes a client, but does not connect. Its error is of class [broker.ErrConfig].
func New(cfg Config) (*Client, error) {
	u, err := address.Parse(cfg.URL)
	if err != nil {
		return nil, fmt.Errorf("%w: the URL of the management API: %w", broker.ErrConfig, err)
	}
	if u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("%w: the URL of the management API is http(s)://user:password@host:15672", broker.ErrConfig)
	}
	if u.User == nil {
		return nil, fmt.Errorf("%w: the URL of the management API has no user", broker.ErrConfig)
	}
	c := &Client{user: u.User.Username(), vhost: cfg.VHost, http: cfg.HTTP}
	password, _ := u.User.Password()
	c.password = func() string { return password }
	u.User, u.RawQuery, u.Fragment = nil, "", ""
	u.Path = strings.TrimSuffix(u.Path, "/")
	c.base = u
	if c.http == nil {
		c.http = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	}
	return c, nil
}

// errDenied means that this user may not see a list, and errNotFound that this broker lacks it.
var (
	errDenied   = errors.New("denied")
	errNotFound = fmt.Errorf("%w: not found", errDenied)
)

// errNoPage is how the API refuses a page beyond the last.
var errNoPage = errors.New("no such page")

// get makes one call; read takes its answer.
func (c *Client) get(ctx context.Context, path string, read func(*http.Response) error) error {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base.String()+"/api/"+path, nil)
	if err != nil {
		return fmt.Errorf("%w: the management API: the path %q is not valid", broker.ErrConfig, path)
	}
	req.SetBasicAuth(c.user, c.password())
	c.calls.Add(1)
	resp, err := c.http.Do(req)
	if err != nil {
		return fmt.Errorf("%w: the management API at %s does not answer: %w", broker.ErrUnreachable, c.base.Host, withoutURL(err))
	}
	defer resp.Body.Close()
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusUnauthorized:
		if listRefused(resp.Body) {
			return errDenied
		}
		return fmt.Errorf("%w: the management API at %s refuses the login of %q: the password, or the user has no tag (rabbitmqctl set_user_tags %s)",
			broker.ErrCredentials, c.base.Host, c.user, textfmt.ShellOperands(c.user, "monitoring"))
	case http.StatusForbidden:
		return errDenied
	case http.StatusNotFound:
		return errNotFound
	case http.StatusBadRequest:
		return fmt.Errorf("%w: the management API at %s answers %s to %s: %w", broker.ErrUnreachable, c.base.Host, resp.Status, withoutQuery(path), errNoPage)
	default:
		return fmt.Errorf("%w: the management API at %s answers %s to %s", broker.ErrUnreachable, c.base.Host, resp.Status, withoutQuery(path))
	}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") {
		return fmt.Errorf("%w: %s answers with a web page, and not as the management API: is it a proxy that asks for a login?", broker.ErrUnreachable, c.base.Host)
	}
	if err := read(resp); err != nil {
		return fmt.Errorf("%w: the management API at %s: the answer to %s cannot be read: %w", broker.ErrUnreachable, c.base.Host, withoutQuery(path), err)
	}
	return nil
}

// listRefused reports whether it is the list that is refused, and not the login:
// RabbitMQ answers 401 to both, and names the tag that is missing. RabbitMQ 3 also
// answers it to a user who has no permissions on the virtual host.
func listRefused(body io.Reader) bool {
	var answer struct{ Reason string }
	_ = json.NewDecoder(io.LimitReader(body, 4096)).Decode(&answer)
	return strings.HasPrefix(answer.Reason, "Not ") && answer.Reason != "Not management user" ||
		answer.Reason == "User not authorised to access virtual host"
}

// withoutQuery is a path without its query.
func withoutQuery(path string) string {
	path, _, _ = strings.Cut(path, "?")
	return path
}

// withoutURL drops what net/http puts before its errors.
func withoutURL(err error) error {
	var of *url.Error
	if errors.As(err, &of) {
		return of.Err
	}
	return err
}
