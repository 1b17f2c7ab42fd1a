package gcppubsub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/api/option"

	"github.com/holdfast-mq/holdfast/broker"
)

// Mode is how messages are received. The set is closed.
type Mode string

// The modes.
const (
	// ModePull asks for as many messages as there is room for in the consumer's prefetch, its limit of unsettled
	// messages. Copies of failed messages return for their retry through another subscription, which is pulled at the
	// same time, so up to twice the prefetch can be received.
	ModePull Mode = "pull"

	// ModeStreaming lets Pub/Sub send the messages as they come, over a stream. Returning copies are pulled as in
	// ModePull. With a prefetch of 1, the driver still pulls.
	ModeStreaming Mode = "streaming"
)

// The defaults of a [Config].
const (
	DefaultCallTimeout = 10 * time.Second
	DefaultMaxLease    = time.Hour
	DefaultRetention   = maxRetention
)

// pubSubRetention is the retention of a subscription for which nobody has chosen one.
const pubSubRetention = 7 * 24 * time.Hour

// The bounds of a [Config]. Those of the retention are Pub/Sub's own.
const (
	maxTimeout   = 10 * time.Minute
	maxRetention = 31 * 24 * time.Hour
	minRetention = 10 * time.Minute
	minLease     = time.Second
	maxNamespace = 100 // of the 255 bytes of an id, which must also hold the source's id and a suffix
)

// Config says how to reach Pub/Sub. It also configures the topics and subscriptions that the driver creates for each
// consumed subscription (the source), where copies of failed messages wait for a retry, or are parked for a person.
// [Open] copies it, fills in the defaults and checks it.
type Config struct {
	// Project is the id of the project of the driver's own topics and
	// subscriptions, and of sources that are named by their id alone. Required.
	Project string

	// Endpoint is the host and port of the service, where it is not the global one. Ordering holds only within one region,
	// so set the regional endpoint for a source with ordering.
	Endpoint string

	// Emulator is the host and port of an emulator, which the driver reaches without TLS or credentials. Do not set
	// both Emulator and Endpoint. Without Endpoint and Options, empty means the variable PUBSUB_EMULATOR_HOST.
	Emulator string

	// Options are added to those of the connection: credentials, a user agent. Avoid passing your own connection
	// (option.WithGRPCConn): the driver closes a connection that has failed, and must be able to dial a new one.
	Options []option.ClientOption

	// Mode is how messages are received. Empty means ModePull.
	Mode Mode

	// Namespace prefixes the ids of the driver's topics and subscriptions, with a "-" after it. Empty means that they begin
	// with the source's id. It must start with a letter and may contain letters, digits, "-", "_" and ".".
	Namespace string

	// Name is shown to the service as the user agent. Empty means "holdfast".
	Name string

	// CallTimeout bounds each call, 1 ms to 10 min. 0 means 10 s.
	CallTimeout time.Duration

	// MaxLease is how long a delivery is kept from redelivery while its handler runs, at least 1 s. After that Pub/Sub
	// redelivers it, and the attempt to acknowledge, retry or park the first delivery returns [broker.ErrClosed]. 0
	// means 1 h.
	MaxLease time.Duration

	// Retention is how long the subscriptions that the driver creates keep a message, 10 min to 31 days. 0 means 31
	// days, and only with those does a consumer renew old parked messages. With less, Pub/Sub deletes them after that time.
	Retention time.Duration

	// ReplayBatch concerns replays, in which an operator sends failed messages again. It is how many are copied before
	// their originals are removed, 1 to 1,000. 0 means 64. More is faster, but a replay that is killed leaves that many
	// in both subscriptions.
	ReplayBatch int

	// Backlog counts the messages that wait in a subscription, and its consumers, as Cloud Monitoring does. Pub/Sub itself
	// has no such call: nil means that [Broker.Depth] of a source is not supported. Parked messages are always counted by
	// pulling them and giving them back. Backlog may be called concurrently, with the full name of the subscription.
	Backlog func(ctx context.Context, subscription string) (broker.Depth, error)
}

// String returns the project, without any secret.
func (c Config) String() string { return "gcppubsub:" + c.Project }

// GoString is String, so that %#v does not show a secret either.
func (c Config) GoString() string { return c.String() }

// MarshalText is String, so that a log in JSON does not show a secret either.
func (c Config) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

func (c Config) withDefaults() Config {
	if c.Endpoint == "" && len(c.Options) == 0 {
		// Google's client follows this variable by itself. The driver must know of it too, since it pulls differently
		// from an emulator. An Endpoint or Options may name another server.
		c.Emulator = cmp.Or(c.Emulator, os.Getenv("PUBSUB_EMULATOR_HOST"))
	}
	if c.Mode == "" {
		c.Mode = ModePull
	}
	if c.Name == "" {
		c.Name = "holdfast"
	}
	if c.CallTimeout == 0 {
		c.CallTimeout = DefaultCallTimeout
	}
	if c.MaxLease == 0 {
		c.MaxLease = DefaultMaxLease
	}
	if c.Retention == 0 {
		c.Retention = DefaultRetention
	}
	c.Options = slices.Clone(c.Options)
	return c
}

// check returns one line per fault, each with the field, its bound and the
// value.
func (c Config) check() error {
	var errs []error
	refuse := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("gcppubsub: Config."+format, args...))
	}
	if c.Project == "" || strings.ContainsAny(c.Project, "/ ") {
		refuse("Project is required and is a project's id, not %.100q", c.Project)
	}
	if c.Endpoint != "" && c.Emulator != "" {
		refuse("Endpoint and Config.Emulator cannot both be set")
	}
	if c.Mode != ModePull && c.Mode != ModeStreaming {
		refuse("Mode must be %q or %q, not %.40q", ModePull, ModeStreaming, string(c.Mode))
	}
	if c.Namespace != "" && (!validID(c.Namespace) || len(c.Namespace) > maxNamespace) {
		refuse("Namespace must begin with a letter and have at most %d letters, digits, -, _ and ., not %.200q", maxNamespace, c.Namespace)
	}
	if c.ReplayBatch < 0 || c.ReplayBatch > maxPublishBatch { // 0 is valid: the replay applies the default itself
		refuse("ReplayBatch must be 1 to %d, not %d", maxPublishBatch, c.ReplayBatch)
	}
	c.checkTimes(refuse)
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w\n%w", broker.ErrConfig, err)
	}
	return nil
}

func (c Config) checkTimes(refuse func(format string, args ...any)) {
	if c.CallTimeout < time.Millisecond || c.CallTimeout > maxTimeout {
		refuse("CallTimeout must be 1ms to %v, not %v", maxTimeout, c.CallTimeout)
	}
	if c.MaxLease < minLease {
		refuse("MaxLease must be %v or more, not %v", minLease, c.MaxLease)
	}
	if c.Retention < minRetention || c.Retention > maxRetention {
		refuse("Retention must be %v to %v, not %v", minRetention, maxRetention, c.Retention)
	}
}
