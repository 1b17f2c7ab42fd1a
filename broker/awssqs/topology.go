package awssqs

// Before a consumer starts, the driver reads the settings of its queue, the source. It then creates or checks the
// source's two companion queues, to which it copies failed messages: the parked queue and the hold queue.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	attrFIFO      = string(types.QueueAttributeNameFifoQueue)
	attrRetention = string(types.QueueAttributeNameMessageRetentionPeriod)
	attrMaxSize   = string(types.QueueAttributeNameMaximumMessageSize)
	attrRedrive   = string(types.QueueAttributeNameRedrivePolicy)
	attrCreated   = string(types.QueueAttributeNameCreatedTimestamp)
	attrKey       = string(types.QueueAttributeNameKmsMasterKeyId)
	attrKeyReuse  = string(types.QueueAttributeNameKmsDataKeyReusePeriodSeconds)

	// maxRetentionSeconds is the longest that SQS keeps a message.
	maxRetentionSeconds = 14 * 24 * 60 * 60

	// sqsRetentionSeconds is the retention of a queue for which nobody has chosen one.
	sqsRetentionSeconds = 4 * 24 * 60 * 60
)

// sourceInfo holds the source's settings that a session needs.
type sourceInfo struct {
	queue           string // as the consumer names it
	url             string
	fifo            bool
	created         string            // its creation time, which reveals a recreated queue; empty if it may not be read
	maxReceiveCount int               // of its redrive policy; 0 for none
	encryption      map[string]string // its KMS attributes
	sizeLimits      map[string]int    // size limits of it and its companion queues in bytes, where known
	warnings        []string
}

func (f *sourceInfo) warn(format string, args ...any) {
	f.warnings = append(f.warnings, fmt.Sprintf(format, args...))
}

// sizeLimit is the message size limit of the source or one of its companion queues.
func (f *sourceInfo) sizeLimit(queue string) int { return cmp.Or(f.sizeLimits[queue], maxMessage) }

// sizeLimitOf returns the message size limit in a queue's attributes, or 0 if they have none.
func sizeLimitOf(a map[string]string) int { return int(min(parseInt(a[attrMaxSize]), maxMessage)) }

// describeSource reads the source. It changes nothing. A missing permission that only hides information is a warning.
func (b *Broker) describeSource(ctx context.Context, queue string) (sourceInfo, error) {
	source := sourceInfo{queue: queue, fifo: isFIFO(queue), sizeLimits: map[string]int{}}
	var err error
	if source.url, err = b.urlOf(ctx, queue); err != nil {
		return sourceInfo{}, err
	}
	attrs, err := b.client.attributes(ctx, source.url)
	switch {
	case errors.Is(err, broker.ErrPermission):
		source.warn("the attributes of queue %s may not be read: a redrive policy that acts before the budget is not seen, and the queues beside it get no key of its own; allow sqs:GetQueueAttributes on it",
			nameOf(queue))
		return source, nil
	case err != nil:
		return sourceInfo{}, err
	}
	source.created = attrs[attrCreated]
	source.maxReceiveCount = redriveLimit(attrs[attrRedrive])
	source.encryption = encryption(attrs)
	source.sizeLimits[queue] = sizeLimitOf(attrs)
	return source, nil
}

// redriveLimit is the number of deliveries after which SQS moves a message away, or 0 without a readable redrive
// policy. The policy has it as a number or a string.
func redriveLimit(policy string) int {
	var p struct {
		Most json.RawMessage `json:"maxReceiveCount"`
	}
	if json.Unmarshal([]byte(policy), &p) != nil {
		return 0
	}
	return broker.Deliveries(parseInt(strings.Trim(string(p.Most), `"`)))
}

// encryption returns the attributes that a queue needs to protect a copy as well as its original: the KMS key, and how
// long its data keys are reused. Without a key, it returns neither.
func encryption(a map[string]string) map[string]string {
	key := map[string]string{}
	for _, name := range []string{attrKey, attrKeyReuse} {
		if v := a[name]; v != "" && a[attrKey] != "" {
			key[name] = v
		}
	}
	return key
}

// ensureQueue creates a parked or hold queue if it is missing, and checks that copies may be sent to it. For an
// existing one, it adds to source its size limit, and warnings of what would lose copies there.
func (b *Broker) ensureQueue(ctx context.Context, source *sourceInfo, queue string) error {
	attrs, url, err := b.queueAttributes(ctx, queue)
	if errors.Is(err, broker.ErrMissing) {
		return b.createQueue(ctx, source, queue)
	}
	if err != nil && !errors.Is(err, broker.ErrPermission) {
		return err
	}
	if url == "" { // not even its URL may be read
		return err
	}
	source.sizeLimits[queue] = sizeLimitOf(attrs)
	// If reading the attributes was denied, attrs is empty: the limit stays unknown (0), and there are no warnings.
	for _, text := range queueWarnings(nameOf(queue), attrs, source.sizeLimit(source.queue)) {
		source.warn("%s", text)
	}
	return b.client.checkSendPermission(ctx, url)
}

