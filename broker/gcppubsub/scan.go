package gcppubsub

// Pub/Sub cannot show a message without delivering it. So to browse or replay a queue, an operator's command scans it:
// it pulls the messages, keeps them leased while it decides on each, and then releases those that stay. Package sift
// runs the scan. This file makes its calls, decides when it has seen everything, and builds the copies for a replay.
//
// Failure headers (a [broker.Capture]) are trusted only on a message that came through one of the driver's own topics.
// On any other, a producer may have forged them, so only their history is kept.
//
// A source is a subscription that a service consumes. The driver keeps subscriptions of its own beside it: -retry and
// -hold for copies of failed messages that wait, -parked for those that need a person, and -back for those that return
// to the consumer.

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/renewal"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

const (
	// scanWait and countWait are how long a scan, and a scan that only counts, wait for one more message. They give up
	// sooner after quietAnswers or more empty answers in a row. Pub/Sub may answer with nothing despite a backlog, so
	// these trade speed against the risk of missing a message.
	scanWait, countWait = 4 * time.Second, 2 * time.Second
	quietAnswers        = 8
)

// earlierLeasesEnd is a little more than one ack deadline after the start of this process. Until then, a command that
// was killed just before may still have messages leased. Pub/Sub does not reveal leased messages, so Sift takes no
// queue for empty before then.
var earlierLeasesEnd = time.Now().Add(ownAckDeadline + time.Second)

// Sift scans a queue, and implements [broker.Sifter]. Pub/Sub gives messages in no order, so Sift pulls up to 1,000 at
// once and presents them in publish order. On a source, each message pulled counts as a delivery.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Sifted{}, err
	}
	src, list, err := b.scannedSubscriptions(ctx, c, queue) // a source's -back subscription is scanned too
	if err != nil {
		return broker.Sifted{}, err
	}
	run := &sift.Run{Options: opts, Pick: pick}
	reader := b.newStoredReader(c, queue, src)
	for _, at := range list {
		source := reader.newSource(ctx, at, scanWait)
		source.notBefore = earlierLeasesEnd
		source.native = opts.Native
		over, err := sift.Scan(ctx, run, source, source.config())
		if run.Sum.Kept > 0 { // each message that stays is now one delivery closer to the limit of a dead-letter policy
			readcost.SessionOf(ctx).SetWarning(queue, readcost.Of(at.readFacts()).NearLimitWarning(source.highestCount))
		}
		if over { // the limit, pick or an error has ended the run
			return run.Sum, err
		}
	}
	return run.Sum, nil
}

// storedReader reads the messages of a queue, for a scan or a drain.
type storedReader struct {
	broker              *Broker
	conn                *conn
	queue               string
	source              source
	subscriptionsByName map[string]*pubsubpb.Subscription // a cache of those from which dead letters say that they come
}

func (b *Broker) newStoredReader(c *conn, queue string, src source) *storedReader {
	return &storedReader{b, c, queue, src, map[string]*pubsubpb.Subscription{}}
}

// newSource prepares the scan of one subscription. Consumers keep the messages of a -hold or -retry subscription leased
// until they are due, which hides them. So there it publishes a recall: a message that makes them release those.
func (s *storedReader) newSource(ctx context.Context, at scannedSubscription, wait time.Duration) *scanSource {
	source := &scanSource{leaseQueue: leaseQueue{s.conn, at.path}, reader: s, at: at, wait: wait, clock: newServerClock(), targets: map[broker.Target]destination{}}
	if kind := at.queue.GetLabels()[label]; kind == kindHold || kind == kindRetry {
		source.recaller = &recaller{}
		source.sendRecall(ctx)
	}
	if at.ours && isParkedName(at.path) {
		source.renewals = &renewalWatch{mark: at.queue.GetLabels()[renewal.MarkName], began: time.Now()}
	}
	return source
}

type pickedMessage = sift.Selected[*pubsubpb.ReceivedMessage]

