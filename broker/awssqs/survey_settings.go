package awssqs

import (
	"context"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

// ReadSettings describes how a queue is set up, usually with one request.
func (b *Broker) ReadSettings(ctx context.Context, queue string) (flow.Settings, error) {
	if err := b.checkOpen(); err != nil {
		return flow.Settings{}, err
	}
	if serviceOf(queue) != "" {
		return flow.Settings{}, nil
	}
	attrs, _, err := b.queueAttributes(ctx, queue)
	r := settingsOf(attrs)
	if warning := describeHastyRedrive(attrs); warning != "" && b.hasDeadLetters(ctx, queue, attrs) {
		r.Warnings = append(r.Warnings, warning)
	}
	return r, err
}

// shortVisibilitySeconds is the longest visibility timeout that an ordinary handler easily outlasts.
const shortVisibilitySeconds = 5

// describeHastyRedrive explains dead letters by a short visibility timeout. It is empty if the queue's settings do not.
func describeHastyRedrive(attrs map[string]string) string {
	timeout, isKnown := attrs[string(types.QueueAttributeNameVisibilityTimeout)]
	limit := redriveLimit(attrs[attrRedrive])
	if !isKnown || parseInt(timeout) > shortVisibilitySeconds || limit == 0 {
		return ""
	}
	return fmt.Sprintf("its dead letters may never have failed: after the visibility timeout of %ds, a message can be received again while its handler still runs, "+
		"and each receive counts towards the maxReceiveCount of %d. Unless the consumer sets its own timeout, raise the queue's above the time that a whole batch takes", parseInt(timeout), limit)
}

// hasDeadLetters reports whether the queue's redrive policy leads to a queue that has messages. The survey reports one
// that cannot be read.
func (b *Broker) hasDeadLetters(ctx context.Context, queue string, attrs map[string]string) bool {
	arn := redriveTarget(attrs[attrRedrive])
	if !sameAccount(arn, attrs[attrARN]) {
		return false
	}
	dead, _, err := b.queueAttributes(ctx, sibling(queue, arn[strings.LastIndexByte(arn, ':')+1:]))
	return err == nil && parseInt(dead[attrVisible])+parseInt(dead[attrHidden]) > 0
}

func settingsOf(attrs map[string]string) (r flow.Settings) {
	inFlight := parseInt(attrs[attrHidden])
	if delay := parseInt(attrs[string(types.QueueAttributeNameDelaySeconds)]); delay > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("it hides each new message for %d seconds (DelaySeconds)", delay))
	}
	if attrs[string(types.QueueAttributeNameContentBasedDeduplication)] == "true" {
		r.Notes = append(r.Notes, "it drops a message with the same body as one of the last 5 minutes, unless the sender gives it a deduplication id (ContentBasedDeduplication)")
	}
	if inFlight >= maxInFlight/10*9 && inFlight < maxInFlight { // at the limit, the survey has a finding
		r.Warnings = append(r.Warnings, fmt.Sprintf("it is near the limit of %d messages in flight, at which SQS delivers no more", maxInFlight))
	}
	return r
}
