package app

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/awssqs"
	"github.com/holdfast-mq/holdfast/broker/gcppubsub"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/broker/kafka"
	"github.com/holdfast-mq/holdfast/broker/kafka/mskiam"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/broker/rocketmq"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/amqpurl"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file turns a URL into each driver's configuration, and opens the driver. [Open] chooses by the URL's scheme.

func openRabbitMQ(ctx context.Context, cfg Config) (Broker, error) {
	driverConfig := rabbitmq.Config{
		URL: cfg.URL, Namespace: cfg.Namespace, SharedParked: cfg.SharedParked, Name: cfg.Name,
		Credentials: rotation.Credentials(cfg.URL, amqpurl.Login),
		Management:  cfg.Management, Rescue: triage.RescueTo(cfg.RescueDir),
	}
	b, err := rabbitmq.Open(ctx, driverConfig)
	if err != nil {
		// The management URL may be the invalid part. The driver works without it, and code that needs the API reports
		// the mistake.
		driverConfig.Management = ""
		b, err = rabbitmq.Open(ctx, driverConfig)
	}
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}

// openNATS opens the JetStream driver on the server of cfg.URL.
func openNATS(ctx context.Context, cfg Config) (Broker, error) {
	b, err := openJetStream(ctx, cfg, nil)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}

// openJetStream connects to cfg.URL, or to inProcess if that is not nil.
func openJetStream(ctx context.Context, cfg Config, inProcess nats.InProcessConnProvider, options ...nats.Option) (*jetstream.Broker, error) {
	// If the setting were ignored, the operator would look for failed messages in a queue that does not exist.
	if cfg.SharedParked {
		return nil, fmt.Errorf("%w: JetStream has no shared parked queue: the parked messages of all sources are in one stream already, and each source has its own place in it",
			broker.ErrConfig)
	}
	return jetstream.Open(ctx, withRotatingLogin(jetstream.Config{
		URL: cfg.URL, InProcess: inProcess, Options: options, Namespace: cfg.Namespace, Name: cfg.Name,
		AddBindings: inProcess != nil, // on an external server, somebody else manages the streams' subjects
	}, cfg.URL))
}

func openKafka(ctx context.Context, cfg Config) (Broker, error) {
	driverConfig, err := KafkaConfig(ctx, cfg)
	if err != nil {
		return nil, err
	}
	b, err := kafka.Open(ctx, driverConfig)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}

// KafkaConfig returns the driver's configuration. It adds the two kinds of login that the driver cannot read from its
// URL: AWS IAM, and a password that rotates in a file.
func KafkaConfig(ctx context.Context, cfg Config) (driverConfig kafka.Config, err error) {
	if cfg.SharedParked {
		return driverConfig, fmt.Errorf("%w: Kafka has no shared parked topic: each source has its own", broker.ErrConfig)
	}
	driverConfig = kafka.Config{URL: cfg.URL, Namespace: cfg.Namespace, Name: cfg.Name}
	list, _ := address.ParseList(cfg.URL)
	if list == nil {
		return driverConfig, nil // the driver reports the wrong URL
	}
	switch {
	case strings.EqualFold(list[0].Query().Get("sasl"), "aws_msk_iam"):
		driverConfig.SASL, err = mskiam.Default(ctx)
	case list[0].User != nil:
		driverConfig.Credentials = rotation.Credentials(cfg.URL, kafkaLogin)
	}
	return driverConfig, err
}

func kafkaLogin(url string) (user, password string, err error) {
	list, err := address.ParseList(url)
	if err != nil {
		return "", "", err
	}
	password, _ = list[0].User.Password()
	return list[0].User.Username(), password, nil
}

const sqsForm = "sqs:REGION or sqs:REGION?endpoint=https://HOST&envelopes=keep&wait=20s&group_batch=10"

// openSQS opens the driver for Amazon SQS. The address has no credentials: they
// come from the environment, the shared files or the role of the machine, and
// so does a region that is not given.
func openSQS(ctx context.Context, cfg Config) (Broker, error) {
	if cfg.SharedParked {
		return nil, fmt.Errorf("%w: SQS has no shared parked queue: each source has its own beside it", broker.ErrConfig)
	}
	driverConfig, err := sqsConfig(cfg)
	if err != nil {
		return nil, err
	}
	b, err := awssqs.Open(ctx, driverConfig)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}

