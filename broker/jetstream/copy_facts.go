package jetstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// If the copies of a replay go to a user's stream that is at a limit, the server either refuses them (DiscardNew), or
// deletes old messages to make room (DiscardOld). This file tells the replay about those limits beforehand.
//
// Deleting an old message does harm if it is still "needed": a consumer has not acknowledged it, or it has failed. A
// stream with LimitsPolicy also keeps acknowledged messages, which are not needed. The other policies remove those.

const (
	// copyOverhead covers the headers that a replay adds, and what a stream counts for each record.
	copyOverhead = 512

	// neededInterval is how long a replay relies on one lookup of what the consumers of a stream have acknowledged.
	neededInterval = time.Second
)

// DescribeBacklog adds to target the limits that could lose messages while the queue's consumer is paused. Holdfast
// calls it before a pause.
func (b *Broker) DescribeBacklog(ctx context.Context, target *queues.Target) error {
	ref, ok := parseQueueRef(target.Name)
	if !ok {
		return missingQueueError(target.Name)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	consumer, err := c.consumerInfo(ctx, ref.source)
	if err != nil {
		return err
	}
	if consumer.Config.InactiveThreshold > 0 { // the server deletes a consumer that is unused for this long
		target.Expires = &consumer.Config.InactiveThreshold
	}
	cfg, err := c.streamConfig(ctx, ref.stream) // after an error, cfg is zero and adds no limit
	if cfg.MaxMsgs > 0 {
		target.MaxLength = &cfg.MaxMsgs
	}
	if cfg.MaxBytes > 0 {
		target.MaxBytes = &cfg.MaxBytes
	}
	if cfg.MaxMsgsPerSubject > 0 {
		target.Others = append(target.Others, fmt.Sprintf("the stream keeps at most %d of each subject", cfg.MaxMsgsPerSubject))
	}
	target.RefusesWhenFull = cfg.Discard == jetstream.DiscardNew
	return err
}

// InspectMessages returns a function that adds to facts the limits which the copy of a message would meet. Holdfast
// calls it before it replays each message.
func (b *Broker) InspectMessages() queues.InspectFunc {
	inspector := &copyInspector{
		router: router{broker: b}, needed: map[string]neededFrom{}, stuck: map[string]bool{},
		before: map[string]jetstream.StreamState{},
	}
	return func(ctx context.Context, m *broker.Stored, to broker.Target, facts *queues.Message) (err error) {
		inspector.conn, err = b.connection(ctx)
		if err != nil {
			return err
		}
		err = inspector.inspect(ctx, m, to, facts)
		if unreachable, ok := errors.AsType[*unreachableError](err); ok {
			facts.Unreachable = unreachable.why
		}
		// A missing or forbidden target does not fail the inspection. Publishing the copy will report it.
		if errors.Is(err, broker.ErrUnrouted) || broker.Permanent(err) {
			return nil
		}
		return err
	}
}

// copyInspector checks the copies of one replay against their streams, and caches what it has looked up.
type copyInspector struct {
	router                                  // finds the stream and the subject for a copy
	needed map[string]neededFrom            // by stream
	stuck  map[string]bool                  // by stream: it is full, and no consumer will make room; see isStuck
	before map[string]jetstream.StreamState // by stream: its state before the replay, for addHeadrooms
}

// neededFrom is the sequence of a stream's oldest needed message.
type neededFrom struct {
	sequence uint64
	readAt   time.Time
}

// inspect adds the facts about a copy of m that goes to a user's stream.
func (i *copyInspector) inspect(ctx context.Context, m *broker.Stored, target broker.Target, facts *queues.Message) error {
	// A target is either a queue that Holdfast reads, or a stream (Exchange) and a subject (Key). redirectCopy may turn
	// a queue into the latter, as for a service with another client. Only such a target has limits to check here.
	to, err := i.redirectCopy(ctx, target, m)
	if err != nil || to.Queue != "" || !validName(to.Exchange) {
		return err
	}
	if err := i.checkNoTransform(ctx, to.Exchange, to.Key); err != nil { // the stream would rewrite the subject
		return err
	}
	cfg := i.streams[to.Exchange].config                           // the check above has loaded it
	if err := i.checkNotBlocked(ctx, cfg, to.Key, m); err != nil { // it is full, and waiting would not help
		return err
	}
	facts.Capacities = i.capacities(cfg, m, to, facts.Growth)
	addSizeLimit(cfg, m, target, facts) // the stream's limit for a single message
	// A headroom says how many copies there was room for before the replay, in a stream that refuses them when full.
	return i.addHeadrooms(ctx, cfg, mostStoredSize(m, to.Key)+facts.Growth, facts)
}

// mostStoredSize is how many bytes a stream may count for the copy of m. The subject counts twice, because the copy's
// Nats-Msg-Id may contain it too.
func mostStoredSize(m *broker.Stored, subject string) int64 {
	return int64(2*len(subject) + headersSize(encodeHeaders(m.Message)) + len(m.Message.Body) + copyOverhead)
}

// capacities returns the limits at which a user's stream would delete a message for the copy of m, or would refuse the
// copy. growth is how many bytes an operator's edit adds to m.
func (i *copyInspector) capacities(cfg jetstream.StreamConfig, m *broker.Stored, to broker.Target, growth int64) (all []queues.Capacity) {
	// add appends a limit, unless its maximum is unset. cost is how much of it the copy takes, and used measures how
	// much of it the needed messages take.
	add := func(unit string, maximum, cost int64, used func(context.Context, *sequenceRange) (int64, error)) {
		free := func(ctx context.Context) (int64, error) {
			needed, err := i.neededRange(ctx, to.Exchange)
			if err != nil {
				return 0, err
			}
			n, err := used(ctx, needed)
			return maximum - n, err
		}
		if maximum > 0 {
			all = append(all, queues.Capacity{Queue: "stream " + to.Exchange, Limit: fmt.Sprint(maximum, " ", unit), Cost: cost, Free: free})
		}
	}
	if cfg.Discard == jetstream.DiscardOld {
		add("messages", cfg.MaxMsgs, 1, func(_ context.Context, r *sequenceRange) (int64, error) { return r.mostMessages(), nil })
		add("bytes", cfg.MaxBytes, mostStoredSize(m, to.Key)+growth, neededBytes)
	}
	// Without DiscardNewPerSubject, a limit per subject deletes old messages even in a stream with DiscardNew.
	if !cfg.DiscardNewPerSubject {
		add("of the subject "+to.Key, cfg.MaxMsgsPerSubject, 1, func(ctx context.Context, r *sequenceRange) (int64, error) {
			return neededOfSubject(ctx, r, to.Key, m)
		})
	}
	return slices.Concat(all, i.rejectingLimit(cfg), i.rejectingSubjectLimit(cfg, to.Key))
}

// rejectingLimit returns the MaxMsgs of a stream that refuses new messages at that limit, and in which no consumer
// makes room. For other streams it returns nil.
func (i *copyInspector) rejectingLimit(cfg jetstream.StreamConfig) []queues.Capacity {
	if cfg.Discard != jetstream.DiscardNew || !onlyGrows(cfg) || cfg.MaxMsgs <= 0 {
		return nil
	}
	free := func(ctx context.Context) (int64, error) {
		stream, err := i.conn.stream(ctx, cfg.Name)
		if err != nil {
			return 0, err
		}
		return cfg.MaxMsgs - int64(stream.CachedInfo().State.Msgs), nil
	}
	return []queues.Capacity{{Queue: "stream " + cfg.Name, Limit: fmt.Sprint(cfg.MaxMsgs, " messages"), Cost: 1, Free: free, Rejects: true}}
}

// onlyGrows reports whether neither an acknowledgement nor a copy removes a message from a stream with DiscardNew. A
// copy could do so by pushing out an older message of its subject.
func onlyGrows(cfg jetstream.StreamConfig) bool {
	return cfg.Retention == jetstream.LimitsPolicy && cfg.MaxMsgsPerSubject <= 0
}

// rejectingSubjectLimit is like rejectingLimit, for MaxMsgsPerSubject. It need not test that this is set, because the
// server allows DiscardNewPerSubject only then.
func (i *copyInspector) rejectingSubjectLimit(cfg jetstream.StreamConfig, subject string) []queues.Capacity {
	if !cfg.DiscardNewPerSubject || cfg.Retention != jetstream.LimitsPolicy {
		return nil
	}
	free := func(ctx context.Context) (int64, error) {
		stored, err := i.countSubject(ctx, cfg.Name, subject)
		return cfg.MaxMsgsPerSubject - stored, err
	}
	return []queues.Capacity{{Queue: "stream " + cfg.Name, Limit: fmt.Sprint(cfg.MaxMsgsPerSubject, " of the subject ", subject), Cost: 1, Free: free, Rejects: true}}
}

func (i *copyInspector) countSubject(ctx context.Context, name, subject string) (int64, error) {
	stream, err := i.conn.stream(ctx, name)
	if err != nil {
		return 0, err
	}
	counts, err := i.conn.subjectCounts(ctx, stream, subject)
	return int64(counts[subject]), err
}

// mostMessages returns an upper bound on the messages in the range. Some of its sequences may have been deleted, so it
// is the smaller of their number and the stream's count.
func (r *sequenceRange) mostMessages() int64 {
	return min(max(int64(r.to)-int64(r.from)+1, 0), int64(r.stream.CachedInfo().State.Msgs))
}

// neededBytes estimates the size of the range. It assumes that all messages are equally large, because JetStream
// reports only their sum.
func neededBytes(_ context.Context, r *sequenceRange) (int64, error) {
	state := r.stream.CachedInfo().State
	return int64(float64(state.Bytes) * float64(r.mostMessages()) / float64(max(state.Msgs, 1))), nil
}

// neededOfSubject narrows r to subject, and counts its messages. The oldest one does not count if it is the original of
// m, the failed message that is being replayed. Its copy then pushes out only the message that it replaces.
func neededOfSubject(ctx context.Context, r *sequenceRange, subject string, m *broker.Stored) (n int64, err error) {
	r.filter = subject
	if r.stream.CachedInfo().Config.MaxMsgsPerSubject == 1 {
		r.from = 0 // such a stream keeps the latest value of each subject, which counts even if it is acknowledged
	}
	for raw, err := range r.all(ctx) {
		if err != nil {
			return 0, err
		}
		hasSameSequence := m.Message.Headers[dlqformat.JetStreamSequence] == strconv.FormatUint(raw.Sequence, 10)
		isOriginal := hasSameSequence && bytes.Equal(raw.Data, m.Message.Body)
		if isOldest := n == 0; isOldest && isOriginal {
			continue
		}
		n++
	}
	return n, nil
}

// neededRange begins at the oldest message of a stream that is unacknowledged or has failed.
func (i *copyInspector) neededRange(ctx context.Context, name string) (*sequenceRange, error) {
	stream, err := i.conn.stream(ctx, name)
	if err != nil {
		return nil, err
	}
	if time.Since(i.needed[name].readAt) > neededInterval {
		first, err := i.broker.newAccountIndex(i.conn).firstNeeded(ctx, stream)
		if err != nil && !errors.Is(err, broker.ErrPermission) { // without the permission, first is 0: all are needed
			return nil, err
		}
		i.needed[name] = neededFrom{sequence: first, readAt: time.Now()}
	}
	return &sequenceRange{conn: i.conn, stream: stream, from: i.needed[name].sequence, to: stream.CachedInfo().State.LastSeq}, nil
}

// firstNeeded returns the sequence of the oldest needed message, or the one after the stream's last if none is needed.
// It returns 0 if all are needed: in a stream that removes acknowledged messages itself, and in one without consumers.
func (x *accountIndex) firstNeeded(ctx context.Context, stream jetstream.Stream) (uint64, error) {
	info := stream.CachedInfo()
	if info.Config.Retention != jetstream.LimitsPolicy || info.State.Consumers == 0 {
		return 0, nil
	}
	consumers, err := x.conn.listConsumers(ctx, stream)
	if err != nil {
		return 0, err
	}
	first := info.State.LastSeq + 1
	for _, consumer := range consumers {
		unacked, unackedErr := x.firstUnacked(ctx, stream, consumer)
		failed, err := x.firstAdvised(ctx, consumer, info.State.FirstSeq)
		if err := errors.Join(unackedErr, err); err != nil {
			return 0, err
		}
		first = min(first, unacked, failed)
	}
	return first, nil
}

// firstUnacked returns the first sequence that the consumer may not have acknowledged, or MaxUint64 if there is none.
func (x *accountIndex) firstUnacked(ctx context.Context, stream jetstream.Stream, consumer *jetstream.ConsumerInfo) (uint64, error) {
	// With no acknowledgement pending, each delivered message is acknowledged or given up: see firstAdvised for those.
	// Otherwise only the messages up to the ack floor are known to be.
	ackedUpTo := consumer.Delivered.Stream
	if consumer.NumAckPending > 0 {
		ackedUpTo = consumer.AckFloor.Stream
	}
	first := uint64(math.MaxUint64)
	for _, filter := range filtersOf(consumer.Config) {
		matching := &sequenceRange{conn: x.conn, stream: stream, filter: filter, to: stream.CachedInfo().State.LastSeq}
		raw, err := matching.next(ctx, ackedUpTo) // the first later message that this consumer reads, or nil
		if err != nil {
			return 0, err
		}
		if raw != nil {
			first = min(first, raw.Sequence)
		}
	}
	return first, nil
}

// firstAdvised returns the first message, from the sequence oldest on, that has failed for the consumer. It goes by the
// advisories that a stream has stored: the server's reports that a client has terminated a message, or that it has
// reached MaxDeliver. It returns MaxUint64 if there is none.
func (x *accountIndex) firstAdvised(ctx context.Context, consumer *jetstream.ConsumerInfo, oldest uint64) (uint64, error) {
	first := uint64(math.MaxUint64)
	for _, prefix := range []string{maxDeliveriesPrefix, terminatedPrefix} {
		advised, _, err := x.advisedSequences(ctx, consumer, prefix)
		if err != nil {
			return 0, err
		}
		for sequence := range advised {
			if sequence >= oldest {
				first = min(first, sequence)
			}
		}
	}
	return first, nil
}

// A stream rejects a copy that is too large, and with discard=new one for which it has no room. That loses nothing, but
// a dry run should foresee it. A [queues.Headroom] describes a limit that the copies may reach, and leads to a warning.

// addSizeLimit compares the copy of m with max_msg_size, which counts headers too, and notes in facts if it is too
// large. A replay adds some headers that are not known yet, so a copy just below the limit gets a warning.
func addSizeLimit(cfg jetstream.StreamConfig, m *broker.Stored, target broker.Target, facts *queues.Message) {
	if cfg.MaxMsgSize <= 0 {
		return
	}
	original := &jetstream.RawStreamMsg{Header: encodeHeaders(m.Message), Data: m.Message.Body}
	fresh := copyForAction(m, original, broker.Action{Target: target, Fresh: true})
	least := int64(headersSize(fresh.Header)+len(fresh.Data)) + facts.Growth // Growth is what an operator's edit adds
	limit := fmt.Sprint(cfg.MaxMsgSize, " bytes in one message, with its headers")
	switch {
	case least > int64(cfg.MaxMsgSize):
		facts.Oversized = fmt.Sprintf("stream %s takes no more than %s, and the copy has at least %d. Raise that limit: nats stream edit %s",
			cfg.Name, limit, least, textfmt.ShellWord(cfg.Name))
	case least+copyOverhead > int64(cfg.MaxMsgSize):
		facts.Headrooms = append(facts.Headrooms, queues.Headroom{Queue: "stream " + cfg.Name, Limit: limit})
	}
}

// addHeadrooms notes in facts how many copies of that size fit into the stream as it was before the replay. More may
// fit, because a service or the removal of an original can make room meanwhile.
func (i *copyInspector) addHeadrooms(ctx context.Context, cfg jetstream.StreamConfig, size int64, facts *queues.Message) error {
	limitsLength := cfg.MaxMsgs > 0 && !onlyGrows(cfg) // rejectingLimit covers a stream that only grows
	hasLimit := limitsLength || cfg.MaxBytes > 0
	if cfg.Discard != jetstream.DiscardNew || !hasLimit {
		return nil
	}
	if _, known := i.before[cfg.Name]; !known {
		stream, err := i.conn.stream(ctx, cfg.Name)
		if err != nil {
			return err
		}
		i.before[cfg.Name] = stream.CachedInfo().State
	}
	state := i.before[cfg.Name]
	add := func(maximum int64, used uint64, unit string, cost int64) {
		limit := fmt.Sprintf("%s, and has %d", textfmt.Amount(maximum, unit), used)
		facts.Headrooms = append(facts.Headrooms, queues.Headroom{Queue: "stream " + cfg.Name, Limit: limit, Copies: (maximum - int64(used)) / cost})
	}
	if limitsLength {
		add(cfg.MaxMsgs, state.Msgs, "message", 1)
	}
	if cfg.MaxBytes > 0 {
		add(cfg.MaxBytes, state.Bytes, "byte", size)
	}
	return nil
}

// A replay removes an original only after its copy is confirmed. But a stream with discard=new can be full of the
// failed messages themselves, and then no replay gets any further. This section detects that beforehand, and says what
// to do.

// checkNotBlocked refuses the copy of m if the stream has no room for it, and repeating the replay would not help.
func (i *copyInspector) checkNotBlocked(ctx context.Context, cfg jetstream.StreamConfig, subject string, m *broker.Stored) error {
	if cfg.Discard != jetstream.DiscardNew {
		return nil
	}
	limit, err := i.reachedLimit(ctx, cfg, subject)
	if limit == "" { // there is room, or the lookup has failed
		return err
	}
	full := fmt.Sprintf("stream %s takes no more than %s", cfg.Name, limit)
	if cfg.Retention == jetstream.LimitsPolicy {
		return &unreachableError{full + ", and keeps those that are processed. Raise that limit: nats stream edit " + textfmt.ShellWord(cfg.Name)}
	}
	// This stream removes what is processed, so the replay is refused only if the original itself takes up the room.
	// The driver has recorded the original's sequence and queue in headers.
	headers := encodeHeaders(m.Message)
	originalIsStored, err := i.hasOriginal(ctx, cfg.Name, firstValue(headers, dlqformat.JetStreamSequence), m)
	if !originalIsStored {
		return err
	}
	queue := textfmt.ShellWord(firstValue(headers, dlqformat.JetStreamQueue))
	return &unreachableError{fmt.Sprintf("%s, and the failed message itself takes up that room. Raise that limit, or move the failed messages through a file: "+
		"holdfast export %s --remove --file failed.jsonl, and then holdfast import failed.jsonl --to-queue %s", full, queue, queue)}
}

// reachedLimit returns the limit at which the stream refuses a copy under subject, in words, or "".
func (i *copyInspector) reachedLimit(ctx context.Context, cfg jetstream.StreamConfig, subject string) (string, error) {
	if cfg.MaxMsgs > 0 && cfg.Retention != jetstream.LimitsPolicy { // otherwise rejectingLimit or addHeadrooms covers MaxMsgs
		switch stuck, err := i.isStuck(ctx, cfg.Name); {
		case err != nil:
			return "", err
		case stuck:
			return textfmt.Amount(cfg.MaxMsgs, "message"), nil
		}
	}
	if !cfg.DiscardNewPerSubject {
		return "", nil
	}
	stored, err := i.countSubject(ctx, cfg.Name, subject)
	if err != nil || stored < cfg.MaxMsgsPerSubject {
		return "", err
	}
	return textfmt.Amount(cfg.MaxMsgsPerSubject, "message") + " of each subject", nil
}

// isStuck reports whether the stream is at MaxMsgs while none of its consumers has work, so that none will make room.
// It keeps its first answer: later the stream may be full of copies, which a service is about to take.
func (i *copyInspector) isStuck(ctx context.Context, name string) (bool, error) {
	if stuck, known := i.stuck[name]; known {
		return stuck, nil
	}
	stream, err := i.conn.stream(ctx, name)
	if err != nil {
		return false, err
	}
	i.stuck[name] = false
	if info := stream.CachedInfo(); int64(info.State.Msgs) < info.Config.MaxMsgs {
		return false, nil
	}
	consumers, err := i.conn.listConsumers(ctx, stream)
	hasWork := func(info *jetstream.ConsumerInfo) bool { return info.NumPending > 0 || info.NumAckPending > 0 }
	i.stuck[name] = err == nil && !slices.ContainsFunc(consumers, hasWork) // if the list fails, just try the copy
	return i.stuck[name], nil
}

// hasOriginal reports whether stream still has the failed message m at the recorded sequence.
func (i *copyInspector) hasOriginal(ctx context.Context, stream, recorded string, m *broker.Stored) (bool, error) {
	sequence, isNumber := sequenceOf(recorded)
	if !isNumber || sequence == 0 || m.Message.Headers[dlqformat.JetStreamStream] != stream {
		return false, nil
	}
	raw, err := i.conn.getMessage(ctx, stream, getRequest{Sequence: sequence})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return false, nil
	}
	return err == nil && bytes.Equal(raw.Data, m.Message.Body), err
}
