package jetstream

// This file checks the source, and creates what Holdfast needs for its failed messages: the work stream, the back
// consumer and the parked stream.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
)

// sourceInfo holds the source's settings that a session needs.
type sourceInfo struct {
	source
	created           string        // its creation time, which tells it from an earlier consumer of its name
	ackWait           time.Duration // the shortest of AckWait and the delays of BackOff
	maxDeliver        int           // 0: unlimited
	maxAckPending     int
	pendingElsewhere  int           // unacknowledged messages; [session.Probe] subtracts the session's own
	maxBytes          int           // of one pull request; 0: any
	maxBatch          int           // of one pull request; 0: any
	maxExpires        time.Duration // of one pull request; 0: any
	filter            string        // its subject filters, joined by spaces; compared to notice a change
	replicas          int           // how many servers have the consumer
	inactiveThreshold time.Duration // the server deletes it after this long without a pull; 0: never
	paused            string        // what to report if its owner has paused it
	serverTime        time.Time     // when the server answered, by its clock
	localTime         clockReading  // the same moment, by this process's clocks
	offlineStreams    []string      // Holdfast's streams that do not answer
	warnings          []string
	onlySending       bool // the caller only publishes to this source, and opens no consuming session
	keepsOrder        bool // the caller lets failed messages wait in their places
}

// transient reports whether the server deletes the source when it is idle, so that it may be gone when a hold ends.
func (settings sourceInfo) transient() bool { return settings.inactiveThreshold > 0 }

// describeSource reads the source and refuses one that cannot be consumed without loss.
// It changes nothing.
func (c *conn) describeSource(ctx context.Context, s source) (sourceInfo, error) {
	asked := now()
	info, err := c.existingConsumer(ctx, s)
	if err != nil {
		return sourceInfo{}, err
	}
	if err := checkConsumable(s, info.Config); err != nil {
		return sourceInfo{}, err
	}
	return newSourceInfo(s, info, answeredAt(asked, now())), nil
}

// existingConsumer is consumerInfo, with advice if the consumer is missing.
func (c *conn) existingConsumer(ctx context.Context, s source) (*jetstream.ConsumerInfo, error) {
	info, err := c.consumerInfo(ctx, s)
	if errors.Is(err, broker.ErrMissing) {
		// The command holdfast takeover deletes a consumer and creates it anew. If it was interrupted in between, the
		// advice must be to run it again, since a new consumer would not have the old position.
		if interrupted := c.checkNoTakeover(ctx, s); errors.Is(interrupted, broker.ErrMismatch) {
			return nil, interrupted
		}
		err = fmt.Errorf("%w; ask its owner to create it: nats consumer add %s %s --pull --ack explicit", err, s.stream, s.consumer)
	}
	return info, err
}

// checkConsumable refuses a consumer that would lose or mangle messages.
func checkConsumable(s source, cfg jetstream.ConsumerConfig) error {
	refuse := func(what string) error {
		return fmt.Errorf("jetstream: consumer %v %s: %w", s, what, broker.ErrMismatch)
	}
	switch {
	case cfg.DeliverSubject != "":
		return &consumerStateError{source: s, state: "is a push consumer. Do not delete it, or its position is lost. " +
			"To make a pull consumer at that position, run: holdfast takeover " + s.String()}
	case cfg.AckPolicy != jetstream.AckExplicitPolicy:
		return refuse("does not acknowledge each message by itself; it needs the ack policy explicit")
	case cfg.HeadersOnly:
		return refuse("delivers headers only, so copies would have no body")
	case cfg.PriorityPolicy != jetstream.PriorityPolicyNone:
		return refuse("has a priority policy, which Holdfast's pull requests do not follow")
	}
	return nil
}

