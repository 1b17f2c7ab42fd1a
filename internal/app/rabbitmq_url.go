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
}

// parseAMQP reads a URL as the driver does. It reports false for the URL of
// any other broker, and for one that the driver will refuse with its reasons.
func parseAMQP(at string) (amqpURL, bool) {
	a, _ := amqpurl.Parse(at) // the driver reports a wrong parameter
	return amqpURL{user: a.User, password: a.Password, vhost: a.VHost}, a.Hosts != nil
}

// ManagementURL is [managementurl.Complete].
func ManagementURL(given, brokerURL string) (string, error) {
	return managementurl.Complete(given, brokerURL)
}

// VHostOf is the virtual host of an AMQP URL, and empty for any other.
func VHostOf(at string) string {
	a, _ := parseAMQP(at)
	return a.vhost
}

// LocalManagement is the management API of a local RabbitMQ, with the default user, who may only connect from
// localhost.
const LocalManagement = "http://guest:guest@localhost:15672"