// queueAttributes returns a queue's attributes. It returns the URL even if it may not read them.
func (b *Broker) queueAttributes(ctx context.Context, queue string) (a map[string]string, url string, err error) {
	if url, err = b.urlOf(ctx, queue); err == nil {
		a, err = b.client.attributes(ctx, url)
	}
	if errors.Is(err, broker.ErrMissing) {
		b.forgetURL(queue)
	}
	return a, url, err
}

// ownQueueAttributes returns the attributes for a queue that the driver creates: the longest retention, and the type
// and the encryption of source. If source takes the largest messages, so does the new queue.
func ownQueueAttributes(source *sourceInfo) map[string]string {
	attrs := map[string]string{attrRetention: fmt.Sprint(maxRetentionSeconds)}
	if source.fifo {
		attrs[attrFIFO] = "true"
	}
	if source.sizeLimits[source.queue] == maxMessage {
		attrs[attrMaxSize] = fmt.Sprint(maxMessage)
	}
	maps.Copy(attrs, source.encryption)
	return attrs
}

func (b *Broker) createQueue(ctx context.Context, source *sourceInfo, queue string) error {
	attrs := ownQueueAttributes(source)
	// SQS creates queues in the caller's account, but this one belongs beside its source, which may be in another.
	if b.identify(ctx, source.queue).foreign { // it would land in the caller's account
		return errOtherAccount(queue, attrs)
	}
	url, err := b.client.create(ctx, nameOf(queue), attrs, nil)
	switch {
	case errors.Is(err, broker.ErrPermission):
		return fmt.Errorf("%w; or ask its owner to create it: %s", err, createCommand(nameOf(queue), attrs))
	case err != nil:
		return err
	case !sameQueue(strings.TrimSuffix(url, "/"), queue): // it has landed in the caller's account after all
		return errOtherAccount(queue, attrs)
	}
	b.cacheURL(queue, url) // SQS may not know it yet when it is asked, and would call the queue missing
	return b.client.checkSendPermission(ctx, url)
}

func errOtherAccount(queue string, a map[string]string) error {
	return fmt.Errorf("awssqs: queue %s of another account is missing: %w; ask its owner to create it: %s", queue, broker.ErrMissing, createCommand(nameOf(queue), a))
}

// createCommand is the AWS CLI command that creates the queue.
func createCommand(name string, a map[string]string) string {
	var list []string
	for _, key := range slices.Sorted(maps.Keys(a)) {
		list = append(list, key+"="+a[key])
	}
	return fmt.Sprintf("aws sqs create-queue --queue-name %s --attributes %s", name, strings.Join(list, ","))
}

// createSourceCommand is the AWS CLI command that creates a source. SQS allows no slash in a name, so shop/orders
// becomes the queue shop-orders, with a tag that records the name with the slash.
func createSourceCommand(queue string) string {
	command := "aws sqs create-queue --queue-name " + nameOf(queue)
	if hasSlash(queue) {
		command += " --tags " + tagName + "=" + queue
	}
	return command
}

// queueWarnings lists what an operator should fix in an existing queue.
func queueWarnings(name string, a map[string]string, sourceSizeLimit int) []string {
	list := evictionRules(name, a)
	if text := sizeLimitProblem(name, a, sourceSizeLimit); text != "" {
		list = append(list, text)
	}
	return list
}

// evictionRules are the rules by which SQS removes copies from a queue sooner than it must.
func evictionRules(name string, a map[string]string) (list []string) {
	if kept := parseInt(a[attrRetention]); kept > 0 && kept < maxRetentionSeconds {
		list = append(list, fmt.Sprintf("queue %s drops messages after %d s; set %s=%d, which is the maximum", name, kept, attrRetention, maxRetentionSeconds))
	}
	if n := redriveLimit(a[attrRedrive]); n > 0 {
		list = append(list, fmt.Sprintf("queue %s has a redrive policy: after %d receives of a message SQS moves it away; remove the policy", name, n))
	}
	return list
}

// sizeLimitProblem describes a queue with a lower size limit than its source.
func sizeLimitProblem(name string, a map[string]string, sourceSizeLimit int) string {
	limit := sizeLimitOf(a)
	if limit == 0 || limit >= sourceSizeLimit {
		return ""
	}
	return fmt.Sprintf("queue %s takes %d bytes a message, and its source %d: set %s=%d", name, limit, sourceSizeLimit, attrMaxSize, maxMessage)
}
