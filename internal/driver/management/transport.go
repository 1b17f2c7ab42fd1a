package management

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

// node is one of the servers that answer for a cluster.
type node struct {
	base *url.URL   // without credentials
	tls  url.Values // the URL's query if it has TLS parameters, and otherwise nil
}

// newNode checks one URL of a list, whose first URL decides the scheme and the login.
func newNode(u, first *url.URL) (node, error) {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	if u.Host == "" || !isHTTP {
		return node{}, fmt.Errorf("%w: the URL of the management API is http(s)://user:password@host:15672", broker.ErrConfig)
	}
	hasOtherLogin := u.User != nil && u.User.String() != first.User.String()
	if u.Scheme != first.Scheme || hasOtherLogin {
		return node{}, fmt.Errorf("%w: all URLs of the management API need the same scheme and login", broker.ErrConfig)
	}
	n := node{base: &url.URL{Scheme: u.Scheme, Host: u.Host, Path: strings.TrimRight(u.Path, "/"), RawPath: u.RawPath}}
	if u.Scheme == "https" && slices.ContainsFunc(tlsfiles.Parameters, u.Query().Has) {
		n.tls = u.Query()
	}
	return n, nil
}

// client returns an HTTP client that follows no redirect. With TLS parameters, it reads the certificates anew and keeps
// no connection open, so that each call picks up renewed ones.
func (n node) client() (*http.Client, error) {
	client := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	if n.tls == nil {
		return client, nil
	}
	roots, _ := x509.SystemCertPool() // trust these too: the API may be behind a proxy with a public certificate
	conf, err := tlsfiles.Config(n.tls, n.base.Hostname(), roots)
	client.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: conf, DisableKeepAlives: true}
	return client, err
}

// loginOf returns the user and the password of the first URL in a list.
func loginOf(raw string) (user, password string, err error) {
	list, err := address.ParseList(raw)
	if err != nil {
		return "", "", err
	}
	password, _ = list[0].User.Password()
	return list[0].User.Username(), password, nil
}

// send makes a GET request to the first node that answers. The caller must cancel ctx once it has read the response,
// which releases the context that [Client.do] derives.
func (c *Client) send(ctx context.Context, path string) (resp *http.Response, err error) {
	user, password, err := c.login.Login(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: no credentials for the management API at %s: %w", broker.ErrUnreachable, c.base.Host, err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "/"+path, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: the management API: the path %q is not valid", broker.ErrConfig, path)
	}
	req.SetBasicAuth(user, password)
	if _, isToken := rotation.TokenExpiry(password); isToken && user == "" {
		req.Header.Set("Authorization", "Bearer "+password)
	}
	c.calls.Add(1)
	err = c.failover.Try(ctx, len(c.nodes), callTimeout, func(i int, connectWithin time.Duration) (answered bool, err error) {
		resp, err = c.sendToNode(c.nodes[i], req, connectWithin) //nolint:bodyclose // the caller closes it
		if err != nil {
			return false, fmt.Errorf("%w: the management API at %s does not answer: %w", broker.ErrUnreachable, c.nodes[i].base.Host, tlsfiles.Explain(withoutURL(err)))
		}
		return true, nil
	})
	return resp, err
}

// sendToNode sends req to one node. The API is under /api of the node's URL. A URL that already ends in /api usually
// names the API itself, but that /api may also be the prefix of a proxy. So after a 404, sendToNode tries /api/api, and
// remembers if that works.
func (c *Client) sendToNode(n node, req *http.Request, connectWithin time.Duration) (*http.Response, error) {
	base := n.base.String()
	if !strings.HasSuffix(n.base.Path, "/api") || c.apiIsPrefix.Load() {
		return c.do(n, base+"/api", req, connectWithin)
	}
	direct, err := c.do(n, base, req, connectWithin)
	if err != nil || direct.StatusCode != http.StatusNotFound {
		return direct, err
	}
	prefixed, err := c.do(n, base+"/api", req, connectWithin)
	if err != nil {
		return direct, nil // the second request was only a guess, so the 404 of the first stands
	}
	foundAPI := prefixed.StatusCode == http.StatusOK || prefixed.StatusCode == http.StatusUnauthorized
	if !foundAPI {
		_ = prefixed.Body.Close()
		return direct, nil
	}
	c.apiIsPrefix.Store(prefixed.StatusCode == http.StatusOK) // a 401 is passed on, but not remembered
	_ = direct.Body.Close()
	return prefixed, nil
}

// do sends req, whose URL is relative to root. Only connecting is limited by connectWithin, so that a dead node is soon
// given up, while a long list may take its time.
func (c *Client) do(n node, root string, req *http.Request, connectWithin time.Duration) (resp *http.Response, err error) {
	client := c.http
	if client == nil {
		if client, err = n.client(); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithCancelCause(req.Context())
	connectTimer := time.AfterFunc(connectWithin, func() { cancel(errors.New("no connection in time")) })
	defer connectTimer.Stop()
	stopWhenConnected := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connectTimer.Stop() }}
	req = req.Clone(httptrace.WithClientTrace(ctx, stopWhenConnected))
	if req.URL, err = url.Parse(root + req.URL.String()); err != nil {
		return nil, err
	}
	return client.Do(req)
}

// requestOf returns the request that resp answers. A caller's own transport may not have set it.
func (c *Client) requestOf(resp *http.Response) *http.Request {
	return cmp.Or(resp.Request, &http.Request{URL: c.base})
}

// loginError explains a refused login, by the kind of credentials that the request had.
func (c *Client) loginError(resp *http.Response) error {
	req := c.requestOf(resp)
	user, password, isBasicAuth := req.BasicAuth()
	why := fmt.Sprintf("the login of %q: the password, or the user has no tag (rabbitmqctl set_user_tags %s)", user, textfmt.ShellOperands(user, "monitoring"))
	switch {
	case !isBasicAuth:
		why = "the token: it has expired, or lacks the scope tag:monitoring"
	case password == "":
		why = "a login without a password, even with a certificate: put a user and a password into the management URL"
	}
	return fmt.Errorf("%w: the management API at %s refuses %s", broker.ErrCredentials, req.URL.Host, why)
}
