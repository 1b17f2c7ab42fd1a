package kafka

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

// This file logs in with SASL: it chooses the mechanism, and gets its password or token.

// The values of the URL's parameter sasl.
const (
	saslSCRAM512 = "scram-sha-512"
	saslSCRAM256 = "scram-sha-256"
	saslPlain    = "plain"
	saslOAuth    = "oauthbearer"
	saslMSK      = "aws_msk_iam"
)

// login is what the URL says about TLS and SASL.
type login struct {
	user                        *url.Userinfo
	files                       tlsfiles.Params // the paths of certificates and keys
	tls                         string          // true, false or empty
	mechanism                   string          // the parameter sasl, or empty
	tokenURL, scope, extensions string          // for OAuth

	mechanisms []sasl.Mechanism // those to offer, best first; set by resolveLogin

	// scram is the first of mechanisms if there is a user, but the URL names no mechanism. A user may have a password
	// for only one of the two kinds of SCRAM, which the broker does not reveal. So scram finds it out by a trial login.
	scram *scramChoice
}

// hasUser reports whether there is a user, in the URL or from Config.Credentials, which is asked at each login.
func (c *Config) hasUser() bool { return c.login.user != nil || c.Credentials != nil }

// usesTLS reports whether connections use TLS. Unless the URL says, a login turns it on, so that no password is sent in
// the clear by accident.
func (c *Config) usesTLS() bool {
	if c.login.tls != "" {
		return c.login.tls == "true"
	}
	return c.TLS != nil || c.login.files.Given() || c.hasUser() || c.SASL != nil
}

// resolveLogin checks the login and the TLS files, and chooses the mechanisms.
func (c *Config) resolveLogin() (err error) {
	l := &c.login
	switch {
	case l.tls == "false" && (c.TLS != nil || l.files.Given()):
		err = errors.New("tls=false contradicts the other settings for TLS")
	case c.TLS != nil && l.files.Given():
		err = errors.New("its parameters for TLS cannot be combined with Config.TLS")
	case l.mechanism != saslOAuth && cmp.Or(l.tokenURL, l.scope, l.extensions) != "":
		err = errors.New("its parameters for OAuth need sasl=oauthbearer")
	default:
		if _, err = l.files.Load(); err == nil { // only a check; each connection loads them again
			l.mechanisms, err = c.chooseMechanisms()
		}
	}
	if err != nil {
		return fmt.Errorf("kafka: Config.URL: %w", err)
	}
	return nil
}

// chooseMechanisms returns the SASL mechanisms to offer, or none if there is no login. Config.SASL is a ready-made
// mechanism from the application.
func (c *Config) chooseMechanisms() ([]sasl.Mechanism, error) {
	name := c.login.mechanism
	password, _ := c.login.user.Password()
	lacksUser := c.login.user.Username() == "" && name != saslOAuth // with OAuth, the password may be a token
	switch {
	case c.SASL != nil && c.hasUser():
		return nil, fmt.Errorf("the mechanism %s has its own credentials, and takes no user", c.SASL.Name())
	case c.SASL != nil: // it overrides the URL's parameter sasl
		return []sasl.Mechanism{c.SASL}, nil
	case name == saslMSK:
		return nil, errors.New("sasl=aws_msk_iam needs Config.SASL from package mskiam")
	case name == "" && !c.hasUser(): // no login
		return nil, nil
	case c.Credentials == nil && (password == "" || lacksUser):
		return nil, errors.New("a login needs a user and a password, as in kafka://user:password@host")
	case name == saslOAuth:
		m, err := c.oauthMechanism()
		return []sasl.Mechanism{m}, err
	}
	return c.passwordMechanisms(), nil
}

// passwordMechanisms returns the mechanism that the URL names. If it names none, the broker may choose among all,
// except PLAIN without TLS, which would send the password in the clear. In that case it also sets c.login.scram.
func (c *Config) passwordMechanisms() []sasl.Mechanism {
	forSCRAM := func(ctx context.Context) (a scram.Auth, err error) {
		a.User, a.Pass, err = c.currentLogin(ctx)
		return a, err
	}
	all := []sasl.Mechanism{scram.Sha512(forSCRAM), scram.Sha256(forSCRAM), plain.Plain(func(ctx context.Context) (a plain.Auth, err error) {
		a.User, a.Pass, err = c.currentLogin(ctx)
		return a, err
	})}
	if c.login.mechanism == "" {
		c.login.scram = &scramChoice{sha512: all[0], sha256: all[1]}
		all[0] = c.login.scram // in place of SHA-512
	}
	return slices.DeleteFunc(all, func(m sasl.Mechanism) (leaveOut bool) {
		if c.login.mechanism != "" {
			return !strings.EqualFold(m.Name(), c.login.mechanism)
		}
		return strings.EqualFold(m.Name(), saslPlain) && !c.usesTLS()
	})
}

func (c *Config) currentLogin(ctx context.Context) (user, password string, err error) {
	if c.Credentials != nil {
		return c.Credentials.Login(ctx)
	}
	password, _ = c.login.user.Password()
	return c.login.user.Username(), password, nil
}

