package kafka

// This file builds the copies that an operator's commands publish, such as the replay of a dead letter. The message
// comes from a scan of a topic, from a file, or from the failure store.
//
// A record's position is the topic, partition and offset at which Holdfast first read it. Its source is the
// application's topic in which it failed, and its home is the partition of the source to which its copy belongs. The
// home is only written down (record.home) if it differs from the position, as for a record that was first read in
// another library's dead-letter topic. A capture is Holdfast's failure headers.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/driver/subscribers"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// copyPublisherWindow is the most copies that wait for their confirmation at once.
const copyPublisherWindow = 256

var errNoReplies = unsupported("a reply")

// OpenCopyPublisher implements [broker.Drainer]. It returns a publisher of copies of stored messages.
func (b *Broker) OpenCopyPublisher(ctx context.Context) (broker.CopyPublisher, error) {
	return sift.NewCopyPublisher(ctx, &copyBuilder{broker: b}, copyPublisherWindow), nil
}

// copyBuilder makes an operator's copies, for one goroutine. Its methods for [sift.CopyBuilder] start to send each copy
// at once, so that the copies keep the order of the calls. The Publish function that they return waits for the outcome.
type copyBuilder struct {
	broker  *Broker
	targets sift.TargetCache[destination]
	members sift.TargetCache[groupMembers]

	// groupIsOptional is set for [Broker.Publish], which needs no right to describe the
	// target's group. So membersOf takes a denial for a group without members.
	groupIsOptional bool

	readers subscribers.Cache // for checkNewRecordRead
}

// resolve returns the topic for a target. The key does not affect that, so it is left out of the cache.
func (c *copyBuilder) resolve(ctx context.Context, t broker.Target) (destination, error) {
	t.Key = ""
	return c.targets.Get(t, func() (destination, error) { return c.broker.cluster.resolveTarget(ctx, t) })
}

// membersOf returns the members of a group. The cache only takes targets as keys, so the name is wrapped in one.
func (c *copyBuilder) membersOf(ctx context.Context, group string) (groupMembers, error) {
	return c.members.Get(broker.Target{Queue: group}, func() (groupMembers, error) {
		members, err := c.broker.cluster.describeMembers(ctx, group)
		if c.groupIsOptional && errors.Is(err, broker.ErrPermission) {
			return members, nil // dropped here, because the cache keeps no errors and each record would ask again
		}
		return members, err
	})
}

// checkRead refuses a copy that nobody would read. Only Holdfast's consumers read a group's retry topic, so that is the
// case if all members that consume the source use another client.
func (c *copyBuilder) checkRead(ctx context.Context, t broker.Target, to destination, r record) error {
	src, needsReader := retriedSource(t, to, r)
	if !needsReader {
		return nil
	}
	members, err := c.membersOf(ctx, src.group) // without members, as after an error, why is empty
	if why := members.unreadRetries(src, to.name); why != "" {
		return fmt.Errorf("kafka: %s: %w", why, broker.ErrUnrouted)
	}
	return err
}

// checkNewRecordRead is checkRead for a producer's record, which also goes if the group cannot be described.
func (c *copyBuilder) checkNewRecordRead(ctx context.Context, t broker.Target, to destination, r record) error {
	src, needsReader := retriedSource(t, to, r)
	if !needsReader {
		return nil
	}
	return c.readers.Check(ctx, src.String(), func(ctx context.Context) error {
		members, err := c.broker.cluster.describeMembers(ctx, src.group)
		if why := members.unreadRetries(src, to.name); why != "" {
			return fmt.Errorf("kafka: %s: %w", why, optional.ErrNoSubscriber)
		}
		return err
	})
}

// retriedSource returns the topic and group to which r belongs, if it goes to a group's retry topic.
func retriedSource(t broker.Target, to destination, r record) (src source, toRetryTopic bool) {
	topic, group, isGroup := strings.Cut(t.Queue, "/")
	if to.sources != nil { // the group reads a list of topics, so the record says which is its source
		topic = parsePartition(cmp.Or(r.home, r.position)).topic
	}
	return source{topic, group}, isGroup && to.kind == retryTopic
}

