package jetstream

// This file searches an account for the queues in which failed messages wait: Holdfast's own, and the dead letters of
// services that use another client.

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// maxSampled is the most dead letters of a stream that are read to learn where they have failed.
const maxSampled = 100

// FailureQueues implements [broker.FailureQueueFinder]. queue is STREAM/CONSUMER, a stream for all its consumers, or
// empty. Beside Holdfast's own queues it finds messages that have reached MaxDeliver, stored advisories and dead-letter
// streams.
func (b *Broker) FailureQueues(ctx context.Context, queue string) ([]broker.FailureQueue, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	f := &failureFinder{accountIndex: b.newAccountIndex(c), wanted: queue}
	f.appConsumers, err = f.serviceConsumers(ctx, queue) // it also lists the users' streams, into f.streams
	errSilentStreams := f.unlistedStreams(ctx)           // names those that exist, but are missing from that list
	err = errors.Join(err, errSilentStreams, f.addOwnQueues(ctx))
	// Buckets (key-value and object stores) are not searched. For a wanted consumer of one, addBuckets adds a stand-in
	// queue that reports itself as incomplete. A search of all queues leaves that warning to BlindSpots.
	if queue != "" {
		err = errors.Join(err, f.addBuckets(ctx, b))
	}
	isWanted := func(info *jetstream.ConsumerInfo) bool { return f.wants(sourceOf(info).String()) }
	if queue != "" && !slices.ContainsFunc(f.appConsumers, isWanted) {
		return f.found, err // no such consumer was found, so no stream is searched for its dead letters
	}
	for _, info := range f.appConsumers {
		if s := sourceOf(info).String(); mayExhaust(info) && f.wants(s) {
			f.found = append(f.found, broker.FailureQueue{Queue: s + exhaustedSuffix, Sources: []string{s}})
		}
	}
	for _, info := range f.streams {
		err = errors.Join(err, f.addStream(ctx, info))
	}
	return f.found, err
}

// failureFinder holds the state of one search.
type failureFinder struct {
	*accountIndex
	wanted       string                    // the argument of FailureQueues
	appConsumers []*jetstream.ConsumerInfo // the applications' consumers in which messages may have failed
	found        []broker.FailureQueue
}

// wants reports whether the search covers queue, which is STREAM/CONSUMER or a stream. On either side, a stream matches
// all its consumers.
func (f *failureFinder) wants(queue string) bool {
	if f.wanted == "" || f.wanted == queue {
		return true
	}
	return f.wanted == streamOf(queue) || streamOf(f.wanted) == queue
}

// addOwnQueues adds Holdfast's own queues. It finds them by the subjects in Holdfast's streams, because failed messages
// may outlive their consumer.
func (f *failureFinder) addOwnQueues(ctx context.Context) error {
	queues := map[string]queueRef{}
	// An empty parked queue has no subject in the streams. But each source that Holdfast has read has one, and its back
	// consumer names that source.
	backs, err := f.consumersOf(ctx, f.names.workStream())
	if isAny(err, broker.ErrMissing, broker.ErrPermission) { // without this list, only empty queues are missed
		err = nil
	}
	var subjects []string
	for _, back := range backs {
		subjects = append(subjects, back.Config.FilterSubject)
	}
	filterByStream := map[string]string{
		f.names.parkedStream(): f.names.parkedSubject(source{"*", "*"}),
		f.names.workStream():   f.names.ns + ".wait.>", // retries and holds; ns is the namespace
	}
	for name, filter := range filterByStream {
		stream, failed := f.conn.stream(ctx, name)
		if failed == nil {
			var counts map[string]uint64
			counts, failed = f.conn.subjectCounts(ctx, stream, filter)
			subjects = slices.AppendSeq(subjects, maps.Keys(counts))
		}
		if !errors.Is(failed, broker.ErrMissing) { // the streams are missing until Holdfast first needs them
			err = errors.Join(err, failed)
		}
	}
	for _, subject := range subjects {
		name := f.names.failureQueueOf(subject)
		if ref, ok := parseQueueRef(name); ok && f.wants(ref.String()) { // String names only its source
			queues[name] = ref
		}
	}
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		ref := queues[name]
		f.found = append(f.found, broker.FailureQueue{
			Queue: name, Sources: []string{ref.String()}, Parked: ref.kind == kindParked, Held: ref.kind == kindHold, Retries: ref.kind == kindRetry,
		})
	}
	return err
}

