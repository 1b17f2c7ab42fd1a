package kafka

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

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
