package awssqs

import (
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/holdfast-mq/holdfast/broker"
)

// The defaults of a [Config].
const (
	DefaultLease        = 30 * time.Second
	DefaultWait         = 5 * time.Second
	DefaultCallTimeout  = 10 * time.Second
	DefaultAttempts     = 3
	DefaultParkedSuffix = "-parked"
	DefaultHoldSuffix   = "-hold"
)

// The bounds of a [Config]. maxWait is the limit of SQS, and the others are the driver's.
const (
	minLease       = time.Second
	maxLease       = 10 * time.Minute
	minWait        = time.Second
	maxWait        = 20 * time.Second
	maxCallTimeout = 10 * time.Minute
	maxAttempts    = 10
)

// Config says how to reach SQS, and how to name the two queues that the driver creates for each consumed queue (the
// source): one for parked messages, and one for held messages. [Open] copies it, fills in the defaults and checks it.
type Config struct {
	// AWS supplies whatever the fields below leave empty. Pass the result of config.LoadDefaultConfig. nil means that Open
	// loads it from the environment, the shared files or the machine's role.
	AWS *aws.Config

	// Region is the AWS region, such as eu-west-1.
	Region string

	// Endpoint is the URL of the service, for VPC endpoints and emulators.
	// Empty means the region's own.
	Endpoint string

	// Credentials signs the requests.
	Credentials aws.CredentialsProvider

	// Namespace, followed by "-", prefixes the names of the driver's queues, as in NAMESPACE-orders-parked. Empty means
	// that they begin with the name of their source.
	Namespace string

	// ParkedSuffix and HoldSuffix end the names of the driver's queues, before
	// ".fifo". Empty means "-parked" and "-hold".
	ParkedSuffix string
	HoldSuffix   string

	// Lease is the visibility timeout that messages are received with, in whole seconds from 1 s to 10 min; 0 means 30
	// s. It is extended until the consumer is done with a message. If a process dies, its messages stay hidden for this
	// long.
	Lease time.Duration

	// Wait is how long one receive waits for messages, in whole seconds from 1 to 20. Pausing a consumer takes at most
	// this long. An idle consumer sends one request per Wait. 0 means 5 s.
	Wait time.Duration

	// CallTimeout bounds all other requests, retries included, and is added to Wait for receives. It is at most 10 min; 0
	// means 10 s.
	CallTimeout time.Duration

	// Attempts is how many times the client sends one request, 1 to 10, when SQS throttles it or the connection fails.
	// 0 means 3. If a request that sends a message, such as a parked copy, is repeated after a lost response, a
	// standard queue may store the message twice.
	Attempts int

	// GroupBatch is how many messages one receive takes from a FIFO queue, 1 to 10. 0 means 1. With more, a receive may
	// take several messages of one group. If one of them fails, those behind it go back to the queue to keep the order,
	// and SQS counts a delivery for each.
	GroupBatch int

	// KeepEnvelopes shows handlers the JSON in which SNS wraps a message for a queue, unchanged. Otherwise they see the
	// message and the attributes in it.
	KeepEnvelopes bool
}

// String returns the region, without any secret.
func (c Config) String() string { return "sqs:" + c.Region }

// GoString is String, so that %#v does not show a secret either.
func (c Config) GoString() string { return c.String() }

// MarshalText is String, so that a log in JSON does not show a secret either.
func (c Config) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

func (c Config) withDefaults() Config {
	setDefault := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	setDefault(&c.Lease, DefaultLease)
	setDefault(&c.Wait, DefaultWait)
	setDefault(&c.CallTimeout, DefaultCallTimeout)
	if c.Attempts == 0 {
		c.Attempts = DefaultAttempts
	}
	if c.GroupBatch == 0 {
		c.GroupBatch = 1
	}
	if c.ParkedSuffix == "" {
		c.ParkedSuffix = DefaultParkedSuffix
	}
	if c.HoldSuffix == "" {
		c.HoldSuffix = DefaultHoldSuffix
	}
	return c
}

// check returns one line per fault, each with the field, its bound and the
// value.
func (c Config) check() error {
	errs := []error{
		c.checkEndpoint(),
		checkNamePart("Namespace", c.Namespace), checkNamePart("ParkedSuffix", c.ParkedSuffix), checkNamePart("HoldSuffix", c.HoldSuffix),
		checkSeconds("Lease", c.Lease, minLease, maxLease), checkSeconds("Wait", c.Wait, minWait, maxWait),
		checkCount("Attempts", c.Attempts, maxAttempts), checkCount("GroupBatch", c.GroupBatch, maxBatch),
	}
	if c.ParkedSuffix == c.HoldSuffix {
		errs = append(errs, fmt.Errorf("awssqs: Config.ParkedSuffix and Config.HoldSuffix must differ, not both be %q", c.HoldSuffix))
	}
	if c.CallTimeout < 0 || c.CallTimeout > maxCallTimeout {
		errs = append(errs, fmt.Errorf("awssqs: Config.CallTimeout must be more than 0 and at most %v, not %v", maxCallTimeout, c.CallTimeout))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w\n%w", broker.ErrConfig, err)
	}
	return nil
}

func (c Config) checkEndpoint() error {
	if c.Endpoint == "" {
		return nil
	}
	u, err := url.Parse(c.Endpoint)
	switch {
	case err != nil:
		return errors.New("awssqs: Config.Endpoint cannot be read (it is not shown, since it may hold a password)")
	case u.User != nil:
		return errors.New("awssqs: Config.Endpoint must not have a user or password; give Config.Credentials")
	case u.Scheme != "http" && u.Scheme != "https", u.Host == "":
		return errors.New("awssqs: Config.Endpoint must be https://HOST or http://HOST")
	}
	return nil
}

// checkNamePart checks a text that becomes part of a queue's name, by SQS's rules for a whole name. Empty is valid.
func checkNamePart(field, part string) error {
	if len(part) > maxName || !validName(part) {
		return fmt.Errorf("awssqs: Config.%s must have at most %d letters, digits, \"-\" and \"_\", not %.100q", field, maxName, part)
	}
	return nil
}

func checkSeconds(field string, d, low, high time.Duration) error {
	if d < low || d > high || d%time.Second != 0 {
		return fmt.Errorf("awssqs: Config.%s must be whole seconds from %v to %v, not %v", field, low, high, d)
	}
	return nil
}

func checkCount(field string, n, high int) error {
	if n < 1 || n > high {
		return fmt.Errorf("awssqs: Config.%s must be 1 to %d, not %d", field, high, n)
	}
	return nil
}
