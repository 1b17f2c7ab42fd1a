package schemaregistry

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

// This file sets up the requests to a registry: their login, which may need an OAuth token, and their HTTP client.

const maxAnswerBytes = 1 << 20

// newAPI returns a client for the API at base, which adds header to each request.
func newAPI(base string, httpClient *http.Client, header http.Header) (*sr.Client, error) {
	return sr.NewClient(sr.URLs(base), sr.HTTPClient(httpClient), sr.UserAgent("holdfast"), sr.PreReq(func(r *http.Request) error {
		maps.Copy(r.Header, header)
		return nil
	}))
}

// requestHeader returns the headers that carry the login. A password without a user is a token.
func (c *Client) requestHeader(ctx context.Context, conf *config) (http.Header, error) {
	header := conf.header.Clone()
	user := conf.login.Username()
	secret, _ := conf.login.Password()
	switch {
	case conf.query.Has(paramTokenURL):
		if err := c.ensureToken(ctx, conf, user, secret); err != nil {
			return nil, fmt.Errorf("oauth_token_url gives no token: %w", err)
		}
		header.Set("Authorization", "Bearer "+c.token.AccessToken)
	case user != "":
		header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user+":"+secret)))
	case secret != "":
		header.Set("Authorization", "Bearer "+secret)
	}
	return header, nil
}

// ensureToken gets an OAuth token with the client credentials grant, unless the cached one is still valid.
func (c *Client) ensureToken(ctx context.Context, conf *config, id, secret string) error {
	if c.token.Valid() {
		return nil
	}
	// The token's issuer is another server. So the registry's server name and verify setting do not apply, and the
	// system's CAs are trusted in addition to a private one.
	query := maps.Clone(conf.query)
	query.Del(tlsfiles.ServerName)
	query.Del(tlsfiles.Verify)
	roots, _ := x509.SystemCertPool() // if this fails, only the private CA is trusted
	issuerTLS, err := tlsfiles.Config(query, "", roots)
	if err != nil {
		return err
	}
	httpClient := newHTTPClient(issuerTLS)
	defer httpClient.CloseIdleConnections()
	grant := clientcredentials.Config{
		ClientID: id, ClientSecret: secret, TokenURL: query.Get(paramTokenURL), Scopes: strings.Fields(query.Get(paramScope)),
	}
	c.token, err = grant.Token(context.WithValue(ctx, oauth2.HTTPClient, httpClient))
	return safeError(err)
}

func newHTTPClient(conf *tls.Config) *http.Client {
	return &http.Client{Transport: boundedTransport{&http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: conf}}}
}

// boundedTransport limits an answer to maxAnswerBytes, because the client library would read all of it into memory.
type boundedTransport struct{ *http.Transport }

func (t boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := t.Transport.RoundTrip(r)
	if err == nil {
		answer.Body = http.MaxBytesReader(nil, answer.Body, maxAnswerBytes)
	}
	return answer, err
}
