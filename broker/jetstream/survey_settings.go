package jetstream

// This file answers holdfast queue NAME: it names the settings that keep messages from a consumer.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

// ReadSettings describes how a consumer, or a bare stream, is set up.
func (b *Broker) ReadSettings(ctx context.Context, queue string) (flow.Settings, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return flow.Settings{}, err
	}
	if validName(queue) {
		return c.readBareStream(ctx, queue)
	}
	src, err := parseSource(queue)
	if err != nil {
		return flow.Settings{}, err
	}
	info, err := c.consumerInfo(ctx, src)
	if err != nil {
		return flow.Settings{}, err
	}
	client, _, _ := b.recordedClient(ctx, c, info) // the survey reports the errors of these two lookups
	r := flow.Settings{Warnings: warnOfRedeliveries(info, client)}
	if stream, err := c.stream(ctx, src.stream); err == nil {
		if client != clientHoldfast && client != clientExpected {
			addConsumerSettings(&r, info)
			addStreamSettings(&r, info, stream.CachedInfo())
		}
		if b.names.isUserStream(stream.CachedInfo().Config) {
			c.addLeftovers(ctx, &r, info, stream)
		}
	}
	return r, nil
}

func (c *conn) readBareStream(ctx context.Context, name string) (r flow.Settings, err error) {
	stream, err := c.stream(ctx, name)
	if err != nil {
		return r, err
	}
	if info := stream.CachedInfo(); info.Config.Retention == jetstream.InterestPolicy && info.State.Consumers == 0 {
		r.Warnings = []string{"it has interest retention and no consumer, so it drops each message at once. Create a durable consumer before anything is published"}
	}
	r.Causes = []string{"The server deletes a consumer that has had no client for its InactiveThreshold, which one without a durable name always has. " +
		"If it had such a one, create it again as a durable consumer without that setting."}
	return r, nil
}

// warnOfRedeliveries warns of a consumer that has had a redelivery for every second message, or more. Its queue may well
// be empty, because a late ack still counts. Holdfast's own consumers cause redeliveries on purpose, to retry.
func warnOfRedeliveries(info *jetstream.ConsumerInfo, client clientKind) []string {
	repeats := countRedeliveries(info)
	messages := int64(info.Delivered.Consumer) - repeats // at most
	if client != clientOther || repeats < loopDeliveries || repeats*2 < messages {
		return nil
	}
	return []string{
		"a large part of its deliveries so far were redeliveries, so work may have been done more than once",
		fmt.Sprintf("If the messages are good, raise the ack wait of %v above the time that one takes, with its wait in the client's buffer. Otherwise the service's log says why they fail.", info.Config.AckWait),
		"The count goes back to the consumer's creation, so a past fault looks the same, and so does a service that postpones messages on purpose.",
	}
}

// addConsumerSettings is for a consumer that Holdfast does not read.
func addConsumerSettings(r *flow.Settings, info *jetstream.ConsumerInfo) {
	cfg := info.Config
	if cfg.DeliverSubject != "" && !info.PushBound {
		r.Warnings = append(r.Warnings, fmt.Sprintf("it is a push consumer, and nobody subscribes to its deliver subject %q, so it delivers nothing. Start or restart its service", cfg.DeliverSubject))
	}
	if cfg.MaxWaiting > 1 && info.NumWaiting >= cfg.MaxWaiting {
		r.Warnings = append(r.Warnings, fmt.Sprintf("it is at its limit of %d open pull requests (max_waiting), so the server refuses further ones", cfg.MaxWaiting))
	}
	switch cfg.AckPolicy {
	case jetstream.AckNonePolicy:
		r.Notes = append(r.Notes, "its ack policy is none, so a message counts as done when it is sent, and is lost if its client fails or stops")
	case jetstream.AckAllPolicy:
		r.Notes = append(r.Notes, "its ack policy is all, so an ack also ends all earlier messages, even those that have failed")
	}
	if cfg.ReplayPolicy == jetstream.ReplayOriginalPolicy {
		r.Causes = append(r.Causes, "Its replay policy is original, so it delivers messages no faster than they were published.")
	}
	if cfg.RateLimit > 0 {
		r.Causes = append(r.Causes, fmt.Sprintf("It delivers at most %d bits a second (rate_limit_bps).", cfg.RateLimit))
	}
}

// addStreamSettings is for a consumer that Holdfast does not read. Holdfast never deletes a consumer, but other clients
// do when they stop.
func addStreamSettings(r *flow.Settings, info *jetstream.ConsumerInfo, stream *jetstream.StreamInfo) {
	if stream.Config.Retention == jetstream.InterestPolicy {
		r.Warnings = append(r.Warnings, "its stream has interest retention: if this consumer is deleted, so are the messages that wait only for it, and new ones are dropped until it is back. "+
			"Some clients delete a consumer that they have created when they unsubscribe or drain, so create it apart from the service, and bind to it")
	}
	why := whyNothingWasDelivered(info, stream)
	if why != "" && stream.State.Consumers == 1 {
		r.Warnings = append(r.Warnings, why)
	} else if why != "" { // the messages may well be meant for the other consumers
		r.Notes = append(r.Notes, why)
	}
}

// whyNothingWasDelivered explains a consumer that has never had a message, although its stream has some.
func whyNothingWasDelivered(info *jetstream.ConsumerInfo, stream *jetstream.StreamInfo) string {
	if info.Delivered.Consumer+info.NumPending > 0 || stream.State.Msgs == 0 {
		return ""
	}
	var causes []string
	if filters := filtersOf(info.Config); !slices.Contains(filters, ">") {
		causes = append(causes, fmt.Sprintf("it takes only the subjects %q, so compare those with the publisher's", filters))
	}
	if policy := info.Config.DeliverPolicy; policy != jetstream.DeliverAllPolicy {
		causes = append(causes, fmt.Sprintf("its deliver policy is %v, which skips earlier messages", policy))
	}
	if len(causes) == 0 {
		return ""
	}
	return fmt.Sprintf("it has got none of the %s of its stream: %s", textfmt.Amount(int64(stream.State.Msgs), "message"), strings.Join(causes, "; "))
}

