package rabbitmq

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/address"
)

// endpoint is a broker's address with our credentials.
type endpoint struct {
	secure   bool
	host     string // without the port
	port     string
	user     string
	password string
	vhost    string
	query    url.Values
}

// errURL omits the value, which contains the password.
var errURL = errors.New("rabbitmq: Config.URL must be amqp://user:password@host:port/vhost or amqps")

// urlParameters are the query parameters that are read. Others are refused rather than ignored, because the user expects
// them to take effect.
var urlParameters = map[string]bool{
	"cacertfile": true, "certfile": true, "keyfile": true, "server_name_indication": true,
}

func parseURL(raw string) (endpoint, error) {
	if raw == "" {
		return endpoint{}, errors.New("rabbitmq: Config.URL must be set")
	}
	u, err := address.Parse(raw)
	if err != nil {
		return endpoint{}, fmt.Errorf("%w: %w", errURL, err)
	}
	if u.Hostname() == "" || u.Fragment != "" || u.Opaque != "" {
		return endpoint{}, errURL
	}
	e := endpoint{host: u.Hostname(), port: u.Port(), user: "guest", password: "guest", vhost: "/"}
	switch u.Scheme {
	case "amqp":
		e.port = cmp.Or(e.port, "5672")
	case "amqps":
		e.secure, e.port = true, cmp.Or(e.port, "5671")
	default:
		return endpoint{}, errURL
	}
	if u.User != nil {
		e.user = u.User.Username()
		e.password, _ = u.User.Password()
	}
	if vhost := strings.TrimPrefix(u.Path, "/"); vhost != "" {
		e.vhost = vhost
	}
	if e.query, err = url.ParseQuery(u.RawQuery); err != nil {
		return endpoint{}, errURL
	}
	for name := range e.query {
		if !urlParameters[name] {
			return endpoint{}, fmt.Errorf("rabbitmq: Config.URL must not have the parameter %q: "+
				"set the fields of Config instead", name)
		}
	}
	return e, nil
}

func (e endpoint) address() string { return net.JoinHostPort(e.host, e.port) }

// String returns the address without credentials.
func (e endpoint) String() string {
	scheme := "amqp"
	if e.secure {
		scheme = "amqps"
	}
	return address.Show(&url.URL{Scheme: scheme, Host: e.address()})
}

// tlsConfig is the caller's, or made of the files that the URL names. Files are read at each connect, so that a renewed
// certificate is picked up.
func (e endpoint) tlsConfig(given *tls.Config) (*tls.Config, error) {
	conf := given.Clone()
	if conf == nil {
		conf = &tls.Config{MinVersion: tls.VersionTLS12}
		if err := e.readFiles(conf); err != nil {
			return nil, err
		}
	}
	if conf.ServerName == "" {
		conf.ServerName = cmp.Or(e.query.Get("server_name_indication"), e.host)
	}
	return conf, nil
}

func (e endpoint) readFiles(conf *tls.Config) error {
	if path := e.query.Get("cacertfile"); path != "" {
		pem, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("rabbitmq: cacertfile: %w", err)
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("rabbitmq: cacertfile %s holds no certificate", path)
		}
	}
	cert, key := e.query.Get("certfile"), e.query.Get("keyfile")
	if cert == "" && key == "" {
		return nil
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("rabbitmq: certfile and keyfile: %w", err)
	}
	conf.Certificates = []tls.Certificate{pair}
	return nil
}

// String returns the broker's address without the password.
func (c Config) String() string { return address.Of(c.URL, "rabbitmq") }

// GoString is String, so that %#v does not show the password either.
func (c Config) GoString() string { return c.String() }

// MarshalText is String, so that a log in JSON does not show the password either.
func (c Config) MarshalText() ([]byte, error) { return []byte(c.String()), nil }
