package awssqs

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
)

// sourceInfo holds the source's settings that a session needs.
type sourceInfo struct {
	queue           string // as the consumer names it
	url             string
	fifo            bool
	created         string            // distinguishes a recreated queue; empty if we may not read it
	maxReceiveCount int               // maxReceiveCount; 0 for none
	encryption      map[string]string // how it is encrypted
	sizeLimits      map[string]int    // size limits of it and its companion queues in bytes, where known
	warnings        []string
}

func (f *sourceInfo) warn(format string, args ...any) {
	f.warnings = append(f.warnings, fmt.Sprintf(format, args...))
}

// sizeLimit is the message size limit of the source or one of its companion queues.
func (f *sourceInfo) sizeLimit(queue string) int { return cmp.Or(f.sizeLimits[queue], maxMessage) }

func sizeLimitOf(a map[string]string) int { return int(min(parseInt(a[attrMaxSize]), maxMessage)) }

// describeSource reads the source. It changes nothing. A missing permission that only hides information is a warning.
func (b *Broker) describeSource(ctx context.Context, queue string) (sourceInfo, error) {
	f := sourceInfo{queue: queue, fifo: isFIFO(queue), sizeLimits: map[string]int{}}
	var err error
	if f.url, err = b.urlOf(ctx, queue); err != nil {
		return sourceInfo{}, err
	}
	a, err := b.client.attributes(ctx, f.url)
	switch {
	case errors.Is(err, broker.ErrPermission):
		f.warn("the attributes of queue %s may not be read: a redrive policy that acts before the budget is not seen, and the queues beside it get no key of its own; allow sqs:GetQueueAttributes on it",
			nameOf(queue))
		return f, nil
	case err != nil:
		return sourceInfo{}, err
	}
	f.created, f.maxReceiveCount, f.encryption = a[attrCreated], redriveLimit(a[attrRedrive]), encryption(a)
	f.sizeLimits[queue] = sizeLimitOf(a)
	return f, nil
}

// redriveLimit is the number of deliveries after which SQS moves a message away. The policy has it as a number or a string.
func redriveLimit(policy string) int {
	var p struct {
		Most json.RawMessage `json:"maxReceiveCount"`
	}
	if json.Unmarshal([]byte(policy), &p) != nil {
		return 0
	}
	return broker.Deliveries(parseInt(strings.Trim(string(p.Most), `"`)))
}

// encryption returns the attributes that a queue needs to protect a copy as well as its original.
func encryption(a map[string]string) map[string]string {
	key := map[string]string{}
	for _, name := range []string{attrKey, attrKeyReuse} {
		if v := a[name]; v != "" && a[attrKey] != "" {
			key[name] = v
		}
	}
	return key
}

// ensureQueue creates a parked or hold queue if it is missing, and warns of what would lose copies there.
func (b *Broker) ensureQueue(ctx context.Context, f *sourceInfo, queue string) error {
	a, url, err := b.queueAttributes(ctx, queue)
	if errors.Is(err, broker.ErrMissing) {
		return b.createQueue(ctx, f, queue)
	}
	if err != nil && !errors.Is(err, broker.ErrPermission) {
		return err
	}
	if url == "" {
		return err
	}
	f.sizeLimits[queue] = sizeLimitOf(a)
	for _, text := range queueWarnings(nameOf(queue), a, f.sizeLimit(f.queue)) {
		f.warn("%s", text)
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

func ownQueueAttributes(f *sourceInfo) map[string]string {
	a := map[string]string{attrRetention: fmt.Sprint(maxRetentionSeconds)}
	if f.fifo {
		a[attrFIFO] = "true"
	}
	if f.sizeLimits[f.queue] == maxMessage {
		a[attrMaxSize] = fmt.Sprint(maxMessage)
	}
	maps.Copy(a, f.encryption)
	return a
}

func (b *Broker) createQueue(ctx context.Context, f *sourceInfo, queue string) error {
	a := ownQueueAttributes(f)
	if b.identify(ctx, f.queue).foreign { // it would land in the caller's account
		return errOtherAccount(queue, a)
	}
	url, err := b.client.create(ctx, nameOf(queue), a, nil)
	switch {
	case errors.Is(err, broker.ErrPermission):
		return fmt.Errorf("%w; or ask its owner to create it: %s", err, createCommand(nameOf(queue), a))
	case err != nil:
		return err
	case !sameQueue(strings.TrimSuffix(url, "/"), queue):
		return errOtherAccount(queue, a)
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

func createSourceCommand(queue string) string {
	command := "aws sqs create-queue --queue-name " + nameOf(queue)
	if hasSlash(queue) {
		command += " --tags " + tagName + "=" + queue
	}
	return command
}

// queueWarnings lists what an operator should fix in an existing queue.
func queueWarnings(name string, a map[string]string, source int) []string {
	list := evictionRules(name, a)
	if text := sizeLimitProblem(name, a, source); text != "" {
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
func sizeLimitProblem(name string, a map[string]string, source int) string {
	most := sizeLimitOf(a)
	if most == 0 || most >= source {
		return ""
	}
	return fmt.Sprintf("queue %s takes %d bytes a message, and its source %d: set %s=%d", name, most, source, attrMaxSize, maxMessage)
}
