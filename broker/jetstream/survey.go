package jetstream

// A survey collects facts about streams and consumers for the command holdfast doctor, which judges them. Problems of
// the server, the account or a stream go into the field Trouble, and whatever could not be read goes into Unknown.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

var _ broker.Surveyor = (*Broker)(nil)

// survey holds the state of one [Broker.Survey].
type survey struct {
	broker      *Broker
	conn        *conn
	account     *accountIndex           // lists the account's streams and consumers, once
	copies      *unreadCopyFinder       // finds the retries that no Holdfast consumer reads
	streams     map[string]streamLookup // each is looked up once
	writeTested map[string]bool         // Holdfast's streams that were tested with a write
	result      broker.Survey
}

// streamLookup is the result of looking up a stream.
type streamLookup struct {
	stream jetstream.Stream
	err    error
}

// Survey inspects queues for the doctor, and implements [broker.Surveyor]. It asks for streams and consumers and reads
// the oldest messages that wait; nothing is delivered or counted.
func (b *Broker) Survey(ctx context.Context, queues []string) (broker.Survey, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Survey{}, err
	}
	v := &survey{broker: b, conn: c, account: b.newAccountIndex(c), streams: map[string]streamLookup{}, writeTested: map[string]bool{}}
	v.copies = b.newUnreadCopyFinder(ctx, c)
	v.result.Product = "NATS JetStream " + c.nc.ConnectedServerVersion()
	v.reportServerProcess(optional.Unspecific) // if the server is embedded: a problem that shows without a symptom
	v.inspectStorage(ctx)
	for _, queue := range queues {
		report := broker.SourceSurvey{Queue: queue, Consumers: -1} // -1: not known
		report.Err = v.inspectSource(ctx, &report)
		if isAny(report.Err, broker.ErrUnreachable, broker.ErrCredentials, broker.ErrClosed) { // not this queue's fault
			return broker.Survey{}, report.Err
		}
		v.result.Sources = append(v.result.Sources, report)
	}
	return v.result, ctx.Err()
}

// inspectSource fills report for one queue: STREAM/CONSUMER, or a queue of another client's dead letters.
func (v *survey) inspectSource(ctx context.Context, report *broker.SourceSurvey) error {
	src, err := parseSource(report.Queue)
	// The name of a dead-letter queue, such as a bare STREAM, does not parse as a source. If no such queue exists,
	// the parse error is the answer, since it says what a source looks like.
	if isDeadLetterQueue(report.Queue) {
		if failed := v.inspectDeadLetters(ctx, report); !errors.Is(failed, broker.ErrMissing) {
			return failed
		}
	}
	if err != nil {
		return err
	}
	info, err := v.conn.consumerInfo(ctx, src)
	if err != nil {
		return err
	}
	stream := v.stream(ctx, src.stream)
	if stream.err != nil {
		report.Unknown = append(report.Unknown, "what its stream does with messages: "+stream.err.Error())
	} else {
		report.Retention = stream.stream.CachedInfo().Config.MaxAge
		v.inspectBacklog(ctx, report, src, info)
	}
	inspectConsumer(report, info)
	if stream.err == nil {
		v.findAheadOfStream(ctx, report, stream.stream, info)
		v.findMissed(ctx, report, stream.stream.CachedInfo(), info)
		v.findStranded(ctx, report, info) // messages that have reached MaxDeliver
		v.findRedeliveryLoop(ctx, report, stream.stream, info)
	}
	v.inspectOwnQueues(ctx, report, src) // Holdfast's streams for retries and parked messages
	return v.inspectClient(ctx, report, info)
}

// stream looks up a stream once, and checks its replication.
func (v *survey) stream(ctx context.Context, name string) streamLookup {
	if seen, ok := v.streams[name]; ok {
		return seen
	}
	stream, err := v.conn.stream(ctx, name)
	v.streams[name] = streamLookup{stream, err}
	if err == nil {
		if text := replicationProblem(stream.CachedInfo()); text != "" {
			v.result.Trouble = append(v.result.Trouble, "stream "+name+": "+text)
		}
	}
	return v.streams[name]
}

// replicationProblem explains why a stream is less safe than its cluster allows. A standalone server has no choice, and
// reports no cluster.
func replicationProblem(info *jetstream.StreamInfo) string {
	cluster := info.Cluster
	if cluster == nil || cluster.Name == "" {
		return ""
	}
	for _, peer := range cluster.Replicas {
		if peer.Offline {
			return fmt.Sprintf("server %s, which has one of its %d copies, is offline", peer.Name, info.Config.Replicas)
		}
	}
	switch {
	case cluster.Leader == "":
		return "it has no leader, so it neither stores nor delivers messages"
	case info.Config.Replicas < 2:
		return "it has one copy, on " + cluster.Leader + ", although there is a cluster"
	}
	return ""
}

