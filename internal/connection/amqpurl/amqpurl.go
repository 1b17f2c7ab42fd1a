// Package amqpurl reads RabbitMQ's URLs as services write them, for the driver and the commands alike.
package amqpurl

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

// URL is a cluster's address with a login. Never print it: it holds the password in clear.
type URL struct {
	Secure         bool     // the scheme means TLS
	Hosts          []string // host:port, at least one
	User, Password string
	VHost          string

	Mechanisms  []string      // of SASL, in upper case, the preferred one first; empty means PLAIN
	Heartbeat   time.Duration // 0 if not set, like the next two
	DialTimeout time.Duration
	ChannelMax  uint16
	TLS         url.Values // the parameters about certificates, as tlsfiles.Config reads them

	// KeepRoutingKey says whether a message that Holdfast has delayed returns to its queue with its original routing key.
	// If it is nil, the driver decides for each queue.
	KeepRoutingKey *bool

	Warnings []string // about parameters that have no effect or are unsafe
}

// secureSchemes has every scheme, and whether it means TLS. All but the first two are Celery's.
var secureSchemes = map[string]bool{"amqp": false, "amqps": true, "pyamqp": false, "pyamqps": true, "librabbitmq": false}

// Scheme turns Celery's schemes, such as pyamqp, into amqp or amqps. It returns any other scheme unchanged.
func Scheme(scheme string) string {
	switch secure, known := secureSchemes[scheme]; {
	case secure:
		return "amqps"
	case known:
		return "amqp"
	}
	return scheme
}

var (
	errForm  = errors.New("write it as amqp://user:password@host:port/vhost, or amqps")
	errMixed = errors.New("a list names the nodes of one cluster, so all its URLs need the same scheme, login and virtual host")
)

// Parse reads one URL, or a list of the nodes of one cluster. Its errors show no values, which may be passwords. If it
// refuses a parameter, it returns the hosts, the login and the virtual host along with the error.
func Parse(raw string) (URL, error) {
	list, err := address.ParseList(raw)
	if err != nil {
		return URL{}, err
	}
	first := list[0]
	query := url.Values{} // the parameters of all URLs together
	a := URL{Secure: secureSchemes[first.Scheme], VHost: vhostOf(first), User: first.User.Username(), TLS: url.Values{}}
	a.Password, _ = first.User.Password()
	for _, u := range list {
		if err := a.addHost(u, first); err != nil {
			return URL{}, err
		}
		own, err := url.ParseQuery(u.RawQuery)
		if err != nil {
			return URL{}, errors.New("its parameters cannot be read: write them as ?name=value&name=value")
		}
		for name, values := range own {
			query[name] = slices.Compact(append(query[name], values...)) // a value that each URL repeats counts once
		}
	}
	err = a.readParameters(query)
	if first.User == nil && !a.External() { // RabbitMQ's default login, unless a certificate takes its place
		a.User = "guest"
		a.Password = "guest"
	}
	return a, err
}

// addHost adds the host of u. u may omit the login and the virtual host, but must not contradict first, the list's
// first URL.
func (a *URL) addHost(u, first *url.URL) error {
	secure, known := secureSchemes[u.Scheme]
	if !known || u.Hostname() == "" || u.Fragment != "" { // with a fragment, an unescaped # has cut the URL short
		return errForm
	}
	if strings.Contains(u.Host, ";") { // a semicolon may separate whole URLs, but not the hosts in amqp://a;b
		return errors.New("join the hosts of one URL by commas")
	}
	hasOtherVHost := u.Path != "" && vhostOf(u) != a.VHost
	hasOtherLogin := u.User != nil && u.User.String() != first.User.String()
	if secure != a.Secure || hasOtherVHost || hasOtherLogin {
		return errMixed
	}
	defaultPort := "5672"
	if secure {
		defaultPort = "5671"
	}
	a.Hosts = append(a.Hosts, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPort)))
	return nil
}

// vhostOf returns the virtual host, which is the path without its leading slash. An empty one means the default, "/".
func vhostOf(u *url.URL) string {
	if strings.HasPrefix(strings.ToLower(u.EscapedPath()), "/%2f/") { // Symfony writes /%2f/EXCHANGE for the default virtual host
		return "/"
	}
	return cmp.Or(strings.TrimPrefix(u.Path, "/"), "/")
}

// External reports whether the client's certificate is the preferred login.
func (a *URL) External() bool { return len(a.Mechanisms) > 0 && a.Mechanisms[0] == "EXTERNAL" }

// Hostname returns the name of host i, without the port.
func (a *URL) Hostname(i int) string { return (&url.URL{Host: a.Hosts[i]}).Hostname() }

// Login returns the user and the password of a URL.
func Login(raw string) (user, password string, err error) {
	a, err := Parse(raw)
	return a.User, a.Password, err
}
