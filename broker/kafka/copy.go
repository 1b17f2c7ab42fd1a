package kafka

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// leanText is how much of an error's text a copy keeps if its topic has no room for more.
const leanText = 200

// storeCopy publishes the copy of a settlement. done must not block.
func (d *delivery) storeCopy(set broker.Settlement, done func(error)) {
	if set.Capture != nil {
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
		partition = 1 + slices.Index(s.sub.Rungs, set.Delay)
		delay = set.Delay
	}
	r := readRecord(d.raw, d.partition.kind).withCapture(set.Capture)
	if d.topic != parsePartition(cmp.Or(r.home, r.position)).topic && s.topology.several() {
		r.home = partitionID{d.topic, partitionByKey}.String()
	}
	return r.wrapped(s.topology.own[kind].name, int32(partition), delay)
}

// storeLargeCopy deals with a copy that its topic has refused for its size. The source's limit may have been raised, or its
// producer may compress better. So the topic's limit goes up if that is allowed, and otherwise the texts shrink.
func (d *delivery) storeLargeCopy(set broker.Settlement) error {
	b, out := d.session.broker, d.buildCopy(set)
	needed := recordSize(out) + copyHeadroom
	raised := b.cluster.raiseMaxBytes(b.ctx, out.Topic, needed) == nil
	if c := set.Capture; !raised && c != nil {
		c.Error = fingerprint.Shorten(c.Error, leanText)
		c.FirstError = fingerprint.Shorten(c.FirstError, leanText)
		c.Cause = ""
		out = d.buildCopy(set)
	}
	err := b.producer.sendAndWait(b.ctx, out)
	switch {
	case raised, !isTooLarge(err): // a new limit takes a moment to apply, and the caller tries again
		return err
	case set.Fate != broker.FatePark:
		return unsupported("a copy that is larger than max.message.bytes of topic %s", out.Topic)
	}
	return &setupError{err, []string{maxBytesCommand(out.Topic, needed)}}
}