// inspectStorage checks the account's file storage against its limits.
func (v *survey) inspectStorage(ctx context.Context) {
	// "account" names the call in errors, and "INFO" is its subject in the JetStream API.
	account, err := request(ctx, v.conn, "account", "INFO", func(ctx context.Context) (*jetstream.AccountInfo, error) {
		return v.conn.js.AccountInfo(ctx)
	})
	if err != nil {
		v.result.Unknown = append(v.result.Unknown, "how much the account may store: "+err.Error())
		return
	}
	// An account has either one set of limits, or one for each "tier" (number of replicas, such as R3).
	if text := fullAccount(account.Tier); text != "" {
		v.result.Trouble = append(v.result.Trouble, "account: "+text)
	}
	for name, tier := range account.Tiers {
		if text := fullAccount(tier); text != "" {
			v.result.Trouble = append(v.result.Trouble, "account, tier "+name+": "+text)
		}
	}
}

func fullAccount(t jetstream.Tier) string {
	if !nearLimit(t.Store, t.Limits.MaxStore) {
		return ""
	}
	return fmt.Sprintf("it stores %d of %d bytes, and at the limit every publish is refused, parking included", t.Store, t.Limits.MaxStore)
}

// nearLimit reports whether nine tenths of a limit are used. A limit below 1 means unlimited.
func nearLimit(used uint64, limit int64) bool {
	return limit > 0 && float64(used) >= 0.9*float64(limit)
}

// idleThreshold is how long inactivity must last to signal a problem: pull requests are renewed much sooner.
const idleThreshold = time.Minute

// inspectConsumer records in report what the consumer reports. Call inspectBacklog first, which sets report.Oldest.
func inspectConsumer(report *broker.SourceSurvey, info *jetstream.ConsumerInfo) {
	cfg := info.Config
	report.Ready = int(info.NumPending)
	report.Unsettled = info.NumAckPending
	report.NativeLimit = max(cfg.MaxDeliver, 0) // the server's -1 for no limit becomes 0
	report.Expires = cfg.InactiveThreshold
	if cfg.AckPolicy != jetstream.AckNonePolicy {
		report.AckWait = cfg.AckWait
		report.AckWaitName = "ack wait"
		// Delivered.Consumer counts deliveries, and Delivered.Stream is the sequence that they have reached. So a
		// surplus of deliveries must be redeliveries. The server has no exact count: take the best of three lower
		// bounds.
		sinceCreation := int64(info.Delivered.Consumer) - int64(info.Delivered.Stream)
		report.Redeliveries = max(sinceCreation, redeliveries(info), int64(info.NumRedelivered))
		report.UnsettledLimit = max(cfg.MaxAckPending, 0)
	}
	if isPull := cfg.DeliverSubject == ""; isPull {
		report.WaitingPulls = new(info.NumWaiting)
	}
	// The server does not count clients, so only the lack of any sign of one shows that there is none. The signs are an
	// open pull request, an unacknowledged message, a push subscriber, and a recent delivery or ack.
	hasClient := info.NumWaiting > 0 || info.NumAckPending > 0 || info.PushBound
	isQuiet := isIdle(info.Delivered.Last, info.TimeStamp) && isIdle(info.AckFloor.Last, info.TimeStamp)
	if !hasClient && isQuiet {
		report.Consumers = 0
	}
	switch {
	case info.Paused || info.PauseRemaining > 0:
		report.Stopped = fmt.Sprintf("paused by its owner for %s more", info.PauseRemaining.Round(time.Second))
	case blockedByUnacked(info, report.Oldest):
		report.Stopped = fmt.Sprintf("at its limit of %d messages that are handed out and not acknowledged, and none of them moves", cfg.MaxAckPending)
	}
}

// findAheadOfStream detects a stream that has started its sequence again, as after damage to its store. The consumer
// keeps its old position, and skips every new message up to there.
func (v *survey) findAheadOfStream(ctx context.Context, report *broker.SourceSurvey, stream jetstream.Stream, info *jetstream.ConsumerInfo) {
	position := info.Delivered.Stream
	startsLater := position < info.Config.OptStartSeq // its owner has chosen a start that the stream has yet to reach
	if startsLater || position <= stream.CachedInfo().State.LastSeq {
		return
	}
	// The stream's info may be older than the consumer's, and the stream may have grown since. So read it again.
	stream, err := v.conn.stream(ctx, info.Stream)
	if err != nil {
		report.Unknown = append(report.Unknown, "whether it is ahead of its stream: "+err.Error())
		return
	}
	latest := stream.CachedInfo()
	if position <= latest.State.LastSeq {
		return
	}
	report.Stopped = fmt.Sprintf("at sequence %d, but its stream ends at %d, so it skips new messages", position, latest.State.LastSeq)
	report.StoppedRemedy = "Delete the consumer, and create it again with the deliver policy \"all\". It then gets every message that the stream has now, even one that was processed."
	if latest.Config.Retention == jetstream.InterestPolicy {
		report.StoppedRemedy = "Replace the consumer by a new one with the deliver policy \"all\". Create that first: this stream deletes messages that no consumer waits for."
	}
}

