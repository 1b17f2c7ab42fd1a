package app

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/kafka"
	"github.com/holdfast-mq/holdfast/broker/kafka/mskiam"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
)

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
