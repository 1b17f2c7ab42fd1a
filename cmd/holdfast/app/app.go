package app

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/awssqs"
	"github.com/holdfast-mq/holdfast/broker/gcppubsub"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/broker/kafka"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/broker/rocketmq"
	"github.com/holdfast-mq/holdfast/internal/connection/amqpurl"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// DefaultNamespace is the prefix of the queues and exchanges that the consumers of a broker share.
const DefaultNamespace = "holdfast"

// Config says which broker, and how its queues are named.
type Config struct {
	// URL is the broker's address with its credentials. It is never printed. embedded:DIR is a broker that keeps
	// everything in the folder DIR, and runs in one of the processes that use it: see [ParseEmbedded].
	URL string

	// Namespace is [DefaultNamespace] when empty.
	Namespace string

	// SharedParked makes the consumers of all queues park their failed messages in one queue, instead of one for each.
	// Only RabbitMQ supports it.
	SharedParked bool

	// Management is the URL of RabbitMQ's management API. The driver learns from it whether browsing a queue counts
	// towards a delivery limit. It may be empty, and is never printed.
	Management string

	// RescueDir is a folder for messages that would otherwise be lost. Browsing can push a message over RabbitMQ's
	// delivery limit, so that the broker drops it. If the driver cannot publish it again, it saves it there. Empty means
	// the temporary folder.
	RescueDir string

	// MustExist makes [Open] fail for an embedded broker that does not exist, or has no stream. With a mistyped path, a
	// command would otherwise create an empty broker, and report that nothing has failed.
	MustExist bool

	// Name is shown to operators beside the connection.
	Name string
}

// Broker is all that the command line needs of a driver.
type Broker interface {
	broker.Broker
	broker.Publisher
	broker.Drainer

	// UseFormats sets [broker.Message].Formats of the stored messages that the driver reads.
	UseFormats(*formats.Formats)
}

// OpenWithFormats calls open, and gives the driver the settings by which it reads stored messages.
func OpenWithFormats(ctx context.Context, open func(context.Context, Config) (Broker, error), cfg Config, f *formats.Formats) (Broker, error) {
	b, err := open(ctx, cfg)
	if err == nil {
		b.UseFormats(f)
	}
	return b, err
}

// brokerOpener opens the broker of a URL.
type brokerOpener func(ctx context.Context, cfg Config) (Broker, error)

// brokerSchemes are the brokers that [Open] knows. form is how the URL begins, as the help shows it.
// unopened is the zero value of the driver, of which only Traits and Tools may be called.
var brokerSchemes = []struct {
	form     string
	open     brokerOpener
	unopened broker.Driver
}{
	{"amqp://", openRabbitMQ, new(rabbitmq.Broker)},
	{"amqps://", openRabbitMQ, new(rabbitmq.Broker)},
	{"nats://", openNATS, new(jetstream.Broker)},
	{"tls://", openNATS, new(jetstream.Broker)},
	{"embedded:DIR", openEmbedded, new(embeddedBroker)},
	{"sqs:REGION", openSQS, new(awssqs.Broker)},
	{"gcppubsub:PROJECT", openPubSub, new(gcppubsub.Broker)},
	{"rocketmq://", openRocketMQ, new(rocketmq.Broker)},
	{"kafka://", openKafka, new(kafka.Broker)},
}

// URLForms lists the supported forms of broker URLs, for help and error texts.
func URLForms() string {
	all := make([]string, len(brokerSchemes))
	for i, scheme := range brokerSchemes {
		all[i] = scheme.form
	}
	return strings.Join(all, ", ")
}

// Open opens the broker that cfg names. It starts or joins an embedded broker at once. The other drivers connect when
// they are first used.
func Open(ctx context.Context, cfg Config) (Broker, error) {
	if open := openerOf(cfg.URL); open != nil {
		return open(ctx, cfg)
	}
	// Do not quote the URL: without a scheme, it begins with the user or the password.
	return nil, fmt.Errorf("%w: a broker URL begins with one of %s", broker.ErrConfig, URLForms())
}

// openerOf returns nil if the URL's scheme is unknown.
func openerOf(url string) brokerOpener {
	for _, scheme := range brokerSchemes {
		if schemeOf(scheme.form) == schemeOf(url) {
			return scheme.open
		}
	}
	return nil
}

// TraitsOf returns the traits of the broker at url without opening it, and so without its virtual host. They are the
// zero value if the scheme is unknown.
func TraitsOf(url string) broker.Traits { return broker.TraitsOf(unopenedDriverOf(url)) }

// unopenedDriverOf returns nil if the URL's scheme is unknown.
func unopenedDriverOf(url string) broker.Driver {
	for _, scheme := range brokerSchemes {
		if schemeOf(scheme.form) == schemeOf(url) {
			return scheme.unopened
		}
	}
	return nil
}

// schemeOf returns the scheme of a broker's or a database's URL, without checking the rest.
func schemeOf(url string) string {
	scheme, _, _ := strings.Cut(url, ":")
	return amqpurl.Scheme(strings.ToLower(scheme)) // turns Celery's schemes, such as pyamqp, into amqp or amqps
}