// isIdle reports whether something happened at least [idleThreshold] ago, or never did.
func isIdle(last *time.Time, now time.Time) bool {
	return last == nil || now.Sub(*last) >= idleThreshold
}

// inspectBacklog reports the age of the oldest undelivered message, and whether the stream is about to drop it. The
// stream must have been looked up with [survey.stream].
func (v *survey) inspectBacklog(ctx context.Context, report *broker.SourceSurvey, src source, info *jetstream.ConsumerInfo) {
	stream := v.streams[src.stream].stream.CachedInfo()
	state, cfg := stream.State, stream.Config
	full := fullStream(state, cfg)
	if cfg.Discard == jetstream.DiscardNew && full != "" {
		report.Risks = append(report.Risks, "stream "+src.stream+" "+full+", and refuses new messages at its limit")
	}
	if info.NumPending == 0 {
		return
	}
	backlog, err := v.conn.undelivered(ctx, src)
	var oldest *jetstream.RawStreamMsg
	if err == nil {
		oldest, err = backlog.next(ctx, 0) // the first after sequence 0
	}
	switch {
	case err != nil:
		report.Unknown = append(report.Unknown, "how old the oldest message is: "+err.Error())
	case oldest != nil:
		report.Oldest = info.TimeStamp.Sub(oldest.Time)
		// A full stream drops from its start, so the message is at risk only if it is near there.
		inOldestTenth := oldest.Sequence-state.FirstSeq <= state.Msgs/10
		if cfg.Discard == jetstream.DiscardOld && full != "" && inOldestTenth {
			report.Risks = append(report.Risks, "stream "+src.stream+" "+full+", and drops its oldest messages at its limit, before anybody has received them")
		}
	}
}

// fullStream describes a stream that is nearly full.
func fullStream(state jetstream.StreamState, cfg jetstream.StreamConfig) string {
	switch {
	case nearLimit(state.Msgs, cfg.MaxMsgs):
		return fmt.Sprintf("has %d of %d messages", state.Msgs, cfg.MaxMsgs)
	case nearLimit(state.Bytes, cfg.MaxBytes):
		return fmt.Sprintf("has %d of %d bytes", state.Bytes, cfg.MaxBytes)
	}
	return ""
}

// inspectClient finds out whether Holdfast reads the consumer. It adds to the counts the retries that are due, which
// Holdfast's own "back" consumer delivers.
func (v *survey) inspectClient(ctx context.Context, report *broker.SourceSurvey, info *jetstream.ConsumerInfo) error {
	client, back, err := v.broker.recordedClient(ctx, v.conn, info)
	// recordedClient goes by the traces that Holdfast has left, which remain if a service returns to another client. If
	// retries wait unread, it is worth a few seconds to listen for Holdfast's pull requests.
	if back != nil && back.NumPending > 0 {
		client, back, err = v.broker.currentClient(ctx, v.conn, info)
	}
	if err != nil {
		report.Unknown = append(report.Unknown, "what has come back and waits: "+err.Error())
		return nil
	}
	report.OtherClient = client != clientHoldfast
	if report.OtherClient {
		v.findUnreadCopies(ctx, report, info)
	}
	if back == nil { // no sign that Holdfast has used this queue
		return nil
	}
	report.Ready += int(back.NumPending)
	report.Unsettled += back.NumAckPending
	if info.PushBound || info.NumWaiting > 0 { // some client can use it
		return nil
	}
	// Holdfast has used this consumer, and nobody reads it now. Report a setting that keeps Holdfast from reading it.
	return checkConsumable(sourceOf(info), info.Config)
}

// findUnreadCopies reports the retries that a service has left behind when it stopped using Holdfast.
func (v *survey) findUnreadCopies(ctx context.Context, report *broker.SourceSurvey, info *jetstream.ConsumerInfo) {
	unread, err := v.copies.describe(ctx, info)
	report.Unread = unread
	// v.copies.err says that Holdfast's stream of retries cannot be read, which is left to inspectOwnQueues.
	if err != nil && v.copies.err == nil {
		report.Unknown = append(report.Unknown, "whether retries were left behind: "+err.Error())
	}
}

func (v *survey) inspectDeadLetters(ctx context.Context, report *broker.SourceSurvey) error {
	q, err := v.account.openDeadLetters(ctx, report.Queue)
	if err != nil {
		return err
	}
	report.Ready = q.count
	report.Retention = q.keeps
	if q.incomplete != "" { // why the count may be too low
		report.Unknown = append(report.Unknown, q.incomplete)
	}
	return nil
}
