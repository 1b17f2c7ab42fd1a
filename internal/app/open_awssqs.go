package app

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/awssqs"
)

const sqsForm = "sqs:REGION or sqs:REGION?endpoint=https://HOST&envelopes=keep"

// openSQS opens the driver for Amazon SQS. The address has no credentials: they
// come from the environment, the shared files or the role of the machine, and
// so does a region that is not given.
func openSQS(ctx context.Context, cfg Config) (Broker, error) {
	if cfg.SharedParked {
		return nil, fmt.Errorf("%w: SQS has no shared parked queue: each source has its own beside it", broker.ErrConfig)
	}
	conf, err := sqsConfig(cfg)
	if err != nil {
		return nil, err
	}
	b, err := awssqs.Open(ctx, conf)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}

// sqsConfig parses the URL. The names of a source's extra queues begin with the namespace, unless it is the default
// one.
func sqsConfig(cfg Config) (awssqs.Config, error) {
	_, rest, _ := strings.Cut(cfg.URL, ":")
	region, query, _ := strings.Cut(strings.TrimPrefix(rest, "//"), "?")
	settings, err := url.ParseQuery(query)
	if err != nil || strings.ContainsAny(region, "/@:") || strings.Contains(query, "@") {
		return awssqs.Config{}, fmt.Errorf("%w: the URL of SQS is %s (yours is not shown, since it may hold a password)", broker.ErrConfig, sqsForm)
	}
	for name := range settings {
		if name != "endpoint" && name != "envelopes" {
			return awssqs.Config{}, fmt.Errorf("%w: the URL of SQS is %s, and has no option %.40q", broker.ErrConfig, sqsForm, name)
		}
	}
	conf := awssqs.Config{Region: region, Endpoint: settings.Get("endpoint"), KeepEnvelopes: settings.Has("envelopes")}
	if conf.KeepEnvelopes && settings.Get("envelopes") != "keep" {
		return awssqs.Config{}, fmt.Errorf("%w: in the URL of SQS, envelopes can only be keep", broker.ErrConfig)
	}
	if cfg.Namespace != DefaultNamespace {
		conf.Namespace = cfg.Namespace
	}
	return conf, nil
}
