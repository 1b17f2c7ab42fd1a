package jetstream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// A survey collects facts about streams and consumers for the command holdfast doctor, which judges them. Problems of
// the server, the account or a stream go into the field Trouble, and whatever could not be read goes into Unknown.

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
	v.copies = b.newUnreadCopyFinder(ctx, c, source{"*", "*"})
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

// inspectConsumer records in report what the consumer reports.
func inspectConsumer(report *broker.SourceSurvey, info *jetstream.ConsumerInfo) {
	cfg := info.Config
	report.Ready = int(info.NumPending)
	report.Unsettled = info.NumAckPending
	report.NativeLimit = max(cfg.MaxDeliver, 0) // the server's -1 for no limit becomes 0
	report.Expires = cfg.InactiveThreshold
	if cfg.AckPolicy != jetstream.AckNonePolicy {
		report.AckWait = cfg.AckWait
		report.AckWaitName = "ack wait"
		report.Redeliveries = countRedeliveries(info)
		report.UnsettledLimit = max(cfg.MaxAckPending, 0)
	}
	if isPull := cfg.DeliverSubject == ""; isPull {
		report.WaitingPulls = new(info.NumWaiting)
	}
	if !showsClient(info) {
		report.Consumers = 0
	}
	if info.Paused || info.PauseRemaining > 0 {
		report.Stopped = fmt.Sprintf("paused by its owner for %s more", info.PauseRemaining.Round(time.Second))
		report.StoppedRemedy = "Ask whoever has paused it. To end the pause: nats consumer resume " + textfmt.ShellOperands(info.Stream, info.Name)
	}
}

// countRedeliveries returns a lower bound on all redeliveries of a consumer. Delivered.Consumer counts deliveries, and
// Delivered.Stream is the sequence that they have reached. So a surplus of deliveries must be redeliveries. The server
// has no exact count: take the best of three lower bounds.
func countRedeliveries(info *jetstream.ConsumerInfo) int64 {
	sinceCreation := int64(info.Delivered.Consumer) - int64(info.Delivered.Stream)
	return max(sinceCreation, redeliveries(info), int64(info.NumRedelivered))
}

