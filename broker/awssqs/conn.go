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
	"github.com/holdfast-mq/holdfast/internal/driver/subscribers"
)

// client wraps the SDK's client. It gives each call a timeout, and each error a class, such as [broker.ErrMissing].
// There is no connection to lose: a consumer's session ends when a receive fails.
type client struct {
	api         *sqs.Client
	base        aws.Config // for the clients of Lambda, SNS, EventBridge and Scheduler
	attempts    int        // Config.Attempts, for those clients
	callTimeout time.Duration
	clock       serverClock // the estimated time at SQS

	// These cache that an SNS topic has a subscription, or an event bus a rule: for new messages, and for copies.
	topicCheck subscribers.Cache
	routedMu   sync.Mutex
	routed     sift.TargetCache[struct{}]
}

// idleConnections is how many idle HTTP connections are kept. With the SDK's default of ten, many of the parallel calls
// that browse a queue would need a new handshake.
const idleConnections = 64

func newClient(ctx context.Context, conf Config) (*client, error) {
	base := conf.AWS
	if base == nil {
		loaded, err := config.LoadDefaultConfig(ctx)
		if err != nil {
			return nil, fmt.Errorf("%w: awssqs: Config.AWS is not given, and the settings of the environment cannot be read: %w", broker.ErrConfig, err)
		}
		base = &loaded
	}
	api := sqs.NewFromConfig(*base, func(o *sqs.Options) {
		if conf.Region != "" {
			o.Region = conf.Region
		}
		if conf.Endpoint != "" {
			o.BaseEndpoint = aws.String(conf.Endpoint)
		}
		if conf.Credentials != nil {
			o.Credentials = conf.Credentials
		}
		if o.Credentials != nil {
			o.Credentials = classifiedCredentials{o.Credentials}
		}
		if h, ok := o.HTTPClient.(*awshttp.BuildableClient); ok {
			o.HTTPClient = h.WithTransportOptions(func(t *http.Transport) { t.MaxIdleConnsPerHost = max(t.MaxIdleConnsPerHost, idleConnections) })
		}
		// smithy-go before 1.31.2 can cut off a response. The wrapper works around that.
		o.HTTPClient = awsclient.Wrap(o.HTTPClient)
		o.Retryer = retry.AddWithMaxAttempts(retry.NewStandard(), conf.Attempts)
	})
	if api.Options().Region == "" {
		return nil, fmt.Errorf("%w: awssqs: Config.Region is required, since neither Config.AWS nor the environment names a region", broker.ErrConfig)
	}
	if _, err := url.Parse(aws.ToString(api.Options().BaseEndpoint)); err != nil { // the SDK's own error would quote it
		return nil, fmt.Errorf("%w: awssqs: AWS_ENDPOINT_URL, or the endpoint in the AWS settings, is not a URL (it is not shown, since it may hold a password)", broker.ErrConfig)
	}
	return &client{api: api, base: base.Copy(), attempts: conf.Attempts, callTimeout: conf.CallTimeout}, nil
}

// classifiedCredentials adds an error class to a failure to get credentials, which the SDK identifies only by its text.
type classifiedCredentials struct{ aws.CredentialsProvider }

func (c classifiedCredentials) Retrieve(ctx context.Context) (aws.Credentials, error) {
	found, err := c.CredentialsProvider.Retrieve(ctx)
	// The text of this error may quote the output of the process, with the keys, so replace it.
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok {
		err = errors.New("the profile's credential_process failed, or did not print just the credentials as JSON: run it by hand to see why")
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		err = fmt.Errorf("%w: %w", broker.ErrCredentials, err)
	}
	return found, err
}

// callWithTimeout makes one call, which may take the call timeout plus extra, and classifies its error. The parameter
// what says in the error what was tried. action is the IAM action that the error names if the permission is missing.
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
	if parsed, parseErr := arn.Parse(queue); parseErr == nil {
		if c.otherRegion(parsed) {
			return "", errOtherRegion(queue)
		}
		in.QueueName, in.QueueOwnerAWSAccountId = &parsed.Resource, &parsed.AccountID // it may be another account's
	}
	if serviceOf(queue) != "" { // the ARN of another service names no queue
		return "", fmt.Errorf("awssqs: %.300q: %w", queue, broker.ErrMissing)
	}
	err = c.callWithTimeout(ctx, 0, "queue "+queue, "GetQueueUrl", func(ctx context.Context) error {
		out, err := c.api.GetQueueUrl(ctx, in)
		if err == nil {
			url = aws.ToString(out.QueueUrl)
		}
		return err
	})
	if errors.Is(err, broker.ErrMissing) { // SQS gives this answer also to a caller who may not see the queue
		err = fmt.Errorf("awssqs: queue %s: %w, or you may not call sqs:GetQueueUrl on it", queue, broker.ErrMissing)
	}
	return url, err
}