// newSourceInfo extracts the relevant settings of a consumer; at is when the server answered.
func newSourceInfo(s source, info *jetstream.ConsumerInfo, at clockReading) sourceInfo {
	cfg := info.Config
	settings := sourceInfo{
		source: s, created: fmt.Sprintf("%x", info.Created.UnixNano()), ackWait: cfg.AckWait,
		maxAckPending: cfg.MaxAckPending, pendingElsewhere: info.NumAckPending, maxBytes: cfg.MaxRequestMaxBytes,
		maxDeliver: max(cfg.MaxDeliver, 0), maxBatch: max(cfg.MaxRequestBatch, 0), maxExpires: cfg.MaxRequestExpires,
		inactiveThreshold: cfg.InactiveThreshold, filter: strings.Join(append(cfg.FilterSubjects, cfg.FilterSubject), " "),
		replicas: 1, serverTime: info.TimeStamp, localTime: at,
	}
	if settings.serverTime.IsZero() { // the answer has no timestamp, so assume that the clocks agree
		settings.serverTime = time.Unix(0, int64(at.wall))
	}
	if info.Cluster != nil {
		settings.replicas += len(info.Cluster.Replicas) // the list leaves out the leader
	}
	for _, wait := range cfg.BackOff {
		settings.ackWait = min(settings.ackWait, wait)
	}
	if skew := settings.serverTime.Sub(time.Unix(0, int64(at.wall))); skew.Abs() > time.Second {
		settings.warn("the server's clock is %v ahead of this process's: delays are counted by the server's", skew.Round(time.Millisecond))
	}
	if settings.maxDeliver > 0 {
		settings.warn("consumer %v has MaxDeliver %d: JetStream stops delivering a message after that, and only Holdfast, while it runs, "+
			"takes it on from there; set it to -1", s, settings.maxDeliver)
	}
	if info.PauseRemaining > 0 {
		settings.paused = fmt.Sprintf("consumer %v is paused by its owner for %v more: nothing comes until then", s, info.PauseRemaining.Round(time.Second))
		settings.warnings = append(settings.warnings, settings.paused)
	}
	if n := countStranded(info); settings.maxDeliver > 0 && n > 0 {
		settings.warn("consumer %v: up to %d messages after stream sequence %d were delivered MaxDeliver times and will never be delivered again; "+
			"see holdfast parked and holdfast doctor; raising MaxDeliver helps later ones only", s, n, info.AckFloor.Stream)
	}
	return settings
}

// describeChanges describes what the owner has changed since old was read.
func (settings *sourceInfo) describeChanges(old *sourceInfo) string {
	var list []string
	note := func(what string, was, is any) {
		if was != is {
			list = append(list, fmt.Sprintf("%s %v, which was %v", what, is, was))
		}
	}
	note("the ack wait", old.ackWait, settings.ackWait)
	note("MaxDeliver", old.maxDeliver, settings.maxDeliver)
	note("the filter", strconv.Quote(old.filter), strconv.Quote(settings.filter))
	if len(list) == 0 {
		return ""
	}
	return fmt.Sprintf("the owner of consumer %v has changed it; it now has %s", settings.source, strings.Join(list, ", "))
}

func (settings *sourceInfo) warn(format string, args ...any) {
	settings.warnings = append(settings.warnings, fmt.Sprintf(format, args...))
}

// countStranded returns an upper bound on the messages that were delivered, and are neither acknowledged nor pending,
// as after MaxDeliver. They keep the ack floor (up to which all is acknowledged) behind the latest delivery. A pending
// message does that too, so while there is one the result is 0. In both positions, Consumer counts deliveries, and
// Stream is a message's sequence.
func countStranded(info *jetstream.ConsumerInfo) uint64 {
	if info.NumAckPending > 0 || info.AckFloor.Consumer >= info.Delivered.Consumer {
		return 0
	}
	return info.Delivered.Stream - info.AckFloor.Stream
}

// ensureTopology creates the two streams and the back consumer if they are missing, and refuses existing ones that
// would lose copies. A stream that does not answer has lost its node or its leader. That affects only failed messages,
// so it is noted in settings.offlineStreams and settings.warnings, and is no error.
//
// If replicas is 0, the streams get as many as the source, so they are as safe and as available.
func (c *conn) ensureTopology(ctx context.Context, n names, settings *sourceInfo, replicas int) error {
	if err := checkVersion(c.nc.ConnectedServerVersion()); err != nil {
		return err
	}
	if replicas == 0 {
		replicas = settings.replicas
	}
	for _, want := range []jetstream.StreamConfig{workStream(n, replicas), parkedStream(n, replicas)} {
		err := c.ensureStream(ctx, settings, want)
		// A timeout is the stream's fault if the connection is still up, and the caller has not given up.
		if errors.Is(err, broker.ErrUnreachable) && c.alive() && ctx.Err() == nil {
			// Its settings cannot be read, so assume that it has the URL's size limit, if there is one. For a work
			// stream, observe then makes the connection check for room before each copy.
			want.MaxBytes = c.params.maxBytes
			c.limit.observe(want)
			settings.offlineStreams = append(settings.offlineStreams, want.Name)
			settings.warn("failed messages for stream %s stay with the consumer until the stream is back: %v", want.Name, err)
			continue
		}
		if err != nil {
			return err
		}
	}
	if slices.Contains(settings.offlineStreams, n.workStream()) { // the back consumer belongs to that stream
		return nil
	}
	return missingAsDetached(c.ensureBackConsumer(ctx, n, *settings))
}