// A work queue or an interest stream stores a message only until its consumers have finished it. A leftover is a stored
// message that no consumer has pending: no filter covers its subject, or its consumer has passed it.

// leftoverDelay is how long the server gets to count a new message as pending, and to delete an acknowledged one.
const leftoverDelay = 250 * time.Millisecond

// addLeftovers warns of leftovers in the stream of a consumer. Their number is a note, because it may change between
// two readings, and a warning must not.
func (c *conn) addLeftovers(ctx context.Context, r *flow.Settings, info *jetstream.ConsumerInfo, stream jetstream.Stream) {
	before := stream.CachedInfo()
	if before.Config.Retention == jetstream.LimitsPolicy || before.State.Msgs <= countClaimed(before.State, info) {
		return
	}
	n, err := c.countLeftovers(ctx, sourceOf(info), stream)
	switch {
	case err != nil:
		r.Warnings = append(r.Warnings, "its stream stores more messages than this consumer has pending, and it could not be checked whether other consumers will get them")
	case n > 0:
		r.Notes = append(r.Notes, "its stream stores at least "+textfmt.Amount(n, "message")+" that no consumer has pending")
		r.Warnings = append(r.Warnings, "no consumer will get some messages of its stream, and they do not count as waiting. No filter covers their subjects, or a consumer has passed them: "+
			"before its filter was widened, by its deliver policy, or at its max_deliver",
			"To get them, create a consumer for their subjects with the deliver policy \"all\". In a work queue, it must replace one that has those subjects. To see the subjects:",
			"  nats stream subjects "+textfmt.ShellOperands(info.Stream))
	}
}

// countLeftovers returns a lower bound on the leftovers of the stream of src. The counts of a stream and its consumers
// come from several requests, so it counts only messages that were stored well before and well after it asked the consumers.
func (c *conn) countLeftovers(ctx context.Context, src source, stream jetstream.Stream) (int64, error) {
	before := stream.CachedInfo().State
	readConsumers := func() ([]*jetstream.ConsumerInfo, error) {
		if before.Consumers > 1 {
			return c.listConsumers(ctx, stream)
		}
		only, err := c.consumerInfo(ctx, src) // needs no permission to list
		return []*jetstream.ConsumerInfo{only}, err
	}
	consumers, err := readConsumers()
	if err != nil || before.Msgs <= countClaimed(before, consumers...) {
		return 0, err
	}
	wait.Sleep(ctx, leftoverDelay) // if ctx ends, the next request fails
	if consumers, err = readConsumers(); err != nil {
		return 0, err
	}
	wait.Sleep(ctx, leftoverDelay)
	latest, err := c.stream(ctx, src.stream)
	if err != nil {
		return 0, err
	}
	return leftoversBetween(before, latest.CachedInfo().State, consumers), nil
}

// leftoversBetween is a lower bound on a stream's leftovers, from its consumers as they were between two of its states.
func leftoversBetween(before, after jetstream.StreamState, consumers []*jetstream.ConsumerInfo) int64 {
	storedThroughout := minus(after.Msgs, minus(after.LastSeq, before.LastSeq))
	if n := minus(storedThroughout, countClaimed(before, consumers...)); n > 0 {
		return int64(n)
	}
	// On a busy stream, new messages hide a few leftovers from that count. But the oldest one stays.
	oldestStays := before.Msgs > 0 && after.Msgs > 0 && after.FirstSeq == before.FirstSeq
	mayClaimOldest := func(info *jetstream.ConsumerInfo) bool {
		return mayHaveStranded(info) || countClaimed(before, info) > 0 && info.AckFloor.Stream < before.FirstSeq
	}
	if oldestStays && !slices.ContainsFunc(consumers, mayClaimOldest) {
		return 1
	}
	return 0
}

// countClaimed is an upper bound on the messages that a stream stores for these consumers. It includes those that have
// reached MaxDeliver, if the server counts them, because the survey reports those.
func countClaimed(stream jetstream.StreamState, consumers ...*jetstream.ConsumerInfo) (n uint64) {
	for _, info := range consumers {
		if info.Config.AckPolicy == jetstream.AckFlowControlPolicy { // a mirror's, which acknowledges only now and then
			n += minus(stream.LastSeq, info.AckFloor.Stream)
			continue
		}
		n += info.NumPending + uint64(max(info.NumAckPending, info.NumRedelivered))
	}
	return n
}

// QueuesNamed adds the ephemeral consumers of a stream to its name, which stands only for the durable ones. It returns
// none if the stream has no ephemeral consumer.
func (b *Broker) QueuesNamed(ctx context.Context, name string) (queues []string, err error) {
	c, err := b.connection(ctx)
	if err != nil || !validName(name) {
		return nil, err
	}
	stream, err := c.stream(ctx, name)
	if err != nil || !b.names.isUserStream(stream.CachedInfo().Config) || stream.CachedInfo().State.Consumers == 0 {
		return nil, ignoreMissing(err)
	}
	all, err := c.listConsumers(ctx, stream)
	for _, info := range all {
		if !isDurable(info) {
			queues = append(queues, sourceOf(info).String())
		}
	}
	if len(queues) > 0 && len(queues) < len(all) {
		queues = slices.Insert(queues, 0, name)
	}
	return queues, err
}
