package awssqs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go/middleware"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/awsclient"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// client is SQS as the driver uses it: each call is bounded, and its error has
// a class. There is no connection to lose: a session ends when a receive fails.
type client struct {
	api         *sqs.Client
	base        aws.Config // for the other services
	attempts    int
	callTimeout time.Duration
	clock       serverClock

	routedMu sync.Mutex
	routed   sift.TargetCache[bool] // topics and buses
}

// idleConnections saves a scan's parallel calls a handshake each. The SDK keeps ten.
const idleConnections = 64

func newClient(ctx context.Context, c Config) (*client, error) {
	base := c.AWS
	if base == nil {
		loaded, err := config.LoadDefaultConfig(ctx)
		if err != nil {
			return nil, fmt.Errorf("%w: awssqs: Config.AWS is not given, and the settings of the environment cannot be read: %w", broker.ErrConfig, err)
		}
		base = &loaded
	}
	api := sqs.NewFromConfig(*base, func(o *sqs.Options) {
		if c.Region != "" {
			o.Region = c.Region
		}
		if c.Endpoint != "" {
			o.BaseEndpoint = aws.String(c.Endpoint)
		}
		if c.Credentials != nil {
			o.Credentials = c.Credentials
		}
		if o.Credentials != nil {
			o.Credentials = classifiedCredentials{o.Credentials}
		}
		if h, ok := o.HTTPClient.(*awshttp.BuildableClient); ok {
			o.HTTPClient = h.WithTransportOptions(func(t *http.Transport) { t.MaxIdleConnsPerHost = max(t.MaxIdleConnsPerHost, idleConnections) })
		}
		o.HTTPClient = awsclient.Wrap(o.HTTPClient)
		o.Retryer = retry.AddWithMaxAttempts(retry.NewStandard(), c.Attempts)
	})
	if api.Options().Region == "" {
		return nil, fmt.Errorf("%w: awssqs: Config.Region is required, since neither Config.AWS nor the environment names a region", broker.ErrConfig)
	}
	if _, err := url.Parse(aws.ToString(api.Options().BaseEndpoint)); err != nil { // the SDK's own error would quote it
		return nil, fmt.Errorf("%w: awssqs: AWS_ENDPOINT_URL, or the endpoint in the AWS settings, is not a URL (it is not shown, since it may hold a password)", broker.ErrConfig)
	}
	return &client{api: api, base: base.Copy(), attempts: c.Attempts, callTimeout: c.CallTimeout}, nil
}

// classifiedCredentials adds an error class to a failure to get credentials, which the SDK identifies only by its text.
type classifiedCredentials struct{ aws.CredentialsProvider }

func (c classifiedCredentials) Retrieve(ctx context.Context) (aws.Credentials, error) {
	found, err := c.CredentialsProvider.Retrieve(ctx)
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok { // its text may quote the output, with the keys
		err = errors.New("the profile's credential_process failed, or did not print just the credentials as JSON: run it by hand to see why")
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		err = fmt.Errorf("%w: %w", broker.ErrCredentials, err)
	}
	return found, err
}

// callWithTimeout makes one call with a timeout, and classifies its error.
func (c *client) callWithTimeout(ctx context.Context, extra time.Duration, what, action string, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.callTimeout+extra)
	defer cancel()
	return classify(what, action, call(ctx))
}

// url looks up a queue's URL by its name or its ARN. A URL is returned unchanged.
func (c *client) url(ctx context.Context, queue string) (url string, err error) {
	if isURL(queue) {
		return queue, nil
	}
	in := &sqs.GetQueueUrlInput{QueueName: new(nameOf(queue))}
	if parsed, notARN := arn.Parse(queue); notARN == nil {
		if c.otherRegion(parsed) {
			return "", errOtherRegion(queue)
		}
		in.QueueName, in.QueueOwnerAWSAccountId = &parsed.Resource, &parsed.AccountID
	}
	if serviceOf(queue) != "" {
		return "", fmt.Errorf("awssqs: %.300q: %w", queue, broker.ErrMissing)
	}
	err = c.callWithTimeout(ctx, 0, "queue "+queue, "GetQueueUrl", func(ctx context.Context) error {
		out, err := c.api.GetQueueUrl(ctx, in)
		if err == nil {
			url = aws.ToString(out.QueueUrl)
		}
		return err
	})
	if errors.Is(err, broker.ErrMissing) {
		err = fmt.Errorf("awssqs: queue %s: %w, or you may not call sqs:GetQueueUrl on it", queue, broker.ErrMissing)
	}
	return url, err
}

func (c *client) attributes(ctx context.Context, url string) (a map[string]string, err error) {
	err = c.callWithTimeout(ctx, 0, "queue "+nameOf(url), "GetQueueAttributes", func(ctx context.Context) error {
		out, err := c.api.GetQueueAttributes(ctx, &sqs.GetQueueAttributesInput{
			QueueUrl: &url, AttributeNames: []types.QueueAttributeName{types.QueueAttributeNameAll},
		})
		if err == nil {
			a = out.Attributes
		}
		return err
	})
	return a, err
}