// showsClient looks for a sign of a client: an open pull request, an unacknowledged message, a push subscriber, or a
// recent delivery or ack. The server does not count clients, so only the lack of any sign shows that there is none.
func showsClient(info *jetstream.ConsumerInfo) bool {
	hasClient := info.NumWaiting > 0 || info.NumAckPending > 0 || info.PushBound
	isQuiet := isIdle(info.Delivered.Last, info.TimeStamp) && isIdle(info.AckFloor.Last, info.TimeStamp)
	return hasClient || !isQuiet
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
		report.Risks = append(report.Risks, refusalRisks(cfg, full)...)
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

// refusalRisks describes a nearly full stream with the discard policy new. full comes from [fullStream].
func refusalRisks(cfg jetstream.StreamConfig, full string) []string {
	risks := []string{"stream " + cfg.Name + " " + full + ", and refuses new messages at its limit"}
	if cfg.Retention == jetstream.LimitsPolicy {
		risks = append(risks, flow.KeepsAcknowledged)
	}
	return risks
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

// inspectClient finds out whether Holdfast reads the consumer. It adds to the counts what Holdfast's own "back"
// consumer delivers: the retries that are due, and work that was published to the queue's name.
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
	if showsClient(back) { // a session that is busy with these leaves no trace on the source
		report.Consumers = -1
	}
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

// This section finds the messages on which a consumer is stuck: those that are stranded after MaxDeliver deliveries,
// those that fill MaxAckPending, and those that are redelivered for ever.

// findStranded names the messages that were delivered MaxDeliver times.
func (v *survey) findStranded(ctx context.Context, report *broker.SourceSurvey, info *jetstream.ConsumerInfo) {
	const what = "which messages will never be delivered again: "
	if !mayExhaust(info) {
		return
	}
	exhausted, err := v.account.findExhausted(ctx, info)
	if err != nil {
		report.Unknown = append(report.Unknown, what+err.Error())
		return
	}
	sequences := slices.AppendSeq(exhausted.sequences, maps.Keys(exhausted.advised))
	slices.Sort(sequences)
	if why := exhausted.incomplete(info); why != "" {
		report.Unknown = append(report.Unknown, what+why)
		// Even so, one stranded message can be named. With nothing in flight, the ack floor stops just before it, until
		// the next ack.
		if len(sequences) == 0 && info.NumAckPending == 0 {
			if first, _ := v.conn.firstUnacked(ctx, exhausted.stream, info); first != nil {
				sequences = append(sequences, first.Sequence)
				exhausted.unnamed = max(exhausted.unnamed-1, 0)
			}
		}
	}
	for _, sequence := range sequences {
		report.Stranded = append(report.Stranded, strconv.FormatUint(sequence, 10))
	}
	report.MoreStranded = max(exhausted.unnamed, exhausted.amongInFlight)
}

// firstUnacked returns the first delivered message above the ack floor, or nil.
func (c *conn) firstUnacked(ctx context.Context, stream jetstream.Stream, info *jetstream.ConsumerInfo) (*jetstream.RawStreamMsg, error) {
	if info.AckFloor.Stream == 0 && info.Config.DeliverPolicy != jetstream.DeliverAllPolicy { // the consumer may have started later, so the floor shows nothing
		return nil, nil
	}
	return c.aboveAckFloor(stream, info).next(ctx, 0)
}

// aboveAckFloor returns the range of the consumer's delivered messages above its ack floor.
func (c *conn) aboveAckFloor(stream jetstream.Stream, info *jetstream.ConsumerInfo) *sequenceRange {
	return &sequenceRange{
		conn: c, stream: stream, filter: info.Config.FilterSubject, extraFilters: info.Config.FilterSubjects,
		from: info.AckFloor.Stream + 1, to: info.Delivered.Stream,
	}
}

// loopDeliveries is how many redeliveries for each message show a loop rather than a few retries.
const loopDeliveries = 10

// redeliveries returns a lower bound on the redeliveries above the ack floor: the deliveries there, less the stream
// sequences there.
func redeliveries(info *jetstream.ConsumerInfo) int64 {
	return int64(info.Delivered.Consumer-info.AckFloor.Consumer) - int64(info.Delivered.Stream-info.AckFloor.Stream)
}

// A stream's limits delete messages whether or not a consumer has got them, and the server does not count those. This
// section infers such a loss from the sequence numbers of the stream and the consumer.

// setupTime is how soon after its stream a consumer must be created to count as having been there from the start.
const setupTime = time.Minute

// findMissed reports the messages that the stream has deleted before the consumer got them, or else the limits that may
// have done so.
func (v *survey) findMissed(ctx context.Context, report *broker.SourceSurvey, stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) {
	limits := deletingLimits(stream.Config)
	hasDeleted := stream.State.Msgs < stream.State.LastSeq
	if limits == "" || !hasDeleted {
		return
	}
	report.PastLimits = []string{limits}
	if !wantsEveryMessage(stream.Config, info.Config) { // the deleted messages may have been for others
		return
	}
	if countPassedOver(stream, info) > 0 {
		// The consumer was read before the stream, and may have got those messages in between.
		latest, err := v.conn.consumerInfo(ctx, sourceOf(info))
		if err != nil {
			report.Unknown = append(report.Unknown, "whether messages were deleted before it got them: "+err.Error())
			return
		}
		info = latest
	}
	if n := countPassedOver(stream, info); n > 0 {
		report.Missed = fmt.Sprintf("the stream has deleted %s that this consumer never got; %s", textfmt.Amount(n, "message"), limits)
		return
	}
	n := countSkipped(stream, info)
	if n <= 0 {
		return
	}
	guess := fmt.Sprintf("this consumer never got at least %s of the stream, unless it was created after their deletion; %s",
		textfmt.Amount(n, "message"), limits)
	if wasThereFromTheStart(stream, info) {
		report.Missed = guess
	} else {
		report.PastLimits = []string{guess}
	}
}

// deletingLimits names the limits by which a stream deletes messages. It returns "" if there are none.
func deletingLimits(cfg jetstream.StreamConfig) string {
	var limits []string
	if cfg.MaxAge > 0 {
		limits = append(limits, fmt.Sprint("max_age ", cfg.MaxAge))
	}
	dropsOldest := cfg.Discard == jetstream.DiscardOld
	if dropsOldest && cfg.MaxMsgs > 0 {
		limits = append(limits, fmt.Sprint("max_msgs ", cfg.MaxMsgs))
	}
	if dropsOldest && cfg.MaxBytes > 0 {
		limits = append(limits, fmt.Sprint("max_bytes ", cfg.MaxBytes))
	}
	if cfg.MaxMsgsPerSubject > 0 && !cfg.DiscardNewPerSubject {
		limits = append(limits, fmt.Sprint("max_msgs_per_subject ", cfg.MaxMsgsPerSubject))
	}
	if len(limits) == 0 {
		return ""
	}
	return "stream " + cfg.Name + " deletes messages beyond " + strings.Join(limits, " or ")
}

// wantsEveryMessage reports whether the consumer is sure to get each new message of its stream.
func wantsEveryMessage(stream jetstream.StreamConfig, consumer jetstream.ConsumerConfig) bool {
	if consumer.DeliverPolicy == jetstream.DeliverLastPerSubjectPolicy {
		return false
	}
	filters := consumer.FilterSubjects
	if consumer.FilterSubject != "" {
		filters = []string{consumer.FilterSubject}
	}
	if len(filters) == 0 || slices.Contains(filters, ">") {
		return true
	}
	storesOtherSubjects := stream.Mirror != nil || len(stream.Sources) > 0 || stream.SubjectTransform != nil
	isLeftOut := func(subject string) bool { return !slices.Contains(filters, subject) }
	return !storesOtherSubjects && !slices.ContainsFunc(stream.Subjects, isLeftOut)
}

// countPassedOver counts the messages between the consumer's position and the first one that the stream still has.
func countPassedOver(stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) int64 {
	return int64(stream.State.FirstSeq) - 1 - int64(info.Delivered.Stream)
}

// countSkipped is a lower bound on the messages before the consumer's position that it never got, because each delivery
// takes a consumer sequence. It is 0 for a consumer that was meant to start later than the stream.
func countSkipped(stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) int64 {
	if info.Config.DeliverPolicy != jetstream.DeliverAllPolicy {
		return 0
	}
	neverUsed := max(int64(stream.Config.FirstSeq)-1, 0) // a stream may be set to begin at a later sequence
	return int64(info.Delivered.Stream) - neverUsed - int64(info.Delivered.Consumer)
}

// wasThereFromTheStart guesses that the stream had deleted nothing yet when the consumer was created.
func wasThereFromTheStart(stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) bool {
	// An interest stream keeps nothing until it has a consumer, and a mirror has the sequences of an older stream.
	if stream.Config.Retention == jetstream.InterestPolicy || stream.Config.Mirror != nil {
		return false
	}
	return info.Created.Sub(stream.Created) < setupTime
}

// This section checks Holdfast's own two streams.

// inspectOwnQueues checks the work and parked streams. A missing one is no fault, because the first consumer creates
// it. Despite their names, two fields of report get the faults of both streams: ParkedBounds the limits that drop
// messages, and ParkedErr any other setting that Holdfast refuses.
func (v *survey) inspectOwnQueues(ctx context.Context, report *broker.SourceSurvey, src source) {
	n, replicas := v.broker.names, v.broker.conf.Replicas
	for _, want := range []jetstream.StreamConfig{workStream(n, replicas), parkedStream(n, replicas)} {
		lookup := v.stream(ctx, want.Name)
		switch {
		case errors.Is(lookup.err, broker.ErrMissing):
			continue
		case lookup.err != nil:
			report.Unknown = append(report.Unknown, "stream "+want.Name+": "+lookup.err.Error())
			continue
		}
		v.testWrite(ctx, want, lookup.stream)
		have := lookup.stream.CachedInfo()
		// A size limit is "guarded" if the driver itself refuses copies well before it is reached. Such a limit drops
		// nothing, but the stream is full as soon as the usable part is.
		evictions := evictionRules(withoutGuardedLimit(have.Config))
		full := fullStream(have.State, usableLimits(have.Config))
		switch err := checkLossless(have.Config, want); {
		case len(evictions) > 0: // checkLossless refuses these too, but would name only the first
			report.ParkedBounds = append(report.ParkedBounds, evictions...)
		case err != nil:
			report.ParkedErr = errors.Join(report.ParkedErr, err)
		case full != "":
			v.reportFullStream(want.Name, full)
		}
		if want.Name == n.parkedStream() {
			report.ParkedRetention = have.Config.MaxAge
			v.inspectParked(ctx, report, src, lookup.stream)
		}
	}
}

// testWrite stores a message in one of Holdfast's streams and removes it, once for each survey. Only a write reveals a
// stream whose disk was full: it answers all other requests as if nothing was wrong.
func (v *survey) testWrite(ctx context.Context, want jetstream.StreamConfig, stream jetstream.Stream) {
	if v.writeTested[want.Name] {
		return
	}
	v.writeTested[want.Name] = true
	soon, cancel := context.WithTimeout(ctx, resendInterval) // a short wait, since such a stream never answers
	defer cancel()
	// Replace the wildcard of the stream's first subject: PREFIX.> becomes PREFIX.-, which no queue uses.
	m := &nats.Msg{Subject: strings.TrimSuffix(want.Subjects[0], ">") + "-"}
	err := v.conn.publish(soon, []outgoing{m}, want.Name)
	if err == nil {
		// Delete all messages of that subject, including any that an earlier test has left.
		trial := &sequenceRange{conn: v.conn, stream: stream, filter: m.Subject, from: 1, to: math.MaxInt64, removable: true}
		err = trial.clear(ctx)
	}
	switch {
	case errors.Is(err, broker.ErrPermission):
		v.result.Unknown = append(v.result.Unknown, "whether stream "+want.Name+" takes messages: "+err.Error())
	case isOutOfStorage(err):
		v.reportServerProcess(optional.OutOfStorage)
	case errors.Is(err, broker.ErrUnknown): // the request got no answer
		v.result.Trouble = append(v.result.Trouble, "stream "+want.Name+": it answers and stores nothing, so that nothing can be retried, held or parked in it; "+
			v.conn.process.fullDiskAdvice())
	}
}

// reportServerProcess reports, once, a problem of the process that runs an embedded server, if it has one that would
// explain symptom. Such a problem affects all streams, not just the two that are tested with a write.
func (v *survey) reportServerProcess(symptom optional.Symptom) {
	problem := v.conn.process.problem(symptom)
	if problem == nil {
		return
	}
	if text := "the embedded broker: " + problem.Error(); !slices.Contains(v.result.Trouble, text) {
		v.result.Trouble = append(v.result.Trouble, text)
	}
}

// reportFullStream reports a nearly full stream once, however many sources (the application's consumers) share it. full
// is a phrase such as "has 95 of 100 messages".
func (v *survey) reportFullStream(name, full string) {
	text := "limit of stream " + name + ": it " + full + ", and nothing can be parked or held once it is full"
	if !slices.Contains(v.result.Trouble, text) {
		v.result.Trouble = append(v.result.Trouble, text)
	}
}

// evictionRules are the rules by which a stream of ours removes copies.
func evictionRules(have jetstream.StreamConfig) (list []string) {
	if have.MaxAge > 0 {
		list = append(list, fmt.Sprintf("stream %s drops messages after %v", have.Name, have.MaxAge))
	}
	if have.Discard == jetstream.DiscardOld && (have.MaxMsgs > 0 || have.MaxBytes > 0) {
		list = append(list, fmt.Sprintf("stream %s drops its oldest messages at its limit (%d messages, %d bytes; -1 is none)", have.Name, have.MaxMsgs, have.MaxBytes))
	}
	// A queue's parked messages share one subject, and so do its due copies.
	if have.MaxMsgsPerSubject > 0 && !have.DiscardNewPerSubject {
		list = append(list, fmt.Sprintf("stream %s keeps %d messages of a queue and drops the older ones", have.Name, have.MaxMsgsPerSubject))
	}
	return list
}

// inspectParked counts a source's parked messages, and finds the age of the oldest.
func (v *survey) inspectParked(ctx context.Context, report *broker.SourceSurvey, src source, stream jetstream.Stream) {
	subject := v.broker.names.parkedSubject(src)
	// request takes a name for errors, and the API subject on which to watch for a permission error.
	info, err := request(ctx, v.conn, "parked of "+src.String(), "STREAM.INFO."+v.broker.names.parkedStream(), func(ctx context.Context) (*jetstream.StreamInfo, error) {
		return stream.Info(ctx, jetstream.WithSubjectFilter(subject))
	})
	if err != nil {
		report.Unknown = append(report.Unknown, "how much is parked: "+err.Error())
		return
	}
	report.Parked = int(info.State.Subjects[subject])
	if report.Parked == 0 {
		return
	}
	parked := &sequenceRange{conn: v.conn, stream: stream, filter: subject, from: 1, to: info.State.LastSeq}
	oldest, err := parked.next(ctx, 0) // the first after sequence 0
	switch {
	case err != nil:
		report.Unknown = append(report.Unknown, "how old the oldest parked message is: "+err.Error())
	case oldest != nil:
		report.ParkedOldest = serverTime(info.TimeStamp).Sub(oldest.Time)
	}
}
