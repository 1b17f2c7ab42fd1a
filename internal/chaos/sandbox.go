package chaos

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// site is the part of a broker that belongs to one run. Every name in it begins with the run's
// name, and no method touches any other. A site keeps no connection, so a fault cannot break it.
type site interface {
	// queue is the source queue, and entrance is where its messages are published.
	queue() string
	entrance() (destination, key string)

	// servers are the broker's addresses, as host:port.
	servers() []string

	// open opens the driver. It connects through the proxy at that address, unless that is empty.
	open(ctx context.Context, proxy string) (driver, error)

	// create makes the source. remove removes it with all that Holdfast has added, including the
	// box of a failure store, if box is not empty. It may be repeated.
	create(ctx context.Context, replicas int) error
	remove(ctx context.Context, box string) error

	deleteParked(ctx context.Context) error

	// fillParked makes the broker refuse copies for the parked queue, or take them again.
	fillParked(ctx context.Context, full bool) error

	// largest is the size of the largest message that the broker takes.
	largest(ctx context.Context) (int, error)

	// forgets reports whether a killed server may forget its last deliveries.
	forgets() bool
}

type driver interface {
	broker.Broker
	broker.Door
	broker.Outlets
	broker.Places
	broker.Sifter
}

// connectionName tells an operator whose connections these are.
const connectionName = "holdfast chaos"

func schemeOf(url string) string {
	scheme, _, _ := strings.Cut(url, ":")
	return strings.ToLower(scheme)
}

func siteAt(url, name string) (site, error) {
	switch schemeOf(url) {
	case "amqp", "amqps":
		return newRabbit(url, name)
	case "nats", "tls":
		return newJet(url, name)
	default:
		return nil, fmt.Errorf("%w: chaos works on RabbitMQ and JetStream: the URL begins with amqp://, amqps://, nats://, tls:// or embedded:DIR", broker.ErrConfig)
	}
}
