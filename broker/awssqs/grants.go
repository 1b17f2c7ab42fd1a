package awssqs

// This file lists the IAM actions that each of Holdfast's roles needs, and tests whether the caller has them. A
// consumer reads a source queue, and copies failed messages to its parked queue or its hold queue. An operator replays
// such messages. The failure store moves them into a database, and reads the outcomes of its replays from a receipt
// queue.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/holdfast-mq/holdfast/broker"
)

var (
	lookUpActions  = []string{"GetQueueUrl", "GetQueueAttributes"}
	sendActions    = slices.Concat(lookUpActions, []string{"SendMessage"})
	receiveActions = slices.Concat(lookUpActions, []string{"ReceiveMessage", "DeleteMessage", "ChangeMessageVisibility"})
	moveActions    = slices.Concat(receiveActions, []string{"SendMessage"})

	// The failure store tags the queues that it empties, and operators read that tag to learn where the messages are.
	readTagActions = []string{"ListQueueTags"}
	tagActions     = slices.Concat(readTagActions, []string{"TagQueue", "UntagQueue"})

	// Consumers renew old parked messages, and take turns at that through a tag.
	renewActions = slices.Concat(moveActions, readTagActions, []string{"TagQueue"})

	// serviceActions is what a replay to another service needs. A topic without subscriptions and a bus without rules
	// drop messages silently, so the driver lists those first.
	serviceActions = map[string][]string{
		serviceLambda: {"InvokeFunction"}, serviceSNS: {"Publish", "ListSubscriptionsByTopic"}, serviceEvents: {"PutEvents", "ListRules"},
	}
)

// grant is what a role does with one queue.
type grant struct {
	queue   string
	actions []string
	ours    bool // a parked, hold or receipt queue, which the driver creates if it is missing
	renews  bool // a consumer's parked queue; if its messages are not renewed, sendActions are enough
}

// grantsFor lists the grants that a role needs, the one on the source first. Policies are both written and checked from
// this one list.
func (b *Broker) grantsFor(ctx context.Context, needs broker.Needs) (list []grant) {
	// onFailureQueue sets the actions for a parked or dead-letter queue, out of which messages are moved.
	onFailureQueue := func(g grant) grant {
		g.actions = moveActions
		switch {
		case b.identify(ctx, g.queue).foreign: // the tags of another account's queue can be neither read nor set
		case needs.Role == broker.RoleStore:
			g.actions = slices.Concat(moveActions, tagActions)
		default:
			g.actions = slices.Concat(moveActions, readTagActions)
		}
		return g
	}
	switch parked, hold := b.names.parkedOf(needs.Queue), b.names.holdOf(needs.Queue); {
	case needs.Queue == "": // no source, only the queues below
	case serviceOf(needs.Queue) != "": // the ARN of a function, a topic or a bus, to which replays go
		list = []grant{{queue: needs.Queue, actions: serviceActions[serviceOf(needs.Queue)]}}
	case needs.Role == broker.RoleConsumer:
		onParked := renewActions
		if b.identify(ctx, needs.Queue).foreign { // it can have no tag
			onParked = moveActions
		}
		list = []grant{
			{queue: needs.Queue, actions: moveActions}, // it also sends: held messages return there
			{queue: parked, actions: onParked, ours: true, renews: true},
			{queue: hold, actions: moveActions, ours: true},
		}
	case needs.Role == broker.RoleOperator:
		list = []grant{
			{queue: needs.Queue, actions: sendActions},
			onFailureQueue(grant{queue: parked, ours: true}),
			{queue: hold, actions: slices.Concat(receiveActions, readTagActions), ours: true},
		}
	default: // the failure store
		list = []grant{
			{queue: needs.Queue, actions: sendActions},
			onFailureQueue(grant{queue: parked, ours: true}),
			{queue: hold, actions: receiveActions, ours: true}, // it never empties the hold queue, so it sets no tag
		}
	}
	// A name such as shop/orders stands for the queue shop-orders, whose lookup checks a tag with the original name.
	if hasSlash(needs.Queue) && len(list) > 0 {
		list[0].actions = slices.Concat(list[0].actions, readTagActions)
	}
	for _, queue := range needs.DeadLetters {
		list = append(list, onFailureQueue(grant{queue: queue}))
	}
	// Consumers send the receipts, and the store reads them. An operator does neither.
	receiptActions := map[broker.Role][]string{broker.RoleConsumer: sendActions, broker.RoleStore: receiveActions}
	if actions := receiptActions[needs.Role]; needs.Receipts != "" && actions != nil {
		list = append(list, grant{queue: b.names.receiptQueue(needs.Receipts), actions: actions, ours: true})
	}
	return list
}

