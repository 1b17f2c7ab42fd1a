package kafka

// A drain moves the records of a dead-letter or parked topic into the failure store. Kafka cannot delete one record. So
// once it is stored, a record of a parked topic, which is compacted, gets a tombstone. For a dead-letter topic its
// offset is noted in the driver's marks topic, as a mark (see scan_removals.go). The marks topic also has a flag for
// each topic that is drained. In this file, a queue is such a topic.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// maxIdlePoll is the longest pause between two polls of a quiet topic. A drain polls because a waiting fetch would
// block the connection that all drains share.
const maxIdlePoll = 2 * time.Second

// Drain implements [broker.Drainer]. It flags the topic as drained, and hands its records to keep, in batches that most
// bounds. It reads by offset and joins no group, so two drains may both hand over a record, with the same id
// ([broker.Stored].Ref).
func (b *Broker) Drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	q, err := b.backlogOf(ctx, queue) // looks the topic up
	if err == nil {
		err = b.removals.prepare(ctx, q) // checks that its records can be removed, before any is stored
	}
	if err == nil {
		err = b.setDrained(ctx, queue, true)
	}
	if err != nil {
		return err
	}
	return sift.Drain(ctx, b.newDrainReader(queue), most, keep)
}

// Drained implements [broker.Drainer].
func (b *Broker) Drained(ctx context.Context, queue string) (drained bool, err error) {
	err = b.marks.read(ctx, func(x *markIndex) { drained = x.flags[drainedMark+queue] })
	return drained, err
}

// Undrain implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	return b.setDrained(ctx, queue, false)
}

// setDrained writes the topic's flag, unless that is known to have this value already.
func (b *Broker) setDrained(ctx context.Context, queue string, drained bool) error {
	if is, err := b.Drained(ctx, queue); err == nil && is == drained {
		return nil
	}
	if err := b.marks.prepare(ctx); err != nil { // creates the marks topic if it is missing
		return err
	}
	return b.producer.sendAndWait(ctx, b.marks.mark(drainedMark+queue, drained))
}

// drainReader implements [sift.Queue] for a topic.
type drainReader struct {
	broker   *Broker
	topic    string
	next     map[logID]int64 // by partition: the first offset that was not read
	turn     int             // rotates the partition that is read first, so that a busy one cannot starve the others
	lastBusy time.Time       // when Fetch last saw unread offsets
}

func (b *Broker) newDrainReader(topic string) *drainReader {
	return &drainReader{broker: b, topic: topic, next: map[logID]int64{}, lastBusy: time.Now()}
}

// Fetch returns the next records that are not removed, until room is used up. Only if no partition has unread offsets,
// and idle says that the caller has nothing else to do, does it pause: for a tenth of the time for which the topic has
// been quiet, up to maxIdlePoll. So a topic is polled less often the longer it stays quiet.
func (d *drainReader) Fetch(ctx context.Context, room broker.Batch, idle bool) (list []waitingRecord, err error) {
	logs, err := d.broker.logs.list(ctx, d.topic) // the partitions, each ending at p.to; none after an error
	for _, p := range logs {
		// A topic that is deleted and made again gets a new id, and so new keys in d.next. If the cluster has no topic
		// ids, the sign used here is that the partition now ends before what was read.
		if !p.hasTopicID() && d.next[p.logID] > p.to {
			d.next[p.logID] = 0
		}
	}
	logs = slices.DeleteFunc(logs, func(p *partitionLog) bool { return d.next[p.logID] >= p.to })
	if len(logs) == 0 {
		if idle && err == nil {
			wait.Sleep(ctx, min(time.Since(d.lastBusy)/10, maxIdlePoll))
		}
		return nil, err
	}
	if err := d.broker.removals.load(ctx, logs); err != nil { // sets each p.gone to the removed offsets
		return nil, err
	}
	d.turn = (d.turn + 1) % len(logs)
	d.lastBusy = time.Now()
	for _, p := range slices.Concat(logs[d.turn:], logs[:d.turn]) {
		// waitingIn skips the offsets in p.gone. Add those that earlier calls have returned.
		p.gone.add(0, d.next[p.logID])
		for r, err := range d.broker.logs.waitingIn(ctx, p) {
			if err != nil {
				return list, err
			}
			// Removing r marks the offsets from gapFrom up to r's. A drain removes in order, so that can be all of them.
			r.gapFrom = 0
			list = append(list, r)
			d.next[p.logID] = r.Offset + 1
			room.Bytes -= len(r.Value)
			if len(list) >= room.Messages || room.Bytes <= 0 {
				return list, nil
			}
		}
		d.next[p.logID] = p.to // the offsets after the last record were removed, or have none
	}
	return list, nil
}

// Read returns r as a message. Its Ref identifies the record, also if the topic is made again and repeats its offsets.
// The topic's id ensures that, or else the record's timestamp.
func (d *drainReader) Read(_ context.Context, r waitingRecord) (*broker.Stored, error) {
	m := d.broker.formats.Attach(r.stored(d.topic))
	m.Ref = fmt.Sprintf("%x-%d-%d", r.log.topicID, r.Partition, r.Offset)
	m.Redelivered = true // a drain may have read it before, and Kafka does not say
	if !r.log.hasTopicID() {
		m.Ref += fmt.Sprint("-", r.Timestamp.UnixMilli())
	}
	return m, nil
}

func (d *drainReader) Remove(_ context.Context, list []waitingRecord) error {
	return d.broker.removals.remove(list)
}

// Close has nothing to give back, because reading leaves the records in their topic.
func (*drainReader) Close([]waitingRecord) {}
