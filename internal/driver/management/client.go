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
	"github.com/holdfast-mq/holdfast/credentials"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
)

const (
	// pageSize is the most that the API gives in one page.
	pageSize = 500

	// callTimeout bounds a call whose context has no deadline. A list of 20,000 bindings has 5 MiB, and takes about a
	// second.
	callTimeout = time.Minute

	// maxConcurrentCalls is how many calls run at once. More would only make the broker's own
	// statistics slower.
	maxConcurrentCalls = 3
)

// maxResponseBytes bounds one answer.
var maxResponseBytes int64 = 64 << 20

// Config says where a broker's management API is, and how to log in.
type Config struct {
	// URL is http(s)://user:password@host:15672, with a path where a proxy adds
	// one. It may end in /api, list several nodes, and carry the TLS parameters of an AMQP
	// URL, such as cacertfile. It is never printed.
	URL string

	// VHost limits the lists to one virtual host. Empty means all that the user may see.
	VHost string

	// HTTP is the client to use. The default follows no redirect, which could take the password from https to http.
	// With a client of your own, the URL's TLS parameters have no effect.
	HTTP *http.Client

	// Credentials replaces the URL's user and password, and is asked before each call. An OAuth 2 token without a user
	// is sent as a bearer token.
	Credentials credentials.Source
}

// String returns the address of the API, without the password.
func (c Config) String() string { return address.Of(c.URL, "management") }

// GoString is String, so that %#v does not show the password either.
func (c Config) GoString() string { return c.String() }

// Client reads one broker's management API. It may be used concurrently.
type Client struct {
	base     *url.URL // the first node's URL, without credentials; for error messages
	user     string   // the user in the URL; for error messages
	login    credentials.Source
	nodes    []node
	failover address.Failover // remembers which node answered last
	vhost    string
	http     *http.Client // nil unless the caller has given one
	calls    atomic.Int64 // requests so far, for [Snapshot].Calls

	apiIsPrefix atomic.Bool // the /api at the end of the URL is a proxy's prefix: see [Client.sendToNode]
}

// New makes a client, but does not connect. Its error is of class [broker.ErrConfig].
func New(cfg Config) (*Client, error) {
	urls, err := address.ParseList(cfg.URL)
	if err != nil {
		return nil, fmt.Errorf("%w: the URL of the management API: %w", broker.ErrConfig, err)
	}
	c := &Client{user: urls[0].User.Username(), login: cfg.Credentials, vhost: cfg.VHost, http: cfg.HTTP}
	for _, u := range urls {
		n, err := newNode(u, urls[0])
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, n)
	}
	c.base = c.nodes[0].base
	if c.login == nil {
		if urls[0].User == nil {
			return nil, fmt.Errorf("%w: the URL of the management API has no user", broker.ErrConfig)
		}
		// If the URL came from a file, rotation.Latest reads it again, so that a changed password is picked up.
		c.login = credentials.FromFunc(func(context.Context) (string, string, error) { return loginOf(rotation.Latest(cfg.URL)) })
	}
	return c, nil
}

// errDenied means that this user may not see a list or an object, and errNotFound that the broker does not have it.
// errNotFound wraps errDenied, because RabbitMQ also answers 404 to a user without permissions on the virtual host.
var (
	errDenied   = errors.New("denied")
	errNotFound = fmt.Errorf("%w: not found", errDenied)
)

// errNoPage represents the status 400, with which the API refuses a page beyond the last.
var errNoPage = errors.New("no such page")

// get requests path, which is relative to /api/, and passes a successful response to read. It turns any other status
// into an error.
func (c *Client) get(ctx context.Context, path string, read func(*http.Response) error) error {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
	}
	ctx, release := context.WithCancel(ctx) // cancelling it releases the contexts that send derives
	defer release()
	resp, err := c.send(ctx, path)
	if err != nil {
		return err
	}
	host := c.requestOf(resp).URL.Host
	defer resp.Body.Close()
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	switch resp.StatusCode {
	case http.StatusOK: // go on below
	case http.StatusUnauthorized:
		if listRefused(resp.Body) {
			return errDenied
		}
		return c.loginError(resp)
	case http.StatusForbidden:
		return errDenied
	case http.StatusNotFound:
		return errNotFound
	case http.StatusBadRequest:
		return fmt.Errorf("%w: the management API at %s answers %s to %s: %w", broker.ErrUnreachable, host, resp.Status, withoutQuery(path), errNoPage)
	default:
		return fmt.Errorf("%w: the management API at %s answers %s to %s", broker.ErrUnreachable, host, resp.Status, withoutQuery(path))
	}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") {
		return fmt.Errorf("%w: %s answers with a web page, and not as the management API: is it a proxy that asks for a login?", broker.ErrUnreachable, host)
	}
	if err := read(resp); err != nil {
		return fmt.Errorf("%w: the management API at %s: the answer to %s cannot be read: %w", broker.ErrUnreachable, host, withoutQuery(path), err)
	}
	return nil
}

// listRefused tells from the body of a 401 whether RabbitMQ has refused one list, and not the login. It answers 401 to
// both, and names the missing tag in a reason such as "Not administrator user".
func listRefused(body io.Reader) bool {
	var answer struct{ Reason string }
	_ = json.NewDecoder(io.LimitReader(body, 4096)).Decode(&answer) // no reason counts as a refused login
	switch answer.Reason {
	case "Not management user": // without any tag, the user may not use the API at all
		return false
	case "User not authorised to access virtual host": // RabbitMQ 3; RabbitMQ 4 answers 404
		return true
	default:
		return strings.HasPrefix(answer.Reason, "Not ")
	}
}

func withoutQuery(path string) string {
	path, _, _ = strings.Cut(path, "?")
	return path
}

// withoutURL removes the method and the URL that net/http puts before its errors.
func withoutURL(err error) error {
	var urlErr *url.Error
	if errors.As(err, &urlErr) {
		return urlErr.Err
	}
	return err
}
