package app

import (
	"github.com/holdfast-mq/holdfast/internal/connection/amqpurl"
	"github.com/holdfast-mq/holdfast/internal/driver/managementurl"
)

// amqpURL holds the parts of an AMQP URL.
type amqpURL struct {
	user     string
	password string
	vhost    string

	keepRoutingKey *bool // nil if it is not set
}

// parseAMQP reads a URL as the driver does. It reports false for the URL of
// any other broker, and for one that the driver will refuse with its reasons.
func parseAMQP(url string) (amqpURL, bool) {
	a, _ := amqpurl.Parse(url) // the driver reports a wrong parameter
	return amqpURL{user: a.User, password: a.Password, vhost: a.VHost, keepRoutingKey: a.KeepRoutingKey}, a.Hosts != nil
}

// ManagementURL returns the URL of RabbitMQ's management API: given, with the broker's login if it has none, or else a
// guess from brokerURL. It returns "" for other brokers. See [managementurl.Complete].
func ManagementURL(given, brokerURL string) (string, error) {
	return managementurl.Complete(given, brokerURL)
}

// VHostOf returns the virtual host of an AMQP URL, and "" for any other URL. So callers also use it to test for
// RabbitMQ.
func VHostOf(url string) string {
	a, _ := parseAMQP(url)
	return a.vhost
}

// LocalManagement is the management API of a local RabbitMQ, with the default user, who may only connect from
// localhost.
const LocalManagement = "http://guest:guest@localhost:15672"