// CheckGrants implements [broker.GrantChecker]. It makes each call with an argument that SQS refuses, and relies on SQS
// to check the permission first. It cannot test KMS keys, other services, or queues that do not exist yet.
func (b *Broker) CheckGrants(ctx context.Context, needs broker.Needs) error {
	grants := b.grantsFor(ctx, needs)
	errs := make([]error, len(grants))
	var all sync.WaitGroup
	for i, g := range grants {
		if serviceOf(g.queue) == "" { // an SQS queue
			all.Go(func() { errs[i] = b.checkGrant(ctx, needs, g) })
		}
	}
	all.Wait()
	return cmp.Or(errors.Join(errs...), ctx.Err())
}

// checkGrant returns an error for each action of g that is denied, or the reason why the queue cannot be tested.
func (b *Broker) checkGrant(ctx context.Context, needs broker.Needs, g grant) error {
	attrs, url, err := b.queueAttributes(ctx, g.queue)
	switch missing := errors.Is(err, broker.ErrMissing); {
	case missing && g.ours:
		return b.checkCreation(ctx, needs, g.queue, err)
	case url == "": // GetQueueUrl has failed, and the probes need the URL
		return err
	case err != nil && !errors.Is(err, broker.ErrPermission): // a denied GetQueueAttributes is reported below instead
		return err
	}
	if g.renews && err == nil && !isRenewed(attrs) {
		g.actions = sendActions
	}
	return b.client.checkActions(ctx, g.queue, url, g.actions)
}

// checkActions returns an error for each action that is denied on a queue.
func (c *client) checkActions(ctx context.Context, queue, url string, actions []string) (denied error) {
	for _, action := range actions {
		if errors.Is(c.probe(ctx, action, url), broker.ErrPermission) {
			denied = errors.Join(denied, fmt.Errorf("awssqs: %w: allow sqs:%s on %s", broker.ErrPermission, action, queue))
		}
	}
	return denied
}

// checkCreation checks that the role may create one of the driver's queues, if it would have to. errMissing is the
// error of the queue's lookup.
func (b *Broker) checkCreation(ctx context.Context, needs broker.Needs, queue string, errMissing error) error {
	what := "queue " + queue
	switch {
	case queue == b.names.receiptQueue(needs.Receipts): // each role that uses it may have to create it
		what = "the receipt queue (receipt_queue in the file of serve gives it a fixed name)"
	case needs.Role != broker.RoleConsumer: // only consumers create the others
		return nil
	case b.identify(ctx, needs.Queue).foreign: // only the other account can create it
		return errMissing
	}
	attrs := ownQueueAttributes(&sourceInfo{fifo: isFIFO(queue)})
	attrs[probeText] = "true" // SQS refuses an unknown attribute, so it creates nothing
	if _, err := b.client.create(ctx, nameOf(queue), attrs, nil); errors.Is(err, broker.ErrPermission) {
		return fmt.Errorf("awssqs: %w: %s is missing, or hidden without sqs:GetQueueUrl: create it with holdfast provision, or allow sqs:CreateQueue", broker.ErrPermission, what)
	}
	return nil
}

// probeText is used as a receipt handle, a queue attribute or a tag that does not exist.
const probeText = "HoldfastPermissionCheck"

// probe calls action in a way that changes nothing. Only an error of the class [broker.ErrPermission] means anything.
// GetQueueUrl has no case, since the caller already has the URL.
func (c *client) probe(ctx context.Context, action, url string) error {
	const noExtraTime = 0
	return c.callWithTimeout(ctx, noExtraTime, "queue "+nameOf(url), action, func(ctx context.Context) (err error) {
		switch action {
		case "GetQueueAttributes":
			_, err = c.attributes(ctx, url)
		case "SendMessage":
			err = c.checkSendPermission(ctx, url)
		case "ReceiveMessage":
			// Ask for one message more than SQS allows, so that it refuses.
			got, _, failed := c.receive(ctx, receiveRequest{url: url, maxMessages: maxBatch + 1, visibility: time.Second})
			for _, m := range got { // an emulator may deliver all the same, so release them with a timeout of 0
				c.changeVisibility(ctx, url, []visibilityChange{{receipt: aws.ToString(m.ReceiptHandle)}})
			}
			err = failed
		case "DeleteMessage":
			err = c.deleteBatch(ctx, url, []string{probeText})[0]
		case "ChangeMessageVisibility":
			err = c.changeVisibility(ctx, url, []visibilityChange{{receipt: probeText}})[0]
		case "ListQueueTags":
			_, err = c.api.ListQueueTags(ctx, &sqs.ListQueueTagsInput{QueueUrl: &url})
		case "TagQueue":
			_, err = c.api.TagQueue(ctx, &sqs.TagQueueInput{QueueUrl: &url, Tags: map[string]string{}})
		case "UntagQueue":
			_, err = c.api.UntagQueue(ctx, &sqs.UntagQueueInput{QueueUrl: &url, TagKeys: []string{probeText}})
		}
		return err
	})
}
