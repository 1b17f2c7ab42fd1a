package awssqs

// Lambda, SNS, EventBridge and Scheduler put their failures into SQS queues. The driver calls them to find those
// queues, and all but Scheduler to replay messages. This file makes their clients.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/eventbridge"
	"github.com/aws/aws-sdk-go-v2/service/lambda"
	"github.com/aws/aws-sdk-go-v2/service/scheduler"
	"github.com/aws/aws-sdk-go-v2/service/sns"

	"github.com/holdfast-mq/holdfast/broker"
)

// The other services that put dead letters into queues, as ARNs name them.
const (
	serviceLambda    = "lambda"
	serviceSNS       = "sns"
	serviceEvents    = "events"
	serviceScheduler = "scheduler"
)

var (
	// endpointVariables names, by service, the environment variable with which the AWS SDKs override its endpoint.
	endpointVariables = map[string]string{
		serviceLambda: "AWS_ENDPOINT_URL_LAMBDA", serviceSNS: "AWS_ENDPOINT_URL_SNS",
		serviceEvents: "AWS_ENDPOINT_URL_EVENTBRIDGE", serviceScheduler: "AWS_ENDPOINT_URL_SCHEDULER",
	}
	// awsEndpoint matches an address of AWS itself, such as https://sqs.eu-west-1.amazonaws.com, and no emulator's.
	awsEndpoint = regexp.MustCompile(`^https://[^/]+\.(amazonaws\.(com(\.cn)?|eu)|api\.aws|api\.amazonwebservices\.(com\.cn|eu))(:443)?(/|$)`)
)

// quotaPeriod is the time for which these services count calls.
const quotaPeriod = time.Second

// serviceConfig returns the settings for a client of another service. It shares the region, the credentials and the
// connections of the client for SQS. attempts is how often the SDK may try each call.
func (c *client) serviceConfig(attempts int) aws.Config {
	o := c.api.Options()
	conf := c.base.Copy()
	conf.Region = o.Region
	conf.Credentials = o.Credentials
	conf.HTTPClient = o.HTTPClient // wrapped, so the SDK does not give each client connections of its own
	conf.Retryer = func() aws.Retryer {
		return retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts = attempts
			o.Backoff = retry.BackoffDelayerFunc(serviceBackoff)
			o.RateLimiter = ratelimit.None // the search of a large account is throttled again and again
		})
	}
	return conf
}

// serviceBackoff returns the pause before a retry: until the next quota period. If the service has not answered at all,
// the pause is shorter, so that a wrong address is reported soon.
func serviceBackoff(_ int, err error) (time.Duration, error) {
	if statusOf(err) == 0 {
		return quotaPeriod / 10, nil
	}
	return quotaPeriod, nil
}

// The clients are cheap, and made when they are needed. As fields of client they would be reachable by reflection. The
// linker would then keep all their methods in any program that calls methods by name, as text/template does.

func (c *client) lambda(attempts int) *lambda.Client {
	return lambda.NewFromConfig(c.serviceConfig(attempts), func(o *lambda.Options) { o.BaseEndpoint = c.endpointOf(serviceLambda, o.BaseEndpoint) })
}

func (c *client) sns(attempts int) *sns.Client {
	return sns.NewFromConfig(c.serviceConfig(attempts), func(o *sns.Options) { o.BaseEndpoint = c.endpointOf(serviceSNS, o.BaseEndpoint) })
}

func (c *client) events(attempts int) *eventbridge.Client {
	return eventbridge.NewFromConfig(c.serviceConfig(attempts), func(o *eventbridge.Options) { o.BaseEndpoint = c.endpointOf(serviceEvents, o.BaseEndpoint) })
}

func (c *client) scheduler(attempts int) *scheduler.Client {
	return scheduler.NewFromConfig(c.serviceConfig(attempts), func(o *scheduler.Options) { o.BaseEndpoint = c.endpointOf(serviceScheduler, o.BaseEndpoint) })
}

// emulator returns the configured endpoint of SQS if that is outside AWS, and otherwise "".
func (c *client) emulator() string {
	if base := aws.ToString(c.api.Options().BaseEndpoint); !awsEndpoint.MatchString(base) {
		return base
	}
	return ""
}

// endpointOf returns the endpoint of a service, or nil to let the SDK choose. It takes the first of these that is set:
// the service's own environment variable; the emulator that serves SQS, so that its user never reaches AWS by accident;
// and configured, which the SDK has taken from the AWS settings. configured is ignored if it equals the settings'
// endpoint for all services (c.base.BaseEndpoint), which may be a VPC endpoint that serves SQS alone.
func (c *client) endpointOf(service string, configured *string) *string {
	if own := cmp.Or(os.Getenv(endpointVariables[service]), c.emulator()); own != "" {
		return &own
	}
	if aws.ToString(configured) == aws.ToString(c.base.BaseEndpoint) {
		return nil
	}
	return configured
}

// callService makes one call with a timeout. With an error, the result is empty but not nil. The error has a class as
// for a send, so "not found" is [broker.ErrUnrouted]. action names the call in the error.
func callService[In, Out, Options any](
	ctx context.Context, c *client, service, action string, call func(context.Context, *In, ...func(*Options)) (*Out, error), in *In, options ...func(*Options),
) (*Out, error) {
	endpoint, err := url.Parse(aws.ToString(c.endpointOf(service, nil)))
	if err != nil || endpoint.User != nil { // the SDK's error would quote a password
		return new(Out), fmt.Errorf("%w: awssqs: set %s to https://HOST", broker.ErrConfig, endpointVariables[service])
	}
	ctx, cancel := context.WithTimeout(ctx, c.callTimeout)
	defer cancel()
	out, err := call(ctx, in, options...)
	if err != nil {
		return new(Out), fmt.Errorf("awssqs: %s:%s: %w", service, action, classifyServiceError(err))
	}
	return out, nil
}

// classifyServiceError wraps err in the error of package broker that tells callers what happened: its class. Of the
// classes that errorClasses gives to error codes, it uses only those for permissions and credentials. Otherwise it goes
// mainly by the HTTP status.
func classifyServiceError(err error) error {
	code := codeOf(err)
	class := errorClasses[code]
	switch status := statusOf(err); {
	case broker.HasClass(err):
		return err
	case errors.Is(class, broker.ErrPermission): // keeps its class, although its status may be 403 too
	case errors.Is(class, broker.ErrCredentials), status == http.StatusForbidden: // the text may quote a token
		return fmt.Errorf("%w: %s", broker.ErrCredentials, code)
	case status == http.StatusNotFound, code == "ResourceNotFoundException":
		class = broker.ErrUnrouted
	case status/100 == 4: // any other 4xx
		class = broker.ErrRefused
	case notSent(err):
		class = broker.ErrUnreachable
	default:
		class = broker.ErrUnknown
	}
	return fmt.Errorf("%w: %w", class, err)
}
