package jetstream

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// This file counts a queue's messages and failures, for those who judge it.

// Sample returns the numbers of a consumer, together with Holdfast's "back" consumer for it.
func (b *Broker) Sample(ctx context.Context, queue string) (totals flow.Sample, err error) {
	if validName(queue) {
		return b.sampleUnreadStream(ctx, queue)
	}
	ref, ok := parseQueueRef(queue)
	if !ok || ref.kind != kindSource {
		return totals, missingQueueError(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return totals, err
	}
	info, err := c.consumerInfo(ctx, ref.source)
	if err != nil {
		return totals, err
	}
	// The server counts no acks, so a delivery that is not pending counts as finished. A redelivery raises the
	// consumer's sequence and not the stream's, so their difference counts the repeats. FirstAttempts says that
	// Finished leaves out Holdfast's retries, which are copies in another stream.
	deliveries := int64(info.Delivered.Consumer)
	totals = flow.Sample{
		Finished: optional.Counted(deliveries - int64(info.NumAckPending)), Repeats: deliveries - int64(info.Delivered.Stream),
		Unsettled: int64(info.NumAckPending), FirstAttempts: true, Back: flow.BackTotals{Finished: optional.Counted(0)},
	}
	// back is Holdfast's own consumer for those copies. It is nil if Holdfast has never used this queue.
	client, back, err := b.recordedClient(ctx, c, info)
	if err != nil {
		return totals, err
	}
	ready, consumers := countSource(info, back) // cheaper than Depth, which also lists all consumers of the stream
	totals.Ready = optional.Counted(int64(ready))
	totals.Consumers = optional.Counted(int64(consumers))
	addActivity(&totals, info, back)
	totals.Setup = setupOf(info.Config)
	if back == nil || client == clientOther { // the server's advisories show another client's failures
		totals.Repeating, totals.Rounds = int64(min(info.NumRedelivered, info.NumAckPending)), max(redeliveries(info), 0)
		err = c.addAdvisories(ctx, &totals, ref.advisorySubject(anyAdvisoryPrefix), info)
		return totals, err
	}
	totals.KeepsOrder = keepsOrder(back.Config)
	totals.Unsettled += int64(back.NumAckPending)
	err = b.addCopies(ctx, c, &totals, ref.source, back)
	return totals, err
}

// sampleUnreadStream counts a stream that has no consumer. Otherwise only its consumers are queues.
func (b *Broker) sampleUnreadStream(ctx context.Context, name string) (sample flow.Sample, err error) {
	c, err := b.connection(ctx)
	if err != nil {
		return sample, err
	}
	stream, err := c.stream(ctx, name)
	if err != nil {
		return sample, err
	}
	state := stream.CachedInfo().State
	if state.Consumers > 0 {
		return sample, missingQueueError(name)
	}
	sample = flow.Sample{Ready: optional.Counted(int64(state.Msgs)), Consumers: optional.Counted(0), HasNoReader: true}
	work, err := c.stream(ctx, b.names.workStream())
	if err != nil {
		return sample, ignoreMissing(err)
	}
	left, err := c.subjectCounts(ctx, work, b.names.wait(source{stream: name, consumer: "*"}, "*", "*")) // by consumers that are gone
	for _, n := range left {
		sample.DelayedOrHeld += int64(n)
	}
	return sample, err
}

// addActivity adds the signs of clients, and when they last acknowledged. back may be nil.
func addActivity(totals *flow.Sample, source, back *jetstream.ConsumerInfo) {
	var mark int64
	lastAck, lastDelivery := source.Created, time.Time{}
	for _, info := range []*jetstream.ConsumerInfo{source, back} {
		if info == nil {
			continue
		}
		totals.Clients.Unlisted = totals.Clients.Unlisted || showsClient(info)
		// The ack floor stays behind one open message, but its time is that of the last ack of any.
		last := info.AckFloor.Last
		if info.Config.AckPolicy == jetstream.AckNonePolicy {
			last = info.Delivered.Last
		}
		if last != nil {
			mark += last.UnixMicro()
			lastAck = slices.MaxFunc([]time.Time{lastAck, *last}, time.Time.Compare)
		}
		if info.NumAckPending > 0 && info.Delivered.Last != nil {
			lastDelivery = slices.MaxFunc([]time.Time{lastDelivery, *info.Delivered.Last}, time.Time.Compare)
		}
	}
	totals.Mark = optional.Counted(mark)
	totals.Past.SinceFinished = source.TimeStamp.Sub(lastAck)
	if !lastDelivery.IsZero() {
		totals.Past.OldestAge = source.TimeStamp.Sub(lastDelivery)
		if source.NumRedelivered == 0 { // its consumers may have only just come, after an outage
			totals.Past.SinceFinished = min(totals.Past.SinceFinished, totals.Past.OldestAge)
		}
	}
	if isPull := source.Config.DeliverSubject == ""; isPull {
		totals.Clients.Requests = optional.Counted(int64(source.NumWaiting))
	}
}

func setupOf(cfg jetstream.ConsumerConfig) flow.Setup {
	setup := flow.Setup{MaxDeliveries: int64(max(cfg.MaxDeliver, 0))}
	if cfg.Durable != "" {
		setup.Expires = cfg.InactiveThreshold
	}
	if cfg.AckPolicy != jetstream.AckNonePolicy {
		setup.Limit, setup.LimitName, setup.LimitIsShared = optional.Counted(int64(max(cfg.MaxAckPending, 0))), "MaxAckPending", true
		setup.Timeout, setup.TimeoutName = cfg.AckWait, "AckWait"
	}
	return setup
}

// areRetries reports whether the first and the last message that wait for the back consumer have failed before. A retry
// whose delay is over leaves no other trace, so its failure would pass for a success.
func (c *conn) areRetries(ctx context.Context, stream, subject string) bool {
	for _, which := range []getRequest{{LastOf: subject}, {Sequence: 1, Filter: subject}} {
		m, err := c.getMessage(ctx, stream, which)
		if err != nil {
			return false
		}
		if capture, _ := readCapture(m.Header, ""); capture == nil || capture.Attempt+capture.Lap+capture.Crashes <= 1 { // a replay begins anew
			return false
		}
	}
	return true
}

// addCopies adds the copies that wait for a retry or in a hold, and the counters of the back consumer. What that
// consumer has yet to deliver is backlog, like the source's messages: much of it may never have failed.
func (b *Broker) addCopies(ctx context.Context, c *conn, totals *flow.Sample, s source, back *jetstream.ConsumerInfo) error {
	work, err := c.stream(ctx, b.names.workStream())
	if err != nil {
		return err
	}
	waiting, err := c.subjectCounts(ctx, work, b.names.wait(s, "*", "*"))
	if err != nil {
		return err
	}
	var failed []uint64 // the sequences of the back consumer's messages of which a copy waits
	for subject, messages := range waiting {
		if isPartSubject(subject) {
			continue
		}
		totals.DelayedOrHeld += int64(messages)
		if sequence, fromBack := backSequenceOf(subject); fromBack {
			failed = append(failed, sequence)
		}
	}
	slices.Sort(failed)
	totals.Back = flow.BackTotals{
		Finished: optional.Counted(int64(back.Delivered.Consumer) - int64(back.NumAckPending)),
		AckFloor: back.AckFloor.Stream,
		FailedAfter: func(ackFloor uint64) int64 {
			earlier, _ := slices.BinarySearch(failed, ackFloor+1)
			return int64(len(failed) - earlier + back.NumRedelivered) // those have failed without a copy, as in a crash
		},
		Unfinished: int64(back.NumPending) + int64(back.NumAckPending),
	}
	totals.Back.AreRetries = totals.Back.Unfinished > 0 && c.areRetries(ctx, b.names.workStream(), b.names.backSubject(s))
	return nil
}

// backSequenceOf reads the subject of a waiting copy, which ends in the [delivery.id] of the message that has failed.
// It returns that message's sequence, if the back consumer had delivered it.
func backSequenceOf(subject string) (sequence uint64, fromBack bool) {
	id, fromBack := strings.CutPrefix(subject[strings.LastIndexByte(subject, '.')+1:], "b")
	digits, _, _ := strings.Cut(id, "-")
	sequence, err := strconv.ParseUint(digits, 10, 64)
	return sequence, fromBack && err == nil
}

// In a consumer's info, a message that has reached MaxDeliver or was terminated looks like an acknowledged one. So to
// monitor a service that uses another client, the driver counts the server's advisories about its failures.

const (
	// An advisory's subject ends in CONSUMER.KIND.STREAM.NAME. These prefixes are for every kind, and for a nak (a
	// negative acknowledgement, which asks for a redelivery).
	anyAdvisoryPrefix = advisoryPrefix + "CONSUMER.*."
	nakPrefix         = advisoryPrefix + "CONSUMER.MSG_NAKED."

	// advisoryHistory is how long the counts are kept.
	advisoryHistory = 2 * time.Minute
)

// advisoryCounter counts the recent advisories of one consumer, in buckets of a second.
type advisoryCounter struct {
	denied bool // this user may not subscribe to them

	mu      sync.Mutex
	seconds []advisorySecond
	hasNaks bool // a nak was ever seen
}

type advisorySecond struct {
	at              time.Time
	naks, abandoned int64 // abandoned: terminated, or at MaxDeliver
}

// advisoryCounterOf returns the counter for subject. The first call subscribes, for as long as the connection lasts. A
// missing permission is no error: the counter is then marked as denied, and stays empty.
func (c *conn) advisoryCounterOf(ctx context.Context, subject string) (*advisoryCounter, error) {
	c.advisoriesMu.Lock()
	defer c.advisoriesMu.Unlock()
	if known := c.advisories[subject]; known != nil {
		return known, nil
	}
	counter := &advisoryCounter{}
	subscription, err := c.nc.Subscribe(subject, counter.add)
	if err != nil {
		return nil, classify("subscribe to advisories", err)
	}
	err = c.checkSubscribePermission(ctx, subject)
	counter.denied = errors.Is(err, broker.ErrPermission)
	if err != nil && !counter.denied {
		_ = subscription.Unsubscribe()
		return nil, err
	}
	c.advisories[subject] = counter
	return counter, nil
}

// add counts one advisory. Whenever it begins a new bucket, it drops those that are too old.
func (a *advisoryCounter) add(m *nats.Msg) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.seconds) == 0 || time.Since(a.seconds[len(a.seconds)-1].at) >= time.Second {
		a.seconds = slices.DeleteFunc(a.seconds, func(s advisorySecond) bool { return time.Since(s.at) > advisoryHistory })
		a.seconds = append(a.seconds, advisorySecond{at: time.Now()})
	}
	last := &a.seconds[len(a.seconds)-1]
	switch {
	case strings.HasPrefix(m.Subject, nakPrefix):
		last.naks++
		a.hasNaks = true
	case strings.HasPrefix(m.Subject, maxDeliveriesPrefix):
		last.naks-- // naks stands for redeliveries, and the message's final nak causes none
		last.abandoned++
	case strings.HasPrefix(m.Subject, terminatedPrefix):
		last.abandoned++
	}
}

