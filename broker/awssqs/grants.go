package awssqs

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
	tagActions     = []string{"ListQueueTags", "TagQueue", "UntagQueue"}

	serviceActions = map[string][]string{
		serviceLambda: {"InvokeFunction"}, serviceSNS: {"Publish", "ListSubscriptionsByTopic"}, serviceEvents: {"PutEvents", "ListRules"},
	}
)

// grant is what a role does with one queue.
type grant struct {
	queue   string
	actions []string
	ours    bool // the driver creates it if it is missing
}

// grantsFor is the one list from which policies are written and checked.
func (b *Broker) grantsFor(ctx context.Context, n broker.Needs) (list []grant) {
	read := func(queue string, ours bool) grant {
		g := grant{queue, moveActions, ours}
		switch {
		case b.identify(ctx, queue).foreign: // tags do not cross accounts
		case n.Role == broker.RoleStore:
			g.actions = slices.Concat(moveActions, tagActions)
		default:
			g.actions = slices.Concat(moveActions, tagActions[:1])
		}
		return g
	}
	switch parked, hold := b.names.parkedOf(n.Queue), b.names.holdOf(n.Queue); {
	case n.Queue == "":
	case serviceOf(n.Queue) != "":
		list = []grant{{n.Queue, serviceActions[serviceOf(n.Queue)], false}}
	case n.Role == broker.RoleConsumer:
		list = []grant{{n.Queue, moveActions, false}, {parked, sendActions, true}, {hold, moveActions, true}}
	case n.Role == broker.RoleOperator:
		list = []grant{{n.Queue, sendActions, false}, read(parked, true), {hold, slices.Concat(receiveActions, tagActions[:1]), true}}
	default:
		list = []grant{{n.Queue, sendActions, false}, read(parked, true), {hold, receiveActions, true}}
	}
	if hasSlash(n.Queue) && len(list) > 0 { // its lookup reads the tag
		list[0].actions = slices.Concat(list[0].actions, tagActions[:1])
	}
	for _, queue := range n.DeadLetters {
		list = append(list, read(queue, false))
	}
	if actions := map[broker.Role][]string{broker.RoleConsumer: sendActions, broker.RoleStore: receiveActions}[n.Role]; n.Receipts != "" && actions != nil {
		list = append(list, grant{b.names.receiptQueue(n.Receipts), actions, true})
	}
	return list
}

// CheckGrants implements [broker.GrantChecker]. It makes each call with an argument that SQS refuses, and relies on SQS
// to check the permission first. It cannot test KMS keys, other services, or queues that do not exist yet.
func (b *Broker) CheckGrants(ctx context.Context, n broker.Needs) error {
	grants := b.grantsFor(ctx, n)
	errs := make([]error, len(grants))
	var all sync.WaitGroup
	for i, g := range grants {
		if serviceOf(g.queue) == "" {
			all.Go(func() { errs[i] = b.checkGrant(ctx, n, g) })
		}
	}
	all.Wait()
	return cmp.Or(errors.Join(errs...), ctx.Err())
}

func (b *Broker) checkGrant(ctx context.Context, n broker.Needs, g grant) (all error) {
	_, url, err := b.queueAttributes(ctx, g.queue)
	switch missing := errors.Is(err, broker.ErrMissing); {
	case missing && g.ours:
		return b.checkCreation(ctx, n, g.queue, err)
	case url == "", err != nil && !errors.Is(err, broker.ErrPermission):
		return err
	}
	for _, action := range g.actions {
		if errors.Is(b.client.probe(ctx, action, url), broker.ErrPermission) {
			all = errors.Join(all, fmt.Errorf("awssqs: %w: allow sqs:%s on %s", broker.ErrPermission, action, g.queue))
		}
	}
	return all
}

func (b *Broker) checkCreation(ctx context.Context, n broker.Needs, queue string, missing error) error {
	what := "queue " + queue
	switch {
	case queue == b.names.receiptQueue(n.Receipts):
		what = "the receipt queue (receipt_queue in the file of serve gives it a fixed name)"
	case n.Role != broker.RoleConsumer: // only consumers create the others
		return nil
	case b.identify(ctx, n.Queue).foreign:
		return missing
	}
	a := ownQueueAttributes(&sourceInfo{fifo: isFIFO(queue)})
	a[probeText] = "true"
	if _, err := b.client.create(ctx, nameOf(queue), a, nil); errors.Is(err, broker.ErrPermission) {
		return fmt.Errorf("awssqs: %w: %s is missing, or hidden without sqs:GetQueueUrl: create it with holdfast provision, or allow sqs:CreateQueue", broker.ErrPermission, what)
	}
	return nil
}

// probeText is no receipt handle, no attribute of a queue, and nobody's tag.
const probeText = "HoldfastPermissionCheck"

func (c *client) probe(ctx context.Context, action, url string) error {
	return c.callWithTimeout(ctx, 0, "queue "+nameOf(url), action, func(ctx context.Context) (err error) {
		switch action {
		case "GetQueueAttributes":
			_, err = c.attributes(ctx, url)
		case "SendMessage":
			err = c.checkSendPermission(ctx, url)
		case "ReceiveMessage":
			got, _, failed := c.receive(ctx, receiveRequest{url: url, maxMessages: maxBatch + 1, visibility: time.Second})
			for _, m := range got { // an emulator may not mind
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
