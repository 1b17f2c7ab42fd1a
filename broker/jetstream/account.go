package jetstream

// This file lists the streams and consumers of a NATS account.

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go/jetstream"
)

// accountIndex lists an account's streams and consumers, and asks the server for each list only once. Its methods do
// not lock: callers that run in parallel must hold the mutex resolving.
type accountIndex struct {
	conn      *conn
	names     names
	streams   []*jetstream.StreamInfo              // the users' streams; nil until they are listed
	buckets   []*jetstream.StreamInfo              // the streams of key-value and object stores; listed with the others
	consumers map[string][]*jetstream.ConsumerInfo // by stream

	allListed bool // unlistedStreams has found that no stream is silent

	resolving sync.Mutex
}

func (b *Broker) newAccountIndex(c *conn) *accountIndex {
	return &accountIndex{conn: c, names: b.names, consumers: map[string][]*jetstream.ConsumerInfo{}}
}

// isUserStream reports whether a stream has an application's messages. That excludes Holdfast's streams in any
// namespace, key-value and object buckets, and the server's streams for MQTT.
func (n names) isUserStream(cfg jetstream.StreamConfig) bool {
	// The streams of other namespaces have other names, and are recognised by the description that Holdfast gives them.
	isHoldfasts := cfg.Name == n.workStream() || cfg.Name == n.parkedStream() || strings.HasPrefix(cfg.Description, "Holdfast: ")
	return !isBucket(cfg) && !isHoldfasts && !strings.HasPrefix(cfg.Name, "$MQTT")
}

// isBucket reports whether the stream backs a key-value store ($KV) or an object store ($O).
func isBucket(cfg jetstream.StreamConfig) bool {
	return slices.ContainsFunc(cfg.Subjects, func(s string) bool { return strings.HasPrefix(s, "$KV.") || strings.HasPrefix(s, "$O.") })
}

func (c *conn) listStreams(ctx context.Context) ([]*jetstream.StreamInfo, error) {
	return request(ctx, c, "list the streams", "STREAM.LIST", func(ctx context.Context) (all []*jetstream.StreamInfo, err error) {
		list := c.js.ListStreams(ctx)
		for info := range list.Info() {
			all = append(all, info)
		}
		return all, list.Err()
	})
}

// userStreams returns the streams that have applications' messages. Its first call fills x.streams and x.buckets.
func (x *accountIndex) userStreams(ctx context.Context) ([]*jetstream.StreamInfo, error) {
	if x.streams != nil {
		return x.streams, nil
	}
	all, err := x.conn.listStreams(ctx)
	if err != nil {
		return nil, err
	}
	x.streams = []*jetstream.StreamInfo{} // not nil, so that an empty list is remembered too
	for _, info := range all {
		if x.names.isUserStream(info.Config) {
			x.streams = append(x.streams, info)
		} else if isBucket(info.Config) {
			x.buckets = append(x.buckets, info)
		}
	}
	return x.streams, nil
}

// unlistedStreams returns an error for each stream that exists but does not answer. A cluster omits such a stream from
// STREAM.LIST, but includes it in STREAM.NAMES. Call userStreams first.
func (x *accountIndex) unlistedStreams(ctx context.Context) error {
	if x.conn.nc.ConnectedClusterName() == "" || x.allListed { // only a cluster omits streams
		return nil
	}
	all, err := request(ctx, x.conn, "list the streams' names", "STREAM.NAMES", func(ctx context.Context) (all []string, err error) {
		list := x.conn.js.StreamNames(ctx)
		for name := range list.Name() {
			all = append(all, name)
		}
		return all, list.Err()
	})
	for _, name := range all {
		if !slices.ContainsFunc(x.streams, func(s *jetstream.StreamInfo) bool { return s.Config.Name == name }) {
			_, failed := x.conn.stream(ctx, name) // a stream that answers, such as a bucket, adds no error
			err = errors.Join(err, failed)
		}
	}
	x.allListed = err == nil
	return err
}

// consumersOf returns the consumers of the stream with that name.
func (x *accountIndex) consumersOf(ctx context.Context, name string) ([]*jetstream.ConsumerInfo, error) {
	if known, ok := x.consumers[name]; ok {
		return known, nil
	}
	stream, err := x.conn.stream(ctx, name)
	if err != nil {
		return nil, err
	}
	all, err := x.conn.listConsumers(ctx, stream)
	if err == nil {
		x.consumers[name] = all
	}
	return all, err
}