func (c *client) attributes(ctx context.Context, url string) (attrs map[string]string, err error) {
	err = c.callWithTimeout(ctx, 0, "queue "+nameOf(url), "GetQueueAttributes", func(ctx context.Context) error {
		out, err := c.api.GetQueueAttributes(ctx, &sqs.GetQueueAttributesInput{
			QueueUrl: &url, AttributeNames: []types.QueueAttributeName{types.QueueAttributeNameAll},
		})
		if err == nil {
			attrs = out.Attributes
		}
		return err
	})
	return attrs, err
}

func (c *client) create(ctx context.Context, name string, attrs, tags map[string]string) (url string, err error) {
	err = c.callWithTimeout(ctx, 0, "make queue "+name, "CreateQueue", func(ctx context.Context) error {
		out, err := c.api.CreateQueue(ctx, &sqs.CreateQueueInput{QueueName: &name, Attributes: attrs, Tags: tags})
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

	// onLostResponse is optional. It is called if the receive succeeds after a try whose response was lost. SQS may
	// have hidden messages for that try, which nobody has got.
	onLostResponse func()
}

// receive makes one ReceiveMessage call, and updates the clock from its response. age is how long ago SQS sent the
// response, at least, and so how much of the visibility timeout has passed already. It is usually 0, unless this
// process has stalled, for example.
func (c *client) receive(ctx context.Context, req receiveRequest) (list []types.Message, age time.Duration, err error) {
	in := &sqs.ReceiveMessageInput{
		QueueUrl: &req.url, MaxNumberOfMessages: int32(req.maxMessages), VisibilityTimeout: ceilSeconds(req.visibility), WaitTimeSeconds: ceilSeconds(req.wait),
		MessageAttributeNames:       []string{"All"},
		MessageSystemAttributeNames: []types.MessageSystemAttributeName{types.MessageSystemAttributeNameAll},
		ReceiveRequestAttemptId:     unlessEmpty(req.attemptID),
	}
	began := time.Now()
	err = c.callWithTimeout(ctx, req.wait, "receive from "+nameOf(req.url), "ReceiveMessage", func(ctx context.Context) error {
		out, err := c.api.ReceiveMessage(ctx, in)
		if err != nil {
			return err
		}
		list = out.Messages
		age = c.clock.observeResponse(out.ResultMetadata, began)
		if req.onLostResponse != nil && hasLostResponse(out.ResultMetadata) {
			req.onLostResponse()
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
	receipt string // the receipt handle, which identifies one delivery of the message
	seconds int32
}

// changeVisibility changes the visibility of up to ten messages, with a result for each.
func (c *client) changeVisibility(ctx context.Context, url string, list []visibilityChange) []error {
	in := &sqs.ChangeMessageVisibilityBatchInput{QueueUrl: &url}
	for i, change := range list {
		in.Entries = append(in.Entries, types.ChangeMessageVisibilityBatchRequestEntry{
			Id: aws.String(strconv.Itoa(i)), ReceiptHandle: aws.String(change.receipt), VisibilityTimeout: change.seconds,
		})
	}
	results := newBatchResults(len(list)) // finds each entry by its id, which is its index
	err := c.callWithTimeout(ctx, 0, "change visibility in "+nameOf(url), "ChangeMessageVisibility", func(ctx context.Context) error {
		out, err := c.api.ChangeMessageVisibilityBatch(ctx, in)
		if err == nil {
			for _, entry := range out.Successful {
				results.succeeded(entry.Id)
			}
			results.failed(out.Failed)
		}
		return err
	})
	return results.all(err)
}

// deleteBatch deletes up to ten messages, with a result for each.
func (c *client) deleteBatch(ctx context.Context, url string, receipts []string) []error {
	in := &sqs.DeleteMessageBatchInput{QueueUrl: &url}
	for i, receipt := range receipts {
		in.Entries = append(in.Entries, types.DeleteMessageBatchRequestEntry{
			Id: aws.String(strconv.Itoa(i)), ReceiptHandle: aws.String(receipt),
		})
	}
	results := newBatchResults(len(receipts))
	err := c.callWithTimeout(ctx, 0, "delete from "+nameOf(url), "DeleteMessage", func(ctx context.Context) error {
		out, err := c.api.DeleteMessageBatch(ctx, in)
		if err == nil {
			for _, entry := range out.Successful {
				results.succeeded(entry.Id)
			}
			results.failed(out.Failed)
		}
		return err
	})
	return results.all(err)
}