// scanSource implements [sift.Source] for one subscription. The scan makes one Receive and one Send at a time.
type scanSource struct {
	leaseQueue // the calls to pull, renew, release and acknowledge
	reader     *storedReader
	at         scannedSubscription
	wait       time.Duration
	clock      *serverClock  // estimates Pub/Sub's time, so that the scan can tell which messages came after its start
	recaller   *recaller     // nil unless consumers hide the messages
	renewals   *renewalWatch // nil unless consumers may renew the messages

	notBefore time.Time // the earliest end of the scan

	highestCount int // the highest delivery count so far; only Read writes it

	renewalDoubt string // why a consumer's renewal may have hidden messages to the end; only Exhausted writes it

	// Only Receive writes these.
	emptyRun    int  // how many empty answers have come in a row
	longestGap  int  // the longest such run after which a message still came
	timedOut    bool // the last pull waited its full time in vain
	hasKeys     bool // a message had an ordering key
	hasMessages bool // it has received something other than recalls

	targets map[broker.Target]destination // a cache; only Send uses it

	native bool // the caller wants [broker.Stored.Native]
}

func (s *scanSource) config() sift.ScanConfig {
	return sift.ScanConfig{
		Lease: ownAckDeadline, Wait: s.wait, MaxBatch: maxPullBatch, MaxCopied: s.reader.broker.conf.ReplayBatch, Parallel: 1, Window: maxPullBatch,
		Now: s.clock.now, Grouped: s.at.queue.GetEnableMessageOrdering(),
	}
}

func (s *scanSource) Receive(ctx context.Context, most int, wait time.Duration) ([]leasedMessage, error) {
	if s.timedOut { // the last pull has waited in vain, so a shorter one is enough to confirm that
		wait /= 4
	}
	began := time.Now()
	list, err := s.leaseQueue.Receive(ctx, most, wait)
	s.timedOut = len(list) == 0 && time.Since(began) >= s.wait
	if len(list) > 0 {
		s.longestGap = max(s.longestGap, s.emptyRun)
		s.emptyRun = 0
	} else {
		s.emptyRun++
	}
	return s.accept(ctx, list), err
}

// accept notes what the messages show about their queue, and leaves out recalls.
func (s *scanSource) accept(ctx context.Context, list []leasedMessage) []leasedMessage {
	// This comes first, because what takeRecall does with a recall depends on it.
	s.hasMessages = s.hasMessages || slices.ContainsFunc(list, func(r leasedMessage) bool { return !isRecall(r.Message.GetMessage()) })
	return slices.DeleteFunc(list, func(r leasedMessage) bool {
		m := r.Message.GetMessage()
		s.clock.observe(m)
		s.renewals.observe(m)
		s.hasKeys = s.hasKeys || m.GetOrderingKey() != ""
		if s.recaller != nil && isRecall(m) {
			s.takeRecall(ctx, r)
			return true
		}
		return false
	})
}

// Exhausted reports whether the scan is over, and doubt tells the operator why messages may have been missed. Pub/Sub
// can answer with nothing despite a backlog. The more often it has done so in this scan (longestGap), the longer the
// queue must stay quiet. Before a scan of hidden messages ends, it may send another recall.
func (s *scanSource) Exhausted(ctx context.Context, q sift.Quiet) (over bool, doubt string, err error) {
	if time.Now().Before(s.notBefore) {
		s.emptyRun = 0 // leased messages may still reappear, so these empty answers do not count
		return false, "", nil
	}
	doubt = s.recaller.doubt() // set if consumers may still hide messages
	switch {
	case q.LostResponse:
		doubt = "the answer to a pull was lost, and its messages are hidden until their ack deadline"
	case q.Empty == 0: // the pulls since the last new message have failed, or brought only repeats and later arrivals
		doubt = "Pub/Sub kept sending messages that were new or seen already"
	case q.Leased > 0 && s.hasKeys && s.at.queue.GetEnableMessageOrdering():
		doubt = "with message ordering, a message that stays can hide later ones with its key"
	}
	neededTime := s.wait * time.Duration(1+min(s.longestGap, 2)) // one to three waits
	neededAnswers := quietAnswers + 2*s.longestGap
	if q.For < neededTime && s.emptyRun < neededAnswers {
		return false, doubt, nil
	}
	if s.recallAgain(ctx) {
		return false, doubt, nil
	}
	goOn, hidden := s.awaitRenewal(ctx, q)
	s.renewalDoubt = hidden
	return !goOn, cmp.Or(hidden, doubt), nil
}

// Delete acknowledges messages. A scan would go on after an error that concerns only one message ([broker.ConcernsOneMessage]).
// Delete reports it as an unknown outcome instead, which ends the scan: with exactly-once delivery, the other leases
// are likely over too.
func (s *scanSource) Delete(ctx context.Context, ids []string) []error {
	errs := s.leaseQueue.Delete(ctx, ids)
	for i, err := range errs {
		if broker.ConcernsOneMessage(err) {
			errs[i] = fmt.Errorf("gcppubsub: a message was not removed and comes again: %w: %s", broker.ErrUnknown, err.Error())
		}
	}
	return errs
}

