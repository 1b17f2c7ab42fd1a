package awssqs

// A dead letter of Lambda, SNS or EventBridge is replayed to the function, topic or bus that it was meant for. This
// file sends to those three, each in its own format.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/eventbridge"
	eventtypes "github.com/aws/aws-sdk-go-v2/service/eventbridge/types"
	"github.com/aws/aws-sdk-go-v2/service/lambda"
	lambdatypes "github.com/aws/aws-sdk-go-v2/service/lambda/types"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	snstypes "github.com/aws/aws-sdk-go-v2/service/sns/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// fanouts warns an operator, by service, that a replay reaches more than the receiver that failed.
var fanouts = map[string]string{
	serviceSNS:    "every subscription of this topic gets the messages again, and SNS drops those that no filter accepts",
	serviceEvents: "every matching rule of this bus gets the events again, with new ids, and EventBridge drops those that no rule matches",
}

// checkServiceTarget refuses an ARN to which the driver cannot send.
func (c *client) checkServiceTarget(target string) error {
	// serviceActions has an entry for each service that takes replays. An invalid ARN has no service, and so no entry.
	a, _ := arn.Parse(target)
	switch {
	case serviceActions[a.Service] == nil, a.Service == serviceEvents && !strings.HasPrefix(a.Resource, "event-bus/"):
		return fmt.Errorf("%w: awssqs: %.300q is no queue, Lambda function, SNS topic or event bus", broker.ErrConfig, target)
	case c.otherRegion(a):
		return errOtherRegion(target)
	}
	return nil
}

// otherRegion reports whether an ARN is outside the client's region. It is false on emulators, which make up regions.
func (c *client) otherRegion(a arn.ARN) bool {
	return a.Region != c.api.Options().Region && c.emulator() == ""
}

func errOtherRegion(target string) error {
	return fmt.Errorf("%w: awssqs: %.300q is not in the broker's region", broker.ErrConfig, target)
}

// sendToService is sendBatch for a function, a topic or a bus. It makes one call for each message, and returns their
// errors in the order of list.
func (c *client) sendToService(ctx context.Context, target string, list []*outgoing) []error {
	errs := newBatchResults(len(list))
	if err := c.checkRouted(ctx, target, list); err != nil {
		return errs.all(err)
	}
	senders := map[string]func(context.Context, string, *outgoing) error{
		serviceLambda: c.invoke, serviceSNS: c.publishToTopic, serviceEvents: c.putEvent,
	}
	send := senders[serviceOf(target)]
	var all sync.WaitGroup
	for i, o := range list {
		all.Go(func() { errs[i] = send(ctx, target, o) })
		if isFIFO(target) { // one at a time, to keep the order
			all.Wait()
		}
	}
	all.Wait()
	return errs
}

// checkRouted refuses a topic without subscriptions and a bus without rules, which confirm a message and drop it. Only
// new messages may go if that cannot be looked up.
func (c *client) checkRouted(ctx context.Context, target string, list []*outgoing) error {
	if serviceOf(target) == serviceLambda {
		return nil
	}
	if hasCopy := slices.ContainsFunc(list, func(o *outgoing) bool { return !o.isNew }); !hasCopy {
		const attempts = 1 // the messages would wait for each retry
		return c.topicCheck.Check(ctx, target, func(ctx context.Context) error { return c.lookUpSubscriber(ctx, target, attempts) })
	}
	c.routedMu.Lock()
	defer c.routedMu.Unlock()
	_, err := c.routed.Get(broker.Target{Queue: target}, func() (struct{}, error) {
		return struct{}{}, c.lookUpSubscriber(ctx, target, c.attempts)
	})
	if errors.Is(err, broker.ErrUnknown) { // only the lookup's outcome is unknown: no message was sent
		return fmt.Errorf("%w: %s", broker.ErrUnreachable, err.Error())
	}
	return err
}

// lookUpSubscriber is the [subscribers.Lookup] for a topic or a bus.
func (c *client) lookUpSubscriber(ctx context.Context, target string, attempts int) error {
	if serviceOf(target) == serviceEvents {
		in := &eventbridge.ListRulesInput{EventBusName: &target, Limit: new(int32(1))}
		out, err := callService(ctx, c, serviceEvents, "ListRules", c.events(attempts).ListRules, in)
		if err != nil || len(out.Rules) > 0 {
			return err
		}
	} else {
		in := &sns.ListSubscriptionsByTopicInput{TopicArn: &target}
		out, err := callService(ctx, c, serviceSNS, "ListSubscriptionsByTopic", c.sns(attempts).ListSubscriptionsByTopic, in)
		confirmed := func(s snstypes.Subscription) bool { return arn.IsARN(aws.ToString(s.SubscriptionArn)) } // an unconfirmed one has no ARN yet
		if err != nil || slices.ContainsFunc(out.Subscriptions, confirmed) {
			return err
		}
	}
	return fmt.Errorf("awssqs: %s has no subscription or rule: %w", target, optional.ErrNoSubscriber)
}

// invoke sends a message to a Lambda function. It does so asynchronously, so that an event that fails again goes to the
// function's dead-letter queue again.
func (c *client) invoke(ctx context.Context, function string, o *outgoing) error {
	event := []byte(o.body)
	// A function that subscribes to a topic expects an event around the envelope, not the bare envelope.
	if parseSNSEnvelope(o.body) != nil {
		event = lambdaEventOf(event)
	}
	if !json.Valid(event) {
		return fmt.Errorf("awssqs: %w: Lambda takes only JSON", broker.ErrRefused)
	}
	in := &lambda.InvokeInput{FunctionName: &function, InvocationType: lambdatypes.InvocationTypeEvent, Payload: event}
	out, err := callService(ctx, c, serviceLambda, "InvokeFunction", c.lambda(c.attempts).Invoke, in, lambda.WithAPIOptions(o.addTrace))
	if err == nil && out.StatusCode != http.StatusAccepted {
		return errNoResult
	}
	return err
}