func (c *client) create(ctx context.Context, name string, a, tags map[string]string) (url string, err error) {
	err = c.callWithTimeout(ctx, 0, "make queue "+name, "CreateQueue", func(ctx context.Context) error {
		out, err := c.api.CreateQueue(ctx, &sqs.CreateQueueInput{QueueName: &name, Attributes: a, Tags: tags})
		if err == nil {
			url = aws.ToString(out.QueueUrl)
		}
		return err
	})
	return url, err
}

// receiveRequest holds the parameters of one ReceiveMessage call.
type receiveRequest struct {
	url         string
	maxMessages int
	visibility  time.Duration // the visibility timeout
	wait        time.Duration
	attemptID   string // identifies a FIFO receive, so that a retry returns the same messages

	// onLostResponse is optional. It is called if the receive succeeds after a try that may have hidden messages.
	onLostResponse func()
}

// receive returns messages and the minimum time since SQS handed them out: the process may have stalled meanwhile.
func (c *client) receive(ctx context.Context, a receiveRequest) (list []types.Message, age time.Duration, err error) {
	in := &sqs.ReceiveMessageInput{
		QueueUrl: &a.url, MaxNumberOfMessages: int32(a.maxMessages), VisibilityTimeout: ceilSeconds(a.visibility), WaitTimeSeconds: ceilSeconds(a.wait),
		MessageAttributeNames:       []string{"All"},
		MessageSystemAttributeNames: []types.MessageSystemAttributeName{types.MessageSystemAttributeNameAll},
		ReceiveRequestAttemptId:     unlessEmpty(a.attemptID),
	}
	began := time.Now()
	err = c.callWithTimeout(ctx, a.wait, "receive from "+nameOf(a.url), "ReceiveMessage", func(ctx context.Context) error {
		out, err := c.api.ReceiveMessage(ctx, in)
		if err != nil {
			return err
		}
		list = out.Messages
		age = c.clock.observeResponse(out.ResultMetadata, began)
		if a.onLostResponse != nil && hasLostResponse(out.ResultMetadata) {
			a.onLostResponse()
		}
		return nil
	})
	return list, age, err
}

// hasLostResponse reports whether the SDK has repeated a request that SQS may have carried out.
func hasLostResponse(call middleware.Metadata) bool {
	tries, _ := retry.GetAttemptResults(call)
	return slices.ContainsFunc(tries.Results, func(try retry.AttemptResult) bool { return try.Err != nil && !hadNoEffect(try.Err) })
}

// ceilSeconds rounds up: a message never comes back sooner than asked.
func ceilSeconds(d time.Duration) int32 {
	return int32((max(d, 0) + time.Second - 1) / time.Second)
}

// visibilityChange sets the visibility timeout of one message.
type visibilityChange struct {
	receipt string
	seconds int32
}

// changeVisibility changes the visibility of up to ten messages, with a result for each.
func (c *client) changeVisibility(ctx context.Context, url string, list []visibilityChange) []error {
	in := &sqs.ChangeMessageVisibilityBatchInput{QueueUrl: &url}
	for i, h := range list {
		in.Entries = append(in.Entries, types.ChangeMessageVisibilityBatchRequestEntry{
			Id: aws.String(strconv.Itoa(i)), ReceiptHandle: aws.String(h.receipt), VisibilityTimeout: h.seconds,
		})
	}
	r := newBatchResults(len(list))
	err := c.callWithTimeout(ctx, 0, "change visibility in "+nameOf(url), "ChangeMessageVisibility", func(ctx context.Context) error {
		out, err := c.api.ChangeMessageVisibilityBatch(ctx, in)
		if err == nil {
			for _, ok := range out.Successful {
				r.succeeded(ok.Id)
			}
			r.failed(out.Failed)
		}
		return err
	})
	return r.all(err)
}

// deleteBatch deletes up to ten messages, with a result for each.
func (c *client) deleteBatch(ctx context.Context, url string, receipts []string) []error {
	in := &sqs.DeleteMessageBatchInput{QueueUrl: &url}
	for i, receipt := range receipts {
		in.Entries = append(in.Entries, types.DeleteMessageBatchRequestEntry{
			Id: aws.String(strconv.Itoa(i)), ReceiptHandle: aws.String(receipt),
		})
	}
	r := newBatchResults(len(receipts))
	err := c.callWithTimeout(ctx, 0, "delete from "+nameOf(url), "DeleteMessage", func(ctx context.Context) error {
		out, err := c.api.DeleteMessageBatch(ctx, in)
		if err == nil {
			for _, ok := range out.Successful {
				r.succeeded(ok.Id)
			}
			r.failed(out.Failed)
		}
		return err
	})
	return r.all(err)
}