// missingAsDetached turns [broker.ErrMissing] for one of Holdfast's streams into [broker.ErrDetached]. Holdfast gives
// up if a queue is missing at its start, but tries again after ErrDetached. That is needed because a cluster can say
// "not found" for a moment after it has created a stream.
func missingAsDetached(err error) error {
	if !errors.Is(err, broker.ErrMissing) {
		return err
	}
	return fmt.Errorf("jetstream: one of Holdfast's streams is not known yet, or was just deleted: %w: %s", broker.ErrDetached, err.Error())
}

// workStream keeps each copy until the back consumer has acknowledged it. A copy that must wait is a scheduled message,
// which the server moves to the back consumer's subject when it is due.
func workStream(n names, replicas int) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: n.workStream(), Description: "Holdfast: messages between two attempts and in a hold",
		Subjects: n.workSubjects(), Retention: jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage,
		Replicas: replicas, AllowMsgSchedules: true, AllowDirect: true,
	}
}

func parkedStream(n names, replicas int) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: n.parkedStream(), Description: "Holdfast: parked messages, kept for a human",
		Subjects: n.parkedSubjects(), Retention: jetstream.LimitsPolicy, Storage: jetstream.FileStorage,
		Discard: jetstream.DiscardNew, Replicas: replicas, AllowDirect: true,
	}
}

// ensureStream creates one of Holdfast's streams if it is missing, and checks its settings. It adds warnings to
// settings, and tells the connection of a size limit.
func (c *conn) ensureStream(ctx context.Context, settings *sourceInfo, want jetstream.StreamConfig) error {
	soon, cancel := context.WithTimeout(ctx, leaderElectionTimeout)
	defer cancel()
	have, err := c.streamConfig(soon, want.Name)
	if errors.Is(err, broker.ErrMissing) {
		if err := c.makeStream(ctx, want); err != nil {
			return err
		}
		have, err = c.streamConfig(ctx, want.Name)
	}
	if err != nil {
		return missingAsDetached(err)
	}
	c.limit.observe(have) // if a work stream has a size limit, the connection checks for room before each copy
	if have.Replicas < want.Replicas {
		settings.warn("stream %s has %d replicas and should have %d, as %s: while the server that has it is away, nothing can be retried, held or parked; "+
			"fix it with: nats stream edit %s --replicas %d", have.Name, have.Replicas, want.Replicas, settings.stream, have.Name, want.Replicas)
	}
	return checkLossless(have, want)
}

// leaderElectionTimeout is long enough for a stream to elect a new leader, if it can.
const leaderElectionTimeout = 5 * time.Second

func (c *conn) makeStream(ctx context.Context, want jetstream.StreamConfig) error {
	_, err := request(ctx, c, "make stream "+want.Name, "STREAM.CREATE."+want.Name, func(ctx context.Context) (jetstream.Stream, error) {
		return c.js.CreateStream(ctx, want)
	})
	switch {
	case errors.Is(err, jetstream.ErrStreamNameAlreadyInUse):
		return nil // made by somebody else meanwhile, and checked next
	case isCode(err, codeLimitRequired) && want.MaxBytes == 0: // the account demands a size limit, so use the URL's
		return c.makeLimitedStream(ctx, want)
	case isCode(err, codeNoPeers) && want.Replicas > 1:
		want.Replicas = 1 // a server is down; the next check of the stream warns
		return c.makeStream(ctx, want)
	}
	return err
}

func (c *conn) streamConfig(ctx context.Context, name string) (jetstream.StreamConfig, error) {
	stream, err := c.stream(ctx, name)
	if err != nil {
		return jetstream.StreamConfig{}, err
	}
	return stream.CachedInfo().Config, nil
}

// checkLossless refuses a stream of ours that somebody has set up so that it loses copies. An operator may set limits
// that reject new messages.
func checkLossless(have, want jetstream.StreamConfig) error {
	refuse := func(what string) error {
		return fmt.Errorf("jetstream: stream %s %s: %w; fix it (nats stream edit), or let Holdfast create a new one under another namespace",
			have.Name, what, broker.ErrMismatch)
	}
	// A size limit does not count if it is "guarded": the driver itself keeps the stream below it.
	limited := have.MaxMsgs > 0 || withoutGuardedLimit(have).MaxBytes > 0 || have.MaxMsgsPerSubject > 0
	// A limit per subject drops the oldest message even with discard=new, unless DiscardNewPerSubject is set.
	dropsPerSubject := have.MaxMsgsPerSubject > 0 && !have.DiscardNewPerSubject
	drops := have.Discard == jetstream.DiscardOld || dropsPerSubject
	switch {
	case !slices.Equal(have.Subjects, want.Subjects):
		return refuse(fmt.Sprintf("has the subjects %q, not %q", have.Subjects, want.Subjects))
	case have.Retention != want.Retention:
		return refuse(fmt.Sprintf("has %v retention, not %v", have.Retention, want.Retention))
	case want.AllowMsgSchedules && !have.AllowMsgSchedules:
		return refuse("does not allow scheduled messages")
	case have.Storage != jetstream.FileStorage:
		return refuse("is in memory")
	case have.MaxAge > 0:
		return refuse(fmt.Sprintf("drops messages after %v", have.MaxAge))
	case limited && drops:
		return refuse("has a limit at which it drops the oldest messages")
	case have.NoAck:
		return refuse("confirms nothing")
	case have.SubjectTransform != nil:
		return refuse("gives messages other subjects")
	}
	return nil
}