func (c *conn) listConsumers(ctx context.Context, stream jetstream.Stream) ([]*jetstream.ConsumerInfo, error) {
	name := stream.CachedInfo().Config.Name
	return request(ctx, c, "consumers of "+name, "CONSUMER.LIST."+name, func(ctx context.Context) (all []*jetstream.ConsumerInfo, err error) {
		list := stream.ListConsumers(ctx)
		for info := range list.Info() {
			all = append(all, info)
		}
		return all, list.Err()
	})
}

// serviceConsumers returns the consumers in which an application's messages may have failed: the durable ones, those
// that may have stopped delivering a message because it has reached their MaxDeliver, and the one that queue names. It
// searches the stream of queue, or all streams if queue is empty. With an error, it returns what it has found.
func (x *accountIndex) serviceConsumers(ctx context.Context, queue string) ([]*jetstream.ConsumerInfo, error) {
	streams, err := x.userStreams(ctx)
	if err != nil {
		return nil, err
	}
	return x.serviceConsumersIn(ctx, streams, queue)
}

// serviceConsumersIn is serviceConsumers for a given list of streams.
func (x *accountIndex) serviceConsumersIn(ctx context.Context, streams []*jetstream.StreamInfo, queue string) (found []*jetstream.ConsumerInfo, err error) {
	for _, s := range streams {
		isOtherStream := queue != "" && s.Config.Name != streamOf(queue)
		if s.State.Consumers == 0 || isOtherStream {
			continue
		}
		all, failed := x.consumersOf(ctx, s.Config.Name)
		err = errors.Join(err, failed)
		for _, info := range all {
			if isDurable(info) || mayExhaust(info) || sourceOf(info).String() == queue {
				found = append(found, info)
			}
		}
	}
	return found, err
}

// isDurable reports whether the consumer has a durable name, or is never deleted for inactivity.
func isDurable(info *jetstream.ConsumerInfo) bool {
	return info.Config.Durable != "" || info.Config.InactiveThreshold == 0
}

func sourceOf(info *jetstream.ConsumerInfo) source { return source{info.Stream, info.Name} }

// filtersOf returns the subjects that a consumer reads.
func filtersOf(cfg jetstream.ConsumerConfig) []string {
	switch {
	case cfg.FilterSubject != "":
		return []string{cfg.FilterSubject}
	case len(cfg.FilterSubjects) > 0:
		return cfg.FilterSubjects
	}
	return []string{">"} // the wildcard for all subjects
}

// subjectCounts returns how many messages a stream has under each subject that matches filter.
func (c *conn) subjectCounts(ctx context.Context, stream jetstream.Stream, filter string) (map[string]uint64, error) {
	name := stream.CachedInfo().Config.Name
	info, err := request(ctx, c, "count in stream "+name, "STREAM.INFO."+name, func(ctx context.Context) (*jetstream.StreamInfo, error) {
		return stream.Info(ctx, jetstream.WithSubjectFilter(filter))
	})
	if err != nil {
		return nil, err
	}
	return info.State.Subjects, nil
}

// Sources lists the durable consumers of all streams, as STREAM/CONSUMER. If only a part of the search fails, it returns
// queues and an error.
func (b *Broker) Sources(ctx context.Context) (queues []string, err error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	x := b.newAccountIndex(c)
	all, err := x.serviceConsumers(ctx, "")
	for _, info := range all {
		if isDurable(info) {
			queues = append(queues, sourceOf(info).String())
		}
	}
	return queues, errors.Join(err, x.unlistedStreams(ctx))
}

// unreadStreams leaves out mirrors, which are copies.
func (b *Broker) unreadStreams(ctx context.Context) (map[string]int64, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	streams, err := b.newAccountIndex(c).userStreams(ctx)
	unread := map[string]int64{}
	for _, s := range streams {
		if s.State.Consumers == 0 && s.State.Msgs > 0 && s.Config.Mirror == nil {
			unread[s.Config.Name] = int64(s.State.Msgs)
		}
	}
	return unread, err
}

// SourcesOf is [Broker.Sources] for one stream, and asks about no other. It returns none if there is no such stream.
func (b *Broker) SourcesOf(ctx context.Context, name string) (queues []string, err error) {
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
		if isDurable(info) {
			queues = append(queues, sourceOf(info).String())
		}
	}
	return queues, err
}