// lambdaEventOf gives an SNS envelope the form in which SNS invokes a function.
func lambdaEventOf(envelope []byte) []byte {
	// These defaults stay if the envelope lacks the fields.
	fields := map[string]any{"Subject": nil, "MessageAttributes": map[string]any{}}
	_ = json.Unmarshal(envelope, &fields) // it was parsed before
	// Lambda's event spells these two names differently from the envelope.
	fields["SigningCertUrl"], fields["UnsubscribeUrl"] = fields["SigningCertURL"], fields["UnsubscribeURL"]
	// The envelope names the subscription only in this URL: https://...?Action=Unsubscribe&SubscriptionArn=arn:...
	_, subscription, _ := strings.Cut(fmt.Sprint(fields["UnsubscribeURL"]), "SubscriptionArn=")
	event, _ := json.Marshal(map[string]any{"Records": []any{
		map[string]any{"EventSource": "aws:sns", "EventVersion": "1.0", "EventSubscriptionArn": subscription, "Sns": fields},
	}})
	return event
}

// addTrace is an option for an SDK call, which passes on the message's X-Ray trace header if it has one.
func (o *outgoing) addTrace(stack *middleware.Stack) error {
	if o.trace == "" {
		return nil
	}
	return smithyhttp.SetHeaderValue("X-Amzn-Trace-Id", o.trace)(stack)
}

func (c *client) publishToTopic(ctx context.Context, topic string, o *outgoing) error {
	in := &sns.PublishInput{TopicArn: &topic, Message: &o.body, MessageAttributes: map[string]snstypes.MessageAttributeValue{}}
	attrs := withoutEmpty(o.attributes)
	if envelope := parseSNSEnvelope(o.body); envelope != nil { // send only the contents, because SNS wraps them again
		in.Message = envelope.Message
		in.Subject = unlessEmpty(envelope.Subject)
		attrs = envelope.attributes()
		// The packed attribute, with Holdfast's own data, is outside the envelope. Take it along if there is room.
		if packed, has := o.attributes[packedName]; has && len(attrs) < maxAttributes {
			attrs[packedName] = packed
		}
	}
	for name, v := range attrs {
		in.MessageAttributes[name] = snstypes.MessageAttributeValue{DataType: v.DataType, StringValue: v.StringValue, BinaryValue: v.BinaryValue}
	}
	in.MessageGroupId = unlessEmpty(o.group) // a standard topic passes it on, for fair queues
	if isFIFO(topic) {
		in.MessageDeduplicationId = &o.dedup
	}
	out, err := callService(ctx, c, serviceSNS, "Publish", c.sns(c.attempts).Publish, in, sns.WithAPIOptions(o.addTrace))
	if err == nil && aws.ToString(out.MessageId) == "" {
		return errNoResult
	}
	return err
}

// putEvent sends an EventBridge event to a bus again, and repeats the call, up to c.attempts in all, while the bus
// cannot take it.
func (c *client) putEvent(ctx context.Context, bus string, o *outgoing) error {
	var event struct {
		Source    string
		Type      string `json:"detail-type"`
		Detail    json.RawMessage
		Resources []string
		Time      time.Time
	}
	parseErr := json.Unmarshal([]byte(o.body), &event)
	incomplete := event.Source == "" || event.Type == "" || event.Detail == nil
	if parseErr != nil || incomplete {
		return fmt.Errorf("awssqs: %w: a bus takes only events with source, detail-type and detail", broker.ErrRefused)
	}
	in := &eventbridge.PutEventsInput{Entries: []eventtypes.PutEventsRequestEntry{{
		EventBusName: &bus, Source: &event.Source, DetailType: &event.Type, Detail: new(string(event.Detail)),
		Resources: event.Resources, Time: new(cmp.Or(event.Time, time.Now())), TraceHeader: unlessEmpty(o.trace),
	}}}
	err := c.putEntry(ctx, in)
	for attempt := 1; attempt < c.attempts && errors.Is(err, errEntryNotTaken); attempt++ {
		if !wait.Sleep(ctx, quotaPeriod) {
			break
		}
		err = c.putEntry(ctx, in)
	}
	return err
}

// errEntryNotTaken comes with the status 200, so the SDK does not repeat the call as it does other throttled ones.
var errEntryNotTaken = fmt.Errorf("%w: EventBridge cannot take the event now", broker.ErrUnreachable)

// putEntry sends the one event of in. PutEvents reports an event's failure in its entry of a successful response. After
// a failed call there are no entries.
func (c *client) putEntry(ctx context.Context, in *eventbridge.PutEventsInput) error {
	out, err := callService(ctx, c, serviceEvents, "PutEvents", c.events(c.attempts).PutEvents, in)
	if len(out.Entries) == 0 {
		return cmp.Or(err, errNoResult)
	}
	switch result := out.Entries[0]; {
	case slices.Contains([]string{"ThrottlingException", "InternalException", "InternalFailure"}, aws.ToString(result.ErrorCode)):
		return fmt.Errorf("awssqs: events:PutEvents: %w: %s", errEntryNotTaken, *result.ErrorCode)
	case aws.ToString(result.ErrorCode) != "":
		return fmt.Errorf("awssqs: events:PutEvents: %w: %s: %s", broker.ErrRefused, *result.ErrorCode, aws.ToString(result.ErrorMessage))
	case aws.ToString(result.EventId) == "":
		return errNoResult
	}
	return nil
}
