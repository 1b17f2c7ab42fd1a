// Package app opens brokers and databases from their configuration, and assembles serve and doctor from them. It is
// the only package that imports the drivers.
package app

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/amqpurl"
)

// DefaultNamespace is the prefix of the queues and exchanges that the consumers of a broker share.
const DefaultNamespace = "holdfast"

// Config says which broker, and how its queues are named.
type Config struct {
	// URL is the broker's address with its credentials. It is never printed.
	// embedded:DIR is a broker that keeps everything in the folder DIR, and runs in one
	// of the processes that use it. With ?sync=always a power loss costs nothing.
	URL string

	// Namespace is [DefaultNamespace] when empty.
	Namespace string

	// SharedParked parks into one queue for all sources. JetStream, which has
	// one stream for that in any case, refuses it.
	SharedParked bool

	// Management is the URL of RabbitMQ's management API, which shows what a read costs. It may be empty, and is never printed.
	Management string

	// RescueDir gets the messages that a read has made RabbitMQ drop, if they cannot be put back. It may be empty.
	RescueDir string

	// MustExist refuses the folder of an embedded broker that has no stream. An empty broker would show no failures.
	MustExist bool

	// Name is shown to operators beside the connection.
	Name string
}

// Broker is all that the command line needs of a driver.
type Broker interface {
	broker.Broker
	broker.Sifter
	broker.Publisher
	broker.Places
}

// brokerOpener opens the broker of a URL.
type brokerOpener func(ctx context.Context, cfg Config) (Broker, error)

// brokerSchemes are the brokers that [Open] knows, by how their URLs begin.
var brokerSchemes = []struct {
	form string
	open brokerOpener
}{
	{"amqp://", openRabbitMQ},
	{"amqps://", openRabbitMQ},
	{"nats://", openNATS},
	{"tls://", openNATS},
	{"embedded:DIR", openEmbedded},
	{"sqs:REGION", openSQS},
	{"gcppubsub:PROJECT", openPubSub},
	{"rocketmq://", openRocketMQ},
	{"kafka://", openKafka},
}

// URLForms lists the supported forms of broker URLs, for help and error texts.
func URLForms() string {
	all := make([]string, len(brokerSchemes))
	for i, k := range brokerSchemes {
		all[i] = k.form
	}
	return strings.Join(all, ", ")
}

// Open opens the broker that cfg names. Only the embedded one is started by
// it; to the others it connects when they are used.
func Open(ctx context.Context, cfg Config) (Broker, error) {
	if open := openerOf(cfg.URL); open != nil {
		return open(ctx, cfg)
	}
	// Do not quote the URL: without a scheme, it begins with the user or the password.
	return nil, fmt.Errorf("%w: a broker URL begins with one of %s", broker.ErrConfig, URLForms())
}

func openerOf(url string) brokerOpener {
	for _, k := range brokerSchemes {
		if schemeOf(k.form) == schemeOf(url) {
			return k.open
		}
	}
	return nil
}

// schemeOf reads the scheme and nothing else: the driver reads the rest.
func schemeOf(at string) string {
	scheme, _, _ := strings.Cut(at, ":")
	return amqpurl.Scheme(strings.ToLower(scheme))
}