func (s *scanSource) Read(ctx context.Context, m *pubsubpb.ReceivedMessage) (*broker.Stored, error) {
	s.highestCount = max(s.highestCount, int(m.GetDeliveryAttempt()))
	stored, err := s.reader.read(ctx, s.at, m)
	if err == nil && s.native {
		stored.Native = nativeFields(m.GetMessage(), stored.Message, s.at)
	}
	return stored, err
}

// InOrder reports that every copy must keep its place in the order, so the scan sends one batch at a time.
func (*scanSource) InOrder(pickedMessage) bool { return true }

// Send publishes the replies, and then the copies in one batch for each destination.
func (s *scanSource) Send(ctx context.Context, batch []pickedMessage) []error {
	errs := make([]error, len(batch))
	// Both maps are by destination: the copies, and their positions in batch.
	indexes, copies := map[destination][]int{}, map[destination][]*pubsubpb.PubsubMessage{}
	for i, p := range batch {
		if p.Action.Verb == broker.VerbReply {
			errs[i] = s.reply(ctx, p.Stored.Message, p.Action.Reply)
			continue
		}
		to, err := s.resolveTarget(ctx, p.Action.Target)
		if err != nil {
			errs[i] = err
			continue
		}
		m := p.Message.GetMessage()
		out := to.copyForAction(m, p.Stored, s.at.trusts(m), p.Action)
		// Pub/Sub would confirm and drop a copy that the subscription's filter does not take, so refuse that
		// beforehand.
		const replay = true
		errs[i] = to.checkFilter(p.Stored.Message, out, replay)
		if errs[i] == nil {
			indexes[to] = append(indexes[to], i)
			copies[to] = append(copies[to], out)
		}
	}
	for to, list := range copies {
		for n, err := range s.store(ctx, to, list) {
			errs[indexes[to][n]] = err
		}
	}
	return errs
}

// store publishes copies, and then checks that a subscription has kept them. Pub/Sub confirms them even without one.
func (s *scanSource) store(ctx context.Context, to destination, list []*pubsubpb.PubsubMessage) []error {
	if to.verifier != nil { // the target is a subscription
		return to.verifier.store(ctx, list)
	}
	// The target is a topic, so any subscription of it will do. A maximum age of 0 demands a lookup that begins after
	// the publish. If that fails, the outcome is unknown (verificationError).
	return verifyConfirmed(s.conn.publishAll(ctx, to.topic, list), func() error { return verificationError(s.conn.verifyRouted(to.topic, 0)) })
}

func (s *scanSource) resolveTarget(ctx context.Context, target broker.Target) (to destination, err error) {
	target.Key = "" // the key does not affect the destination
	to, known := s.targets[target]
	if !known {
		if to, err = s.reader.broker.resolveTarget(ctx, s.conn, target); err == nil {
			s.targets[target] = to
		}
	}
	return to, err
}

// read converts m, and also changes it. A copy by the driver may have attributes moved into JSON or renamed, to fit
// Pub/Sub's limits, and read restores those.
//
// A trusted message is known to be such a copy. Any other is one if it is a dead letter of a -back subscription. So it
// is restored only after the lookup of the subscription that it was dead-lettered from.
func (s *storedReader) read(ctx context.Context, at scannedSubscription, m *pubsubpb.ReceivedMessage) (*broker.Stored, error) {
	if at.trusts(m.GetMessage()) { // the attributes that name a dead letter's source may be among those in JSON
		const ours = true
		m.Message = restoreAttributes(m.GetMessage(), ours)
	}
	from, err := s.deadLetterSource(ctx, at, m.GetMessage().GetAttributes())
	// The restored attributes may have revealed a dead letter, so trusts can give another answer than above.
	if !at.trusts(m.GetMessage()) {
		m.Message = restoreAttributes(m.GetMessage(), from.fromBack)
	}
	// The publish time of a dead letter is when Pub/Sub moved it. But in a -back subscription it is a copy of one,
	// which was published later.
	if p := m.GetMessage(); from.queue != "" && !at.back {
		p.Attributes[attrDeadLetteredAt] = firstPublished(p).Format(time.RFC3339Nano)
	}
	return s.toStored(at, m.GetMessage(), from), err
}