// ClientOptions returns the options with which a franz-go client of your own connects and logs in as the driver does.
func (b *Broker) ClientOptions() []kgo.Opt { return b.conf.connectOptions() }

// connectOptions says where to connect, and how to log in. Its dialer is dial, plus what a login needs first, such as
// the trial of SCRAM.
func (c *Config) connectOptions() []kgo.Opt {
	return []kgo.Opt{kgo.SeedBrokers(c.seeds...), kgo.Dialer(c.dialForLogin), kgo.SASL(c.login.mechanisms...)}
}

var errNoHandshake = errors.New("the broker ended the TLS handshake; if this port has no TLS, add tls=false to the URL")

// loadTLS returns the settings for TLS. It reads the certificate files each time, so that they can be renewed.
func (c *Config) loadTLS() (*tls.Config, error) {
	if c.TLS != nil {
		return c.TLS.Clone(), nil
	}
	return c.login.files.Load()
}

// dial connects with Config.Dial, and adds TLS if that is used.
func (c *Config) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.DialTimeout)
	defer cancel()
	if !c.usesTLS() {
		return c.Dial(ctx, network, address)
	}
	conf, err := c.loadTLS()
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(address) // the client has built the address, so it is valid
	conf.ServerName = cmp.Or(conf.ServerName, host)
	conn, err := c.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(conn, conf)
	if err := secure.HandshakeContext(ctx); err != nil {
		conn.Close()
		if isAny(err, io.EOF, syscall.ECONNRESET) {
			// A port without TLS just hangs up. The cause is left out, because the client would reword an EOF.
			err = &net.OpError{Op: "dial", Net: network, Addr: conn.RemoteAddr(), Err: errNoHandshake}
		}
		return nil, err
	}
	return secure, nil
}

// explainLogin adds what to change, if err shows that TLS or the login does not suit the listener.
func explainLogin(err error) error {
	switch advice := tlsfiles.Advice(err); {
	case advice != "":
		return fmt.Errorf("%s: %w", advice, err)
	case errors.Is(err, kerr.IllegalSaslState): // the listener expected no SASL request
		return fmt.Errorf("this port takes no user and password: %w", err)
	case isAny(err, kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism):
		return fmt.Errorf("check the login and the parameter sasl in the URL: %w", err)
	case errors.As(err, new(*kgo.ErrFirstReadEOF)), strings.Contains(err.Error(), "tls alert"):
		// The broker hung up at the first request, or answered plain text with a TLS alert. The client has no error
		// type for the second.
		return fmt.Errorf("if this lasts, the URL may lack a login, tls=true or certfile: %w", err)
	}
	return err
}

// scramChoice is SCRAM-SHA-512, unless the user has a password only for SCRAM-SHA-256. A broker offers its mechanisms before
// it knows the user, and the client takes a refused login as final. So a trial login decides.
type scramChoice struct {
	sha512, sha256 sasl.Mechanism
	only256        atomic.Bool

	mu      sync.Mutex // held during a trial
	decided bool
}

func (s *scramChoice) current() sasl.Mechanism {
	if s.only256.Load() {
		return s.sha256
	}
	return s.sha512
}

// Name implements [sasl.Mechanism].
func (s *scramChoice) Name() string { return s.current().Name() }

// Authenticate implements [sasl.Mechanism].
func (s *scramChoice) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	return s.current().Authenticate(ctx, host)
}

// decide chooses the mechanism by trial logins, unless it is chosen already. If both fail, the choice stays open, and
// the real login reports why.
func (s *scramChoice) decide(try func(sasl.Mechanism) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.decided {
		return
	}
	err := try(s.sha512)
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		err = try(s.sha256)
		s.only256.Store(err == nil)
	}
	s.decided = err == nil || errors.Is(err, kerr.UnsupportedSaslMechanism)
}

// dialForLogin dials, and prepares the connection's login: it makes the choice of SCRAM first, or watches for
// throttling.
func (c *Config) dialForLogin(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := c.dial(ctx, network, address)
	switch {
	case err != nil:
		return nil, err
	case c.SASL != nil: // this may be Amazon MSK's IAM, which throttles logins
		return &throttleAwareConn{Conn: conn}, nil
	case c.login.scram == nil:
		return conn, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*c.DialTimeout)
	defer cancel()
	c.login.scram.decide(func(m sasl.Mechanism) error {
		client, err := kgo.NewClient(kgo.WithContext(ctx), kgo.SeedBrokers(address), kgo.Dialer(c.dial), kgo.SASL(m), kgo.ClientID(c.Name), kgo.DisableClientMetrics())
		if err != nil {
			return err
		}
		defer client.Close()
		return client.Ping(ctx)
	})
	return conn, nil
}

