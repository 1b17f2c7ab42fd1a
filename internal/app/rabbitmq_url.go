package app

import (
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/address"
)

// amqpURL holds the parts of an AMQP URL.
type amqpURL struct {
	secure   bool
	host     string // without the port
	user     string
	password string
	vhost    string
}

// parseAMQP reads a URL as the driver does. It reports false for the URL of
// any other broker, and for one that the driver will refuse with its reasons.
func parseAMQP(at string) (amqpURL, bool) {
	u, err := address.Parse(at)
	if err != nil || u.Hostname() == "" {
		return amqpURL{}, false
	}
	scheme := strings.ToLower(u.Scheme)
	if scheme != "amqp" && scheme != "amqps" {
		return amqpURL{}, false
	}
	a := amqpURL{secure: scheme == "amqps", host: u.Hostname(), user: "guest", password: "guest", vhost: "/"}
	if u.User != nil {
		a.user = u.User.Username()
		a.password, _ = u.User.Password()
	}
	if vhost := strings.TrimPrefix(u.Path, "/"); vhost != "" {
		a.vhost = vhost
	}
	return a, true
}

// ManagementURL returns the URL of RabbitMQ's management API. It uses given, with the broker's credentials if given
// has none. Without given, it uses the broker's host and the default port, or returns "" if the broker is not
// RabbitMQ. An invalid URL is returned unchanged, for the API's client to reject.
//
// It fails if the password of an amqps URL would cross a network in clear.
func ManagementURL(given, brokerURL string) (string, error) {
	at, isRabbit := parseAMQP(brokerURL)
	if given == "" {
		return at.management(isRabbit), nil
	}
	u, err := address.Parse(given)
	if err != nil || u.Host == "" || u.User != nil || !isRabbit {
		return given, nil
	}
	if at.secure && u.Scheme != "https" && !address.Loopback(u.Hostname()) {
		return "", fmt.Errorf("%w: the URL of the management API is plain HTTP and has no user: the password of the broker's amqps URL is not sent in clear; use https, or give it a user of its own",
			broker.ErrConfig)
	}
	u.User = url.UserPassword(at.user, at.password)
	return u.String(), nil
}

func (a amqpURL) management(isRabbit bool) string {
	if !isRabbit {
		return ""
	}
	scheme, port := "http", "15672"
	if a.secure {
		scheme, port = "https", "15671"
	}
	u := url.URL{Scheme: scheme, User: url.UserPassword(a.user, a.password), Host: net.JoinHostPort(a.host, port)}
	return u.String()
}

// VHostOf is the virtual host of an AMQP URL, and empty for any other.
func VHostOf(at string) string {
	a, _ := parseAMQP(at)
	return a.vhost
}

// LocalManagement is the management API of a local RabbitMQ, with the default user, who may only connect from
// localhost.
const LocalManagement = "http://guest:guest@localhost:15672"
