package kafka

// To retry, hold or park a record, a consumer writes a copy of it to the queue's retry, hold or parked topic, and only
// then commits past the original. A [broker.Settlement] says which of them to do (Fate), and has the failure headers
// for the copy (Capture).

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// shortErrorLength is the length to which a copy's error texts are cut if its topic has no room for more.
const shortErrorLength = 200

// storeCopy publishes the copy that a settlement asks for, and calls done with the outcome. done must not block.
func (d *delivery) storeCopy(set broker.Settlement, done func(error)) {
	if set.Capture != nil {
		// A driver must not keep the caller's Capture, and storeLargeCopy may change it.
		set.Capture = new(*set.Capture)
	}
	d.session.copies.add(d.buildCopy(set), d.session.copyBatchSize(), func(err error) {
		if isTooLarge(err) {
			go func() { done(d.storeLargeCopy(set)) }()
			return
		}
		done(err)
	})
}

// buildCopy returns the record to publish. A copy that only goes back to its queue is for the retry partition that has
// no delay. The partitions after that one are for the delays of the backoff schedule (Rungs), in order.
func (d *delivery) buildCopy(set broker.Settlement) *kgo.Record {
	s := d.session
	kind, partition, delay := retryTopic, replayPartition, time.Duration(0)
	switch set.Fate {
	case broker.FatePark:
		kind = parkedTopic
	case broker.FateHold:
		kind = holdTopic
		delay = s.sub.Hold
	case broker.FateDelay:
		partition = 1 + slices.Index(s.sub.Rungs, set.Delay) // after replayPartition
		delay = set.Delay
	}
	r := readRecord(d.raw, d.partition.kind).withCapture(set.Capture)
	// A queue of several topics must know to which of them a copy belongs. Add that as r.home, unless r.home or
	// r.position (where it was first read) names the topic already.
	if d.topic != parsePartition(cmp.Or(r.home, r.position)).topic && s.topology.isMultiTopic() {
		r.home = partitionID{d.topic, partitionByKey}.String()
	}
	return r.wrapped(s.topology.own[kind].name, int32(partition), delay)
}

// storeLargeCopy publishes a copy again that its topic has refused for its size. The source topic's limit may have been
// raised, or its producer may compress better. So storeLargeCopy raises the limit of the copy's topic if it may, and
// otherwise shortens the error texts.
func (d *delivery) storeLargeCopy(set broker.Settlement) error {
	b, out := d.session.broker, d.buildCopy(set)
	needed := recordSize(out) + copyHeadroom
	raised := b.cluster.raiseMaxBytes(b.ctx, out.Topic, needed) == nil
	if c := set.Capture; !raised && c != nil {
		c.Error = fingerprint.Shorten(c.Error, shortErrorLength)
		c.FirstError = fingerprint.Shorten(c.FirstError, shortErrorLength)
		c.Cause = ""
		out = d.buildCopy(set)
	}
	err := b.producer.sendAndWait(b.ctx, out)
	switch {
	case raised, !isTooLarge(err):
		return err // if a new limit does not apply yet, the caller tries again
	case set.Fate != broker.FatePark:
		return unsupported("a copy that is larger than max.message.bytes of topic %s", out.Topic)
	}
	return &setupError{err, []string{maxBytesCommand(out.Topic, needed)}}
}