// count returns how many deliveries were repeated, and how many messages were given up, in the period that ends at
// end.
func (a *advisoryCounter) count(info *jetstream.ConsumerInfo, end time.Time, period time.Duration) (repeated, abandoned int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, bucket := range a.seconds {
		if age := end.Sub(bucket.at); age >= 0 && age < period+time.Second { // at is the start of a bucket's second
			repeated += bucket.naks
			abandoned += bucket.abandoned
		}
	}
	// A client that never naks lets its failures time out. That has no advisory, and with a subject filter the sequences
	// do not show it either. So estimate that each message which keeps failing is repeated once in each AckWait.
	cfg := info.Config
	neverNaks := !a.hasNaks && !a.denied // without the permission, naks would go unseen
	hasFixedWait := len(cfg.BackOff) == 0 && cfg.AckWait > 0
	if neverNaks && hasFixedWait {
		looping := min(info.NumRedelivered, info.NumAckPending) // at most so many are both repeated and unfinished
		repeated = int64(math.Ceil(float64(looping) * period.Seconds() / cfg.AckWait.Seconds()))
	}
	return max(repeated, 0), abandoned // add may have subtracted a nak that was never sent, or is outside the period
}

// addAdvisories lets totals report the recent failures of a consumer that uses another client. subject matches all of
// that consumer's advisories.
func (c *conn) addAdvisories(ctx context.Context, totals *flow.Sample, subject string, info *jetstream.ConsumerInfo) error {
	counter, err := c.advisoryCounterOf(ctx, subject)
	if err != nil {
		return err
	}
	now := time.Now()
	totals.Recent = func(within time.Duration) (int64, int64) { return counter.count(info, now, within) }
	if counter.denied {
		totals.Warning = "failures may count as done, because this user may not subscribe to " + subject
	}
	return nil
}