// build returns the record to publish for a. r is the stored record, and m is the same as an operator sees it. With
// a.Fresh the copy starts again: of its failures it keeps only the history that people read.
func (c *copyBuilder) build(ctx context.Context, r record, m *broker.Stored, a broker.Action) (*kgo.Record, error) {
	a.Target.Queue = c.broker.QueueName(ctx, a.Target.Queue) // a list or a pattern of topics becomes */GROUP
	to, err := c.resolve(ctx, a.Target)
	if err != nil {
		return nil, err
	}
	fromAppTopic := c.broker.names.kindOf(m.Queue) == appTopic // such as another library's dead-letter topic
	if a.Fresh {
		history := m.History(a.Target) // failure headers without counts
		if fromAppTopic {
			// A dead letter's timestamp counts as the time of its failure. If the copy kept it and failed too, it would
			// pass for the time of that new failure.
			r.timestamp = time.Time{}
			// Exchange is the topic of origin. m names the dead-letter topic, because it was read there.
			history.Origin.Exchange = targetTopic(m.Message, r, a.Target)
		}
		r = freshRecord(r, m).withCapture(history)
	} else if fromAppTopic {
		// Anybody could have written r's failure headers, and in the driver's own topics they would be trusted. So
		// replace them by m.Capture, which for such a topic has only their history, and no counts.
		r = r.withCapture(m.Capture)
	}
	for _, name := range slices.Sorted(maps.Keys(a.Stamp)) { // extra headers, such as the replay's id
		r = r.with(name, a.Stamp[name])
	}
	r, home := withKeyAndHome(r, m.Message, a)
	r, err = to.withHome(r, m.Message) // a retry topic that several sources share needs r to name one of them
	if err == nil {
		err = c.checkRead(ctx, a.Target, to, r)
	}
	if err != nil {
		return nil, err
	}
	out := to.addressAt(r, home)
	if err := c.broker.checkPlacement(ctx, to, out); err != nil {
		return nil, err
	}
	return out, nil
}

// withKeyAndHome gives r the target's key, if that is a new one, and returns r with its home. With a new key, the
// partitioner chooses the home's partition. The exception is a.Claimed.Key, the key that the original had according to
// another library's headers: that key still belongs in the original's partition.
func withKeyAndHome(r record, m *broker.Message, a broker.Action) (record, partitionID) {
	home := firstPartition(m, r, a.Target)
	if key := a.Target.Key; key != "" && key != m.Origin.Key {
		r.key = keyBytes(key)
		if key != a.Claimed.Key {
			home.index = partitionByKey
		}
	}
	if home != parsePartition(r.position) {
		r.home = home.String()
	}
	return r, home
}

// freshRecord returns r as it was before it failed: without the failure headers of Holdfast and of other libraries, and
// without the record of the failure that some libraries put into the body. It also drops the headers with common names
// that such a library adds (added). A record that Holdfast has parked keeps those, because it already had them when its
// handler got it.
func freshRecord(r record, m *broker.Stored) record {
	if body := m.FreshBody(); !bytes.Equal(body, m.Message.Body) {
		r.value = append([]byte{}, body...) // never nil, which would make it a tombstone
	}
	var added []string
	if m.Capture == nil || m.Capture.Reason == "" { // only a parked record has a reason
		added = dlqformat.AddedFields(m.Message.Headers, m.Message.Formats.Custom())
	}
	return r.without(func(name string) bool { return broker.FailureFieldOf(m.Message, name) || slices.Contains(added, name) })
}

// failedRecordOf returns the position at which m has failed, as the library that dead-lettered it has recorded it.
func failedRecordOf(m *broker.Message) dlqformat.KafkaSource {
	return dlqformat.DeadLetter{Headers: m.Headers, Body: m.Body, Custom: m.Formats.Custom()}.KafkaSource()
}

// firstPartition returns the partition that a record had in its source. A copy keeps it, because the record's producer
// may hash keys differently.
func firstPartition(m *broker.Message, r record, target broker.Target) partitionID {
	first := parsePartition(cmp.Or(r.home, r.position))
	if topic, _, _ := strings.Cut(cmp.Or(target.Queue, target.Exchange), "/"); first.topic == topic {
		return first
	}
	// It was first read in a topic other than the target's, such as a dead-letter topic. The headers of the library that
	// put it there may name its source. If they name no partition, that is negative, and the key chooses one.
	from := failedRecordOf(m)
	if from.Topic != "" && from.Partition <= math.MaxInt32 {
		return partitionID{from.Topic, int32(max(from.Partition, partitionByKey))}
	}
	return first
}