// unreadBackDescription marks a back consumer that a publisher has created, and that no session has used yet. From it,
// [wasReadBySession] tells whether Holdfast has ever consumed the queue.
const unreadBackDescription = "Holdfast: messages that wait for the first start of a consumer"

// orderedKey marks the back consumer of a service that keeps an order, whose failed messages are only unacknowledged.
const orderedKey = "holdfast.ordered"

func keepsOrder(back jetstream.ConsumerConfig) bool { return back.Metadata[orderedKey] != "" }

// backConfig is the consumer for returned copies. It has the source's ack wait, so the owner needs to set only one.
func backConfig(n names, settings sourceInfo) jetstream.ConsumerConfig {
	const unlimited = -1
	maxAckPending := unlimited
	if settings.maxAckPending == 1 { // the source delivers one at a time to keep an order, so its copies must too
		maxAckPending = 1
	}
	description := "Holdfast: messages that have come back for " + settings.String()
	if settings.onlySending {
		description = unreadBackDescription
	}
	var metadata map[string]string
	if settings.keepsOrder {
		metadata = map[string]string{orderedKey: "true"}
	}
	return jetstream.ConsumerConfig{
		Durable: settings.backConsumer(), Description: description, Metadata: metadata,
		FilterSubject: n.backSubject(settings.source), AckPolicy: jetstream.AckExplicitPolicy, AckWait: settings.ackWait,
		MaxDeliver: unlimited, MaxAckPending: maxAckPending,
	}
}

// ensureBackConsumer creates the back consumer, or updates it to match the source. A caller that only sends leaves an
// existing one as it is.
func (c *conn) ensureBackConsumer(ctx context.Context, n names, settings sourceInfo) error {
	want, at := backConfig(n, settings), source{n.workStream(), settings.backConsumer()}
	info, err := c.consumerInfo(ctx, at)
	switch {
	case err == nil && info.Config.FilterSubject != want.FilterSubject:
		return fmt.Errorf("jetstream: consumer %v reads %q and not %q, it is another queue's: %w; rename the consumer of one of the two",
			at, info.Config.FilterSubject, want.FilterSubject, broker.ErrMismatch)
	case err == nil && settings.onlySending:
		return nil
	case err == nil && matchesBackConfig(info.Config, want) && info.Config.Description != unreadBackDescription:
		if keepsOrder(info.Config) != settings.keepsOrder {
			_ = c.makeConsumer(ctx, at, want) // the mark is only for operators, and this user may not change consumers
		}
		return nil
	case err != nil && !errors.Is(err, broker.ErrMissing):
		return err
	}
	return c.makeConsumer(ctx, at, want)
}

func (c *conn) makeConsumer(ctx context.Context, at source, want jetstream.ConsumerConfig) error {
	// This is the API subject that the client will use. request watches it for a permission error.
	subject := "CONSUMER.CREATE." + at.stream + "." + at.consumer + "." + want.FilterSubject
	_, err := request(ctx, c, "make consumer "+at.String(), subject, func(ctx context.Context) (jetstream.Consumer, error) {
		return c.js.CreateOrUpdateConsumer(ctx, at.stream, want)
	})
	return err
}

// matchesBackConfig reports whether the existing consumer has the settings we need. Other settings could strand messages.
func matchesBackConfig(have, want jetstream.ConsumerConfig) bool {
	sameLimits := have.AckWait == want.AckWait && have.MaxDeliver == want.MaxDeliver && have.MaxAckPending == want.MaxAckPending
	hasExtras := len(have.BackOff) > 0 || have.HeadersOnly || have.InactiveThreshold != 0
	limitsPulls := have.MaxRequestBatch != 0 || have.MaxRequestExpires != 0
	return sameLimits && !hasExtras && !limitsPulls
}
