package app

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/awssqs"
)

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