// sqsConfig parses the URL. It passes the namespace on unless that is the default, so that the queues which Holdfast
// adds beside a service's queue usually have no prefix.
func sqsConfig(cfg Config) (awssqs.Config, error) {
	_, rest, _ := strings.Cut(cfg.URL, ":")
	region, query, _ := strings.Cut(strings.TrimPrefix(rest, "//"), "?")
	settings, err := url.ParseQuery(query)
	// These characters suggest a login or another kind of URL.
	if err != nil || strings.ContainsAny(region, "/@:") || strings.Contains(query, "@") {
		return awssqs.Config{}, fmt.Errorf("%w: the URL of SQS is %s (yours is not shown, since it may hold a password)", broker.ErrConfig, sqsForm)
	}
	driverConfig := awssqs.Config{Region: region}
	for name := range settings {
		if err := setSQSOption(&driverConfig, name, settings.Get(name)); err != nil {
			return awssqs.Config{}, err
		}
	}
	if cfg.Namespace != DefaultNamespace {
		driverConfig.Namespace = cfg.Namespace
	}
	return driverConfig, nil
}

// setSQSOption applies one parameter of the URL. The driver checks the upper bounds that the errors mention.
func setSQSOption(driverConfig *awssqs.Config, name, value string) (err error) {
	switch name {
	case "endpoint":
		driverConfig.Endpoint = value
	case "envelopes":
		driverConfig.KeepEnvelopes = true
		if value != "keep" {
			return fmt.Errorf("%w: in the URL of SQS, envelopes can only be keep", broker.ErrConfig)
		}
	case "wait":
		driverConfig.Wait, err = time.ParseDuration(value)
		if err != nil || driverConfig.Wait <= 0 {
			return fmt.Errorf("%w: in the URL of SQS, wait must be a time from 1s to 20s", broker.ErrConfig)
		}
	case "group_batch":
		driverConfig.GroupBatch, err = strconv.Atoi(value)
		if err != nil || driverConfig.GroupBatch <= 0 {
			return fmt.Errorf("%w: in the URL of SQS, group_batch must be a number from 1 to 10", broker.ErrConfig)
		}
	default:
		return fmt.Errorf("%w: the URL of SQS is %s, and has no option %.40q", broker.ErrConfig, sqsForm, name)
	}
	return nil
}

const pubsubForm = "gcppubsub:PROJECT or gcppubsub:PROJECT?mode=streaming&endpoint=HOST:PORT&replay_batch=N or gcppubsub:PROJECT?emulator=HOST:PORT"

// openPubSub opens the driver for Google Pub/Sub. The address has no
// credentials: they are the application default credentials of the machine.
func openPubSub(ctx context.Context, cfg Config) (Broker, error) {
	if cfg.SharedParked {
		return nil, fmt.Errorf("%w: Pub/Sub has no shared parked subscription: each source has its own beside it", broker.ErrConfig)
	}
	driverConfig, err := pubsubConfig(cfg)
	if err != nil {
		return nil, err
	}
	b, err := gcppubsub.Open(ctx, driverConfig)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}

// pubsubConfig parses the URL. It passes the namespace on unless that is the default, so that the subscriptions which
// Holdfast adds beside a service's subscription usually have no prefix.
func pubsubConfig(cfg Config) (gcppubsub.Config, error) {
	_, rest, _ := strings.Cut(cfg.URL, ":")
	project, query, _ := strings.Cut(strings.TrimPrefix(rest, "//"), "?")
	settings, err := url.ParseQuery(query)
	if err != nil || strings.Contains(rest, "@") {
		return gcppubsub.Config{}, fmt.Errorf("%w: the URL of Pub/Sub is %s (yours is not shown, since it may hold a password)", broker.ErrConfig, pubsubForm)
	}
	driverConfig := gcppubsub.Config{Project: strings.TrimSuffix(project, "/"), Name: cfg.Name}
	for name, values := range settings {
		switch name {
		case "mode":
			driverConfig.Mode = gcppubsub.Mode(values[0])
		case "endpoint":
			driverConfig.Endpoint = values[0]
		case "emulator":
			driverConfig.Emulator = values[0]
		case "replay_batch":
			if driverConfig.ReplayBatch, err = strconv.Atoi(values[0]); err != nil {
				return gcppubsub.Config{}, fmt.Errorf("%w: replay_batch in the URL of Pub/Sub must be a number from 1 to 1000", broker.ErrConfig)
			}
		default:
			return gcppubsub.Config{}, fmt.Errorf("%w: the URL of Pub/Sub is %s, and has no option %.40q", broker.ErrConfig, pubsubForm, name)
		}
	}
	if cfg.Namespace != DefaultNamespace {
		driverConfig.Namespace = cfg.Namespace
	}
	return driverConfig, nil
}

func openRocketMQ(ctx context.Context, cfg Config) (Broker, error) {
	// If the setting were ignored, the operator would look for failed messages in a topic that does not exist.
	if cfg.SharedParked {
		return nil, fmt.Errorf("%w: RocketMQ has no shared parked topic: each source has its own", broker.ErrConfig)
	}
	b, err := rocketmq.Open(ctx, rocketmq.Config{URL: cfg.URL, Namespace: cfg.Namespace, Name: cfg.Name})
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}