// toStored converts a message to the form that an operator sees. from is empty unless it is a dead letter.
func (s *storedReader) toStored(at scannedSubscription, raw *pubsubpb.PubsubMessage, from deadLetterSource) *broker.Stored {
	m := decodeMessage(raw)
	capture, err := readCapture(raw.GetAttributes(), anyQueue)
	trusted := at.trusts(raw)
	// A trusted copy records where the message was first published. For any other, the origin is where it was found.
	m.Origin = origin(raw, capture, trusted, from.topic, s.source.queue)
	if !trusted {
		capture = capture.History(m.Origin) // capture may be nil
	}
	if capture != nil {
		m.Attempt = capture.Attempt
		m.Lap = capture.Lap // how often it was held
	}
	deadLetterReason := ""
	if from.queue != "" { // it is a dead letter
		deadLetterReason = "delivery attempts" // it has reached the policy's maximum of those
		// Without trusted failure headers, the best origin is the queue that gave it up.
		if capture == nil || !trusted {
			m.Origin.Queue = from.queue
		}
	}
	return s.broker.formats.Attach(&broker.Stored{Message: &m, Queue: s.queue, Capture: capture, CaptureErr: err, DeadLettered: deadLetterReason})
}

// copyForAction makes the copy of raw that an action asks for. A fresh copy starts again, with only the history of its
// failures. Any other keeps its failure headers, as far as they are trusted. Both get the action's stamp: headers such
// as the id of the replay.
//
// If these do not fit, they shrink, and at last are left out. Attributes are moved into JSON ("folded") to make room
// only if Holdfast alone reads the copy: for other readers, matching the original matters more.
func (dest destination) copyForAction(raw *pubsubpb.PubsubMessage, stored *broker.Stored, trusted bool, action broker.Action) *pubsubpb.PubsubMessage {
	keepHeader := allHeaders
	if action.Fresh {
		keepHeader = exceptFailureHeaders(stored.Message)
	}
	bare := copyOf(raw, copyHeaders(raw.GetAttributes(), keepHeader))
	// The handler's record of an earlier dead-lettering is passed on only if the copy returns to that handler.
	dest.passOnDeadLetterRecord(bare, raw, trusted && action.Target.Queue == stored.Message.Origin.Queue)
	stamp := map[string]string{}
	for name, v := range action.Stamp {
		stamp[name] = formatValue(v)
	}
	var capture *broker.Capture    // the failure headers that must be written anew, if any
	if !action.Fresh && !trusted { // moving a message by hand does not make its failure headers trusted
		bare.Attributes = copyHeaders(bare.Attributes, exceptCapture)
		capture = stored.Capture
	}
	if action.Fresh {
		if body := stored.FreshBody(); !bytes.Equal(body, stored.Message.Body) { // another library had recorded the failure in the body
			bare.Data = body
		}
		capture = stored.History(action.Target)
	}
	// Without a new key, the consumer of the copy should see the original's topic and key. With one, setRoute writes
	// those.
	if dest.ours() && action.Target.Key == "" {
		setOriginHeaders(bare.Attributes, stored.Message.Origin.Exchange, stored.Message.Origin.Key)
	}
	dest.setRoute(bare, action.Target)
	additions := []map[string]string{stamp, {}} // the attributes to add, in the order in which they are tried
	if capture != nil {
		full := []map[string]string{encodeCapture(fullCapture(capture), stamp)} // it nearly always fits, so try it before encoding the smaller forms
		if m := firstCopyThatFits(dest.topic, bare, bare.Attributes, full, withoutFolding); m != nil {
			return m
		}
		additions = slices.Concat(shrinkingCaptures(capture, stamp), additions)
	}
	if m := firstCopyThatFits(dest.topic, bare, bare.Attributes, additions, dest.ours()); m != nil {
		return m
	}
	return bare // nothing fits, and the publish will report which limit it exceeds
}

func (s *scanSource) reply(ctx context.Context, request *broker.Message, r *broker.Reply) error {
	topic, m, err := s.reader.broker.names.buildReply(request, r)
	if err != nil {
		return err
	}
	return s.conn.publish(ctx, topic, m)
}

// buildReply is an operator's reply to a request, and where it goes.
func (n names) buildReply(request *broker.Message, r *broker.Reply) (topic string, m *pubsubpb.PubsubMessage, err error) {
	if request.ReplyTo == "" || r == nil {
		return "", nil, fmt.Errorf("gcppubsub: the message names no reply address: %w", broker.ErrUnrouted)
	}
	return n.topic(request.ReplyTo), encodeReply(request, r), nil
}