func (c *Config) oauthMechanism() (sasl.Mechanism, error) {
	if c.login.tokenURL != "" {
		u, err := address.Parse(c.login.tokenURL)
		if err != nil || !isSafeTokenURL(u) {
			return nil, errors.New("oauth_token_url must be an https URL without a login")
		}
	}
	extensions := map[string]string{}
	for pair := range strings.FieldsFuncSeq(c.login.extensions, func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(pair, "=")
		extensions[name] = value
		if !ok {
			return nil, errors.New("oauth_extensions must look like NAME=VALUE,NAME=VALUE")
		}
	}
	tokens := &tokenCache{conf: c}
	return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		token, err := tokens.get(ctx)
		return oauth.Auth{Token: token, Extensions: extensions}, err
	}), nil
}

// isSafeTokenURL accepts https, or http on this machine, without a login in the URL.
func isSafeTokenURL(u *url.URL) bool {
	if u.Host == "" || u.User != nil {
		return false
	}
	if u.Scheme == "http" {
		return address.Loopback(u.Hostname())
	}
	return u.Scheme == "https"
}

// tokenCache gets tokens with the client credentials grant. It renews one when half its life is over, because a broker
// may end a connection when its token expires.
type tokenCache struct {
	conf *Config

	mu      sync.Mutex
	token   *oauth2.Token
	renewAt time.Time
}

// get returns a token. Without a token URL, the password is the token. If a renewal fails, get goes on with the old
// token while that is valid.
func (t *tokenCache) get(ctx context.Context) (string, error) {
	id, secret, err := t.conf.currentLogin(ctx)
	if err != nil || t.conf.login.tokenURL == "" {
		return secret, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Now().Before(t.renewAt) {
		return t.token.AccessToken, nil
	}
	ctx, cancel := context.WithTimeout(ctx, t.conf.DialTimeout)
	defer cancel()
	grant := clientcredentials.Config{ClientID: id, ClientSecret: secret, TokenURL: t.conf.login.tokenURL, Scopes: strings.Fields(t.conf.login.scope)}
	if token, err := t.request(ctx, grant); err == nil {
		t.token = token
	} else if !t.token.Valid() {
		return "", tokenError(err)
	}
	t.renewAt = time.Now().Add(max(time.Until(t.token.Expiry)/2, time.Second))
	return t.token.AccessToken, nil
}

// request asks the issuer for a token. It trusts the system's certificate authorities, because a private cluster may
// have a public issuer. If they do not know the issuer, it tries again with the authorities for the brokers.
func (t *tokenCache) request(ctx context.Context, grant clientcredentials.Config) (*oauth2.Token, error) {
	token, err := grant.Token(ctx)
	if !errors.As(err, new(*tls.CertificateVerificationError)) {
		return token, err
	}
	brokers, err := t.conf.loadTLS()
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: brokers.RootCAs, MinVersion: tls.VersionTLS12}}
	defer transport.CloseIdleConnections()
	return grant.Token(context.WithValue(ctx, oauth2.HTTPClient, &http.Client{Transport: transport}))
}

// tokenError gives the issuer's error its class. It leaves out the answer's body, which may repeat the secret.
func tokenError(err error) error {
	var answer *oauth2.RetrieveError
	if !errors.As(err, &answer) {
		return fmt.Errorf("oauth_token_url gives no token: %w: %w", broker.ErrUnreachable, err)
	}
	class, status := broker.ErrUnreachable, answer.Response.StatusCode
	if status >= http.StatusBadRequest && status <= http.StatusForbidden {
		class = broker.ErrCredentials
	}
	return fmt.Errorf("oauth_token_url answers %d %s: %w", status, http.StatusText(status), class)
}

// Amazon MSK limits how fast clients may log in with IAM. It refuses the others with the error code of a wrong login,
// which the Kafka client takes as final. Only the text of the answer tells the two apart, so the connection watches for
// it.

const (
	// tooManyConnects is how Amazon MSK words its limit on new IAM connections. It has the code of a wrong login.
	tooManyConnects = "Too many connects"

	// throttlePause outlasts that limit, which is for each second. The client's own backoff is too short.
	throttlePause = time.Second
)

// throttledError is temporary, so that the client tries its request again.
type throttledError struct{}

func (throttledError) Error() string {
	return "the broker limits new connections, and has not checked the login (" + tooManyConnects + ")"
}

func (throttledError) Temporary() bool { return true }

// throttleAwareConn turns a throttled login into a failed read. The client would take the answer itself as final.
type throttleAwareConn struct {
	net.Conn

	mu        sync.Mutex
	loggingIn bool   // the last request was a step of a login, during which no other is in flight
	answer    []byte // to that step, so far
}

func (c *throttleAwareConn) Write(request []byte) (int, error) {
	const keyAt = 4 // after the size
	c.mu.Lock()
	c.loggingIn = len(request) >= keyAt+2 && kmsg.Key(binary.BigEndian.Uint16(request[keyAt:])) == kmsg.SASLAuthenticate
	c.answer = nil
	c.mu.Unlock()
	return c.Conn.Write(request)
}

func (c *throttleAwareConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.isThrottled(p[:n]) {
		time.Sleep(throttlePause)
		return 0, throttledError{}
	}
	return n, err
}

func (c *throttleAwareConn) isThrottled(read []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.loggingIn {
		return false
	}
	c.answer = append(c.answer, read...)
	return bytes.Contains(c.answer, []byte(tooManyConnects))
}