// targetTopic returns the source to which a copy for target belongs. If the target is a list or a pattern of topics,
// only the record can say which one that is.
func targetTopic(m *broker.Message, r record, target broker.Target) string {
	topic, _, _ := strings.Cut(cmp.Or(target.Queue, target.Exchange), "/")
	if (source{topic: topic}).isMultiTopic() {
		return firstPartition(m, r, target).topic
	}
	return topic
}

func (c *copyBuilder) Copy(ctx context.Context, m *broker.Stored, a broker.Action) (sift.PreparedCopy, error) {
	if err := refuseInPlace(m); err != nil {
		return sift.PreparedCopy{}, err
	}
	out, err := c.build(ctx, restoreRecord(m), m, a)
	if err != nil {
		return sift.PreparedCopy{}, err
	}
	return sift.PreparedCopy{Publish: c.broker.producer.beginSend(ctx, out)}, nil
}

func (*copyBuilder) Reply(context.Context, *broker.Stored, *broker.Reply) (sift.PreparedCopy, error) {
	return sift.PreparedCopy{}, errNoReplies
}

// Return prepares an unchanged copy of m for m.Queue, the dead-letter or parked topic from which it once came. The copy
// gets the header [broker.HeaderImported], whose value mark identifies the operation that put it back. If the record is
// too large with that header, it is sent again without.
func (c *copyBuilder) Return(ctx context.Context, m *broker.Stored, mark string) (sift.PreparedCopy, error) {
	to, err := c.resolve(ctx, broker.Target{Queue: m.Queue})
	if err = cmp.Or(refuseInPlace(m), err); err != nil {
		return sift.PreparedCopy{}, err
	}
	r := restoreRecord(m)
	await := c.broker.producer.beginSend(ctx, to.address(r.with(broker.HeaderImported, mark)))
	return sift.PreparedCopy{Publish: func() error {
		if err := await(); !isTooLarge(err) {
			return err
		}
		if to.kind == appTopic {
			// Save more room: the position and the timestamp would each be written as a header, which the record did
			// not have when it last fitted into this topic. In the driver's own topics it always had them.
			r.position = ""
			r.timestamp = time.Time{}
		}
		return c.broker.producer.sendAndWait(ctx, to.address(r))
	}}, nil
}

// The keys of [broker.Stored].Native.
const (
	// nativeEmptyKey is set if the key is empty rather than null.
	nativeEmptyKey    = dlqformat.KafkaEmptyKey
	nativeHome        = "home"         // see headerHome
	nativeUnordered   = "unordered"    // see headerUnordered
	nativeHeaderOrder = "header-order" // the names of the producer's headers, escaped and separated by spaces
)

// nativeFields returns what a [broker.Message] cannot express about r, so that restoreRecord can rebuild it. For one, a
// message's headers are a map, and so have no order.
func nativeFields(r record) map[string]string {
	native := map[string]string{}
	if r.key != nil && len(r.key) == 0 {
		native[nativeEmptyKey] = "true"
	}
	if r.home != "" {
		native[nativeHome] = r.home
	}
	if r.isUnordered {
		native[nativeUnordered] = "true"
	}
	var order []string
	for _, h := range r.headers {
		if !strings.HasPrefix(h.Key, broker.HeaderPrefix) {
			order = append(order, url.QueryEscape(h.Key))
		}
	}
	if len(order) > 1 { // a single header has no order to lose
		native[nativeHeaderOrder] = strings.Join(order, " ")
	}
	return native
}

// restoreRecord rebuilds the record of a stored message, which an operator may have edited.
func restoreRecord(m *broker.Stored) record {
	r := recordOf(m.Message, m.Message.Origin.Key)
	r.home = cmp.Or(m.Native[nativeHome], r.home)
	r.isUnordered = m.Native[nativeUnordered] != ""
	if r.key == nil && m.Native[nativeEmptyKey] != "" {
		r.key = []byte{}
	}
	// Restore the order of the headers: each name in order takes the next unused header of that name, if there is one.
	// The names of all present headers are appended to the saved order, so that those which it does not list come last.
	byName := map[string][]kgo.RecordHeader{}
	order := strings.Fields(m.Native[nativeHeaderOrder])
	for _, h := range r.headers {
		name := url.QueryEscape(h.Key)
		byName[name] = append(byName[name], h)
		order = append(order, name)
	}
	r.headers = nil
	for _, name := range order {
		if unused := byName[name]; len(unused) > 0 {
			r.headers = append(r.headers, unused[0])
			byName[name] = unused[1:]
		}
	}
	return r
}