// failureQueueOf returns the queue whose existence a subject of Holdfast's streams shows, or "". A back subject shows
// that Holdfast reads the source, which therefore has a parked queue.
func (n names) failureQueueOf(subject string) string {
	switch tokens := strings.Split(strings.TrimPrefix(subject, n.ns+"."), "."); len(tokens) {
	case 3: // parked.STREAM.CONSUMER or back.STREAM.CONSUMER
		return tokens[1] + "/" + tokens[2] + parkedSuffix
	case 5: // wait.STREAM.CONSUMER.KIND.ID, where KIND is retry or hold
		return tokens[1] + "/" + tokens[2] + "." + tokens[3]
	}
	return ""
}

// addStream adds the dead-letter queue in a user's stream, if it has one that may concern the search.
func (f *failureFinder) addStream(ctx context.Context, info *jetstream.StreamInfo) error {
	name, err := f.deadLetterQueueIn(ctx, info)
	if name == "" {
		return err
	}
	sources, partial, err := f.sampleSources(ctx, name)
	// A consumer is a source too if the stream keeps its advisories, although none may have come yet.
	for _, consumer := range f.appConsumers {
		s := sourceOf(consumer)
		if matchesAny(info.Config.Subjects, s.advisorySubject(maxDeliveriesPrefix)) || matchesAny(info.Config.Subjects, s.advisorySubject(terminatedPrefix)) {
			sources = append(sources, s.String())
		}
	}
	isWholeStream := name == info.Config.Name
	hasAppSubjects := slices.ContainsFunc(info.Config.Subjects, func(subject string) bool { return !isSystemSubject(subject) })
	onlyAdvisories := isWholeStream && len(advisoryFilters(info.Config)) > 0 && !hasAppSubjects
	mayHaveWanted := f.wanted == "" || partial || slices.ContainsFunc(sources, f.wants)
	if mayHaveWanted || queuename.NamedAfter(name, streamOf(f.wanted)) { // as ORDERS_DLQ is after ORDERS
		// ByName says that it is only a guess that the queue has failures. For advisories, that is certain.
		f.found = append(f.found, broker.FailureQueue{Queue: name, Sources: slices.Compact(slices.Sorted(slices.Values(sources))), ByName: !onlyAdvisories})
	}
	return err
}

// deadLetterQueueIn returns STREAM if all of it is for failures, STREAM.dlq if a part is, and otherwise "".
func (x *accountIndex) deadLetterQueueIn(ctx context.Context, info *jetstream.StreamInfo) (string, error) {
	cfg := info.Config
	if cfg.Mirror != nil { // its dead letters are those of another stream
		return "", nil
	}
	if queuename.ForFailures(cfg.Name) { // such as ORDERS_DLQ
		return cfg.Name, nil
	}
	stream, err := x.conn.stream(ctx, cfg.Name)
	if err != nil {
		return "", err
	}
	deadFilters, err := x.deadSubjects(ctx, stream) // for advisories, and for subjects with a word such as dlq
	if err != nil {
		return "", err
	}
	if len(deadFilters) > 0 {
		if takesLiveMessages(cfg) {
			return cfg.Name + deadSubjectsSuffix, nil
		}
		return cfg.Name, nil
	}
	// No name suggests failures. But the first message may have the headers of a service's own dead-letter copy.
	first, err := (&sequenceRange{conn: x.conn, stream: stream, to: info.State.LastSeq}).next(ctx, 0)
	if first == nil {
		return "", err
	}
	// They record an error and the original subject. A copy that still has that subject is not set aside: it reaches
	// the same consumers again, as a retry does.
	if recorded := dlqformat.ReadNATSCopy(first.Header); recorded.Error != "" && recorded.Subject != first.Subject {
		return cfg.Name, nil
	}
	return "", nil
}

// takesLiveMessages reports whether anything but failures can get into a stream: from another stream, or by a subject
// that is neither the server's ($...) nor marked for dead letters.
func takesLiveMessages(cfg jetstream.StreamConfig) bool {
	isForFailures := func(subject string) bool { return isSystemSubject(subject) || deadSubjectFilter(subject) != "" }
	return len(cfg.Sources) > 0 || slices.ContainsFunc(cfg.Subjects, func(subject string) bool { return !isForFailures(subject) })
}

// sampleSources returns the queues in which the first dead letters have failed. partial says that it has not read them
// all.
func (x *accountIndex) sampleSources(ctx context.Context, queue string) (sources []string, partial bool, err error) {
	q, err := x.openDeadLetterStream(ctx, queue)
	if err != nil {
		return nil, false, err
	}
	seen := 0
	for l, err := range q.letters {
		if err != nil || seen == maxSampled {
			return sources, true, err
		}
		seen++
		// The reader gives each dead letter this header, if it can tell where the message has failed.
		if s := firstValue(l.raw.Header, dlqformat.JetStreamQueue); s != "" {
			sources = append(sources, s)
		}
	}
	return sources, false, nil
}
