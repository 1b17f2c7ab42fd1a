package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/spool"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/topology"
)

// AMQP cannot read a message without delivering it, and a quorum queue drops a message after too many deliveries. So a
// scan can do harm. This file collects the facts from which package readcost decides how much, keeps a scan from losing
// messages at that limit, and puts back those that it has lost all the same.

const noManagementAPI = "policies show only in the management API, which was not asked"

// readFacts returns the facts that AMQP shows, which leave out policies. A queue of unknown type counts as a quorum
// queue.
func (s serverVersion) readFacts(info queueInfo) readcost.Facts {
	if info.queueType == queueClassic {
		// A client can have its messages without counting as a consumer.
		return readcost.Facts{Counting: readcost.NeverCounts, HidesReaders: true}
	}
	f := readcost.Facts{Counting: readcost.AlwaysCounts, Unknown: noManagementAPI, Effect: s.browseWarning()}
	f.HidesReaders = info.queueType == queueUnknown
	if s.nackIsFree() {
		f.Counting = readcost.CountsIfCut // only a scan that loses its channel counts
	}
	if info.deliveryLimit > 0 {
		f.Limit = optional.Counted(int64(info.deliveryLimit - 1)) // how often a message may be given back
	}
	if s.hasDefaultDeliveryLimit() {
		f.Cure = `put "delivery-limit": -1 into the queue's policy, and give Holdfast the management API`
	}
	return f
}

// browseWarning explains that browsing counts as a delivery. It applies to quorum queues, and to
// queues whose type we may not ask for.
func (s serverVersion) browseWarning() string {
	const prefix = "before RabbitMQ 4.3 a quorum queue counts browsing as a delivery: "
	switch {
	case s.nackIsFree():
		return ""
	case s.hasDefaultDeliveryLimit():
		return prefix + "a message browsed more often than the queue's delivery limit (20 unless it sets another) is dropped or dead-lettered"
	}
	return prefix + "if the queue has a delivery limit, a message browsed more often than that is dropped or dead-lettered"
}

func (s serverVersion) defaultLimit() (limit optional.Count) {
	if s.hasDefaultDeliveryLimit() {
		limit = optional.Counted(defaultDeliveryLimit)
	}
	return limit
}

// infoForScan returns a queue's type and arguments. It asks the management API for the type if AMQP does not show it.
func (b *Broker) infoForScan(ctx context.Context, c *conn, queue string) (queueInfo, error) {
	info, err := b.queueInfos.getForScan(ctx, c, queue)
	if b.api != nil && err == nil && info.queueType == queueUnknown {
		if settings, apiErr := b.api.settings(ctx, queue, c.server.defaultLimit()); apiErr == nil {
			info.queueType = parseQueueType(settings.Type)
			info.onlyType = true
		}
	}
	return info, err
}

// readFacts returns a queue's facts, with its policies if the management API shows them.
func (b *Broker) readFacts(ctx context.Context, c *conn, queue string) readcost.Facts {
	info, _ := b.infoForScan(ctx, c, queue) // an unknown type is the worst case
	f := c.server.readFacts(info)
	if b.api != nil && info.queueType != queueClassic {
		settings, err := b.api.settings(ctx, queue, c.server.defaultLimit())
		if err == nil {
			f = c.server.effectiveFacts(settings)
		} else {
			f.Unknown = err.Error()
		}
	}
	// At its limit, one of Holdfast's delay queues (a rung) only sends a retry back early.
	f.Forwards = c.server.nackIsFree() && namesOf(b.conf.Namespace).Place(queue) == topology.PlaceRung
	return f
}

// effectiveFacts returns the facts of a quorum queue whose settings the management API has shown.
func (s serverVersion) effectiveFacts(settings queueSettings) readcost.Facts {
	f := s.readFacts(queueInfo{queueType: queueQuorum})
	f.Unknown = ""
	f.Limit = settings.Limit
	f.Delays = settings.Delays
	f.Cure = settings.Cure
	if f.Counting == readcost.AlwaysCounts && f.Limit.Known() {
		f.Effect = fmt.Sprintf("each read counts towards its delivery limit of %d, beyond which RabbitMQ drops or dead-letters a message", f.Limit.Or(0))
	}
	return f
}

// readSource implements [readcost.Source] and [readcost.StatisticsSource].
type readSource struct {
	broker *Broker
	conn   *conn
	queue  string
}

func (s readSource) Facts(ctx context.Context) readcost.Facts {
	return s.broker.readFacts(ctx, s.conn, s.queue)
}

func (s readSource) Statistics(ctx context.Context) (counts readcost.Statistics, known bool) {
	if s.broker.api == nil {
		return counts, false
	}
	counts, err := s.broker.api.statistics(ctx, s.queue)
	return counts, err == nil
}

// A scan may need the content of the messages that it has given back: to show them again to the command's next scan, to
// replace one that is near the queue's delivery limit by a copy, or to put back those that an unknown limit has
// dropped. This section keeps that content, and the delivery counts.
//
// A quorum queue drops a message whose delivery count passes its limit. Before RabbitMQ 4.3, giving a message back
// raises that count. A limit is unknown if a policy may set it, and the policies could not be looked up.

const (
	// maxRereadBytes is how much of a queue stays in memory for a second scan. Beyond it, that scan takes the messages
	// again.
	maxRereadBytes = 256 << 20

	// deliveryOverhead estimates the memory of a delivery beside its bytes.
	deliveryOverhead = 1 << 10
)

// takenMessages remembers what a scan needs of the deliveries that it has not removed. It is keyed by delivery tag. Its
// zero value remembers nothing.
type takenMessages struct {
	cost     readcost.Cost // Level is readcost.Costs if giving a message back counts towards a limit
	toStored func(*amqp.Delivery) *broker.Stored

	mu         sync.Mutex
	rereadable bool                     // messages has every delivery, so that a second scan can use it
	bytes      int                      // the estimated memory of messages
	messages   map[uint64]amqp.Delivery // by tag
	counts     map[uint64]int           // by tag: the delivery count that each will have once it is given back
	spooled    map[uint64]spool.Entry   // by tag: those that keep has moved from messages to spool
	spool      spool.File               // a temporary file
	formats    *formats.Formats         // of the messages in spool, which does not store them
}

// guardsLimit reports whether giving a message back brings it closer to a known limit.
func (t *takenMessages) guardsLimit() bool {
	return t.cost.Level == readcost.Costs && t.cost.Limit.Known()
}

// mayBeDropped reports whether giving a message back counts towards a limit that could not be looked up.
func (t *takenMessages) mayBeDropped() bool {
	return t.cost.Level == readcost.Costs && t.cost.Unknown != "" // Unknown says why it could not
}

// countAfterReturn returns the delivery count that m will have once it is given back. A dead letter may still have the
// x-delivery-count header from its old queue. Such a foreign count means nothing to this queue, and is taken for 0.
func (t *takenMessages) countAfterReturn(m *amqp.Delivery) int {
	count, _ := readCounter(m.Headers[headerDeliveryCount])
	if !m.Redelivered { // a first delivery has no count of its own
		count = 0
	}
	if t.cost.Counting == readcost.AlwaysCounts { // before RabbitMQ 4.3
		return count + 1
	}
	// From 4.3 on, giving back adds nothing, and leaves a foreign count in the header. A true count exceeds neither the
	// acquired count, which includes every delivery, nor the limit. Without a known limit, the result is 0.
	if acquired, _ := readCounter(m.Headers[headerAcquiredCount]); count > min(acquired, int(t.cost.Limit.Or(0))) {
		return 0
	}
	return count
}

// isTooHigh reports whether a message must not be given back with this count, because it would be too near the limit.
func (t *takenMessages) isTooHigh(count int) bool {
	return t.guardsLimit() && t.cost.ReadsLeft(count) < 0
}

// add records a delivery's count, and its content if that may be needed.
func (t *takenMessages) add(m amqp.Delivery) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[uint64]int{}
		t.messages = map[uint64]amqp.Delivery{}
		t.spooled = map[uint64]spool.Entry{}
	}
	count := t.countAfterReturn(&m)
	if count > 0 && (t.cost.Limit.Known() || t.mayBeDropped()) {
		t.counts[m.DeliveryTag] = count
	}
	// The content may be needed for a second scan, for a replacement, or to put the message back.
	if t.rereadable || t.isTooHigh(count) || t.mayBeDropped() {
		t.messages[m.DeliveryTag] = withClonedHeaders(m)
		t.bytes += memoryOf(&m)
		t.rereadable = t.rereadable && t.bytes <= maxRereadBytes
	}
}

// keep is called for a message that will be given back. If memory is full (maxScanBytes), it moves the message to the
// file, provided that it is remembered only in case an unknown limit drops it.
func (t *takenMessages) keep(tag uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, found := t.messages[tag]
	onlyForRestoring := !t.rereadable && t.mayBeDropped()
	if !found || !onlyForRestoring || t.bytes <= maxScanBytes {
		return
	}
	t.bytes -= memoryOf(&m)
	delete(t.messages, tag)
	// After an error, the content is forgotten. If the limit then drops the message, the scan reports it as missing.
	stored := t.toStored(&m)
	t.formats = stored.Message.Formats
	if entry, err := t.spool.Add(stored); err == nil {
		t.spooled[tag] = entry
	}
}

func memoryOf(m *amqp.Delivery) int {
	return len(m.Body) + wire.TableSize(m.Headers) + deliveryOverhead
}

// withClonedHeaders returns m with a clone of its headers, because decoding a delivery changes them.
func withClonedHeaders(m amqp.Delivery) amqp.Delivery {
	m.Headers = maps.Clone(m.Headers)
	return m
}

// forget is called for a message that the scan removes from the queue.
func (t *takenMessages) forget(tag uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m, found := t.messages[tag]; found {
		t.bytes -= memoryOf(&m)
	}
	delete(t.messages, tag)
	delete(t.spooled, tag)
	delete(t.counts, tag)
}

// list returns the deliveries in memory, in order.
func (t *takenMessages) list() (all []amqp.Delivery) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, tag := range slices.Sorted(maps.Keys(t.messages)) {
		all = append(all, withClonedHeaders(t.messages[tag]))
	}
	return all
}

// tags returns, in order, the tags of the remembered messages whose counts wanted accepts.
func (t *takenMessages) tags(wanted func(count int) bool) []uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := slices.AppendSeq(slices.Collect(maps.Keys(t.messages)), maps.Keys(t.spooled))
	slices.Sort(all)
	return slices.DeleteFunc(all, func(tag uint64) bool { return !wanted(t.counts[tag]) })
}

// stored returns a remembered message, from memory or from the file.
func (t *takenMessages) stored(tag uint64) (*broker.Stored, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m, found := t.messages[tag]; found {
		return t.toStored(new(withClonedHeaders(m))), nil
	}
	m, err := t.spool.Read(t.spooled[tag])
	if err == nil {
		m.Message.Formats = t.formats
	}
	return m, err
}

func (t *takenMessages) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spool.Close()
}

func (t *takenMessages) highestCount() (highest int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, count := range t.counts {
		highest = max(highest, count)
	}
	return highest
}

// droppedFirst returns the tags of the messages that an unknown limit has most likely dropped, given how many the queue
// lacks after the requeue (at least one). A limit drops all messages from a certain count on, so these are the ones
// with the highest counts.
//
// With equal counts, it may return more tags than messages are missing: with the counts 1, 3, 3, 3 and two missing, it
// returns three. That is plausible, since new arrivals can hide some of the loss. But if it would return at least twice
// as many as are missing, it assumes another cause than a limit, and returns none.
func (t *takenMessages) droppedFirst(missing int) (tags []uint64) {
	t.mu.Lock()
	counts := slices.Sorted(maps.Values(t.counts))
	t.mu.Unlock()
	if !t.mayBeDropped() || len(counts) == 0 {
		return nil
	}
	lowestDropped := counts[max(len(counts)-missing, 0)]
	survivors, _ := slices.BinarySearch(counts, lowestDropped) // how many have a lower count
	if dropped := len(counts) - survivors; dropped >= 2*missing {
		return nil
	}
	return t.tags(func(count int) bool { return count >= lowestDropped })
}

// A scan sees the delivery count only once it has the message. So instead of giving back a message that has no reads
// left, it replaces it by a copy at the end of the queue, whose count starts again.

// countAfterFirstRead is the delivery count of a new message, once a scan has given it back.
const countAfterFirstRead = 1

// checkFirstMessage refuses a scan that would have to replace messages, but has no permission to publish the copies. It
// takes one message to see its count, unless the limit is too low even for a message that was never delivered.
//
// A refusal thus costs that message a delivery. A quorum queue puts it back behind the others that were read before, so
// the next try costs a different one.
//
// It checks nothing if a policy may hide the limit, if the scan reads as little as it can (singly), or if the scan
// already has messages from the command's previous one.
func (s *scanRun) checkFirstMessage(ctx context.Context) error {
	reader := s.reader
	// guardsLimit: giving back counts towards a known limit. Unknown is set if the policies could not be looked up.
	limitIsCertain := reader.taken.guardsLimit() && s.cost.Unknown == ""
	if !limitIsCertain || s.singly || reader.received > 0 {
		return nil
	}
	if !reader.taken.isTooHigh(countAfterFirstRead) {
		reader.remaining = 1 // so that the reader takes no second message
		first, err := s.next(ctx)
		if err != nil {
			return err
		}
		if first != nil {
			reader.buffer = slices.Insert(reader.buffer, 0, *first) // the scan still has to see it
		}
		reader.remaining = s.limit - reader.received // the rest of the scan
		if !reader.taken.isTooHigh(reader.taken.highestCount()) {
			return nil
		}
	}
	// Messages will need copies. Declaring the route for those, the queue's replay exchange (fresh), shows whether they
	// are permitted. Nothing is published, so the router needs no publisher.
	router := newCopyRouter(s.conn, s.broker.layout(s.conn, broker.Subscription{}), nil)
	if _, err := router.declareRoute(ctx, routeKey{queue: s.queue, fresh: true}); !errors.Is(err, broker.ErrPermission) {
		return err // nil if they are permitted
	}
	s.refused = true
	return classified(broker.ErrConfig, "%s", s.cost.WithRemedy(fmt.Sprintf("queue %q has no reads left before its delivery limit of %d. "+
		"Do not try again, even with --allow-side-effects: each try counts for one message", s.queue, s.cost.Limit.Or(0))))
}

// replaceNearLimit replaces the kept messages that must not be given back. It runs at the end of the scan.
func (s *scanRun) replaceNearLimit(ctx context.Context) error {
	reader := s.reader
	if s.cost.Level != readcost.Costs || s.refused || s.ch.IsClosed() { // Costs: a requeue counts towards a limit
		return nil
	}
	if s.allRemoved() && reader.received <= ackBurst {
		// Nothing goes back. With more than ackBurst acknowledgements, [scanRun.takeRest] may take one further message
		// to flush them before the close, and that one would go back.
		return nil
	}
	// Before the requeue, the scan takes all other messages that were requeued before, to keep their order. Do that
	// now, while they can still be replaced.
	if err := reader.takeRedelivered(ctx, s.depth); err != nil {
		return err
	}
	// If the limit is unknown, the scan normally counts the queue afterwards (checksShortfall), and puts back what was
	// dropped. With another reader, the count cannot show that. So replace every message that was given back before:
	// the other reader has broken the order anyway.
	if reader.taken.mayBeDropped() && s.checksShortfall() && s.hasOtherReader(ctx) {
		// A failure is no error: there may be no limit.
		_ = s.replace(ctx, reader.taken.tags(func(count int) bool { return count > countAfterFirstRead }))
	}
	return s.replace(ctx, reader.taken.tags(reader.taken.isTooHigh))
}

// hasOtherReader reports whether the queue has more consumers than the scan's own. A quorum queue still counts those
// after their cancel, as long as they have unacknowledged messages.
func (s *scanRun) hasOtherReader(ctx context.Context) bool {
	q, err := s.reader.inspect(ctx)
	return err == nil && q.Consumers > s.reader.consumersServed
}

// replace puts a copy of each message at the end of the queue, and acknowledges the original.
func (s *scanRun) replace(ctx context.Context, tags []uint64) error {
	left, err := s.copyAll(ctx, tags, func(tag uint64, done func(error)) {
		s.reader.ack(pendingAck{tag: tag, observer: noopObserver{}, done: done})
	})
	s.replaced += len(tags) - len(left)
	if err != nil {
		return fmt.Errorf("%s of queue %q could not be replaced before the delivery limit, so do not read it again: %w",
			textfmt.Count(len(left), "message"), s.queue, err)
	}
	return nil
}

// copyAll puts a copy of each message with one of these delivery tags at the end of the queue. For each copy that is
// stored it calls confirmed, which deals with the original and then calls done. It returns the tags of those that fail,
// and the last error. It gives up after an error that concerns more than one message.
func (s *scanRun) copyAll(ctx context.Context, tags []uint64, confirmed func(tag uint64, done func(error))) (left []uint64, failure error) {
	if len(tags) == 0 {
		return nil, nil
	}
	copies, err := s.broker.OpenCopyPublisher(ctx)
	if err != nil {
		return tags, err
	}
	defer copies.Close()
	for batch := range slices.Chunk(tags, maxCopiesInFlight) {
		if failure != nil && !broker.ConcernsOneMessage(failure) {
			left = append(left, batch...)
			continue
		}
		for i, err := range s.copyBatch(copies, batch, confirmed) {
			if err != nil {
				failure = err
				left = append(left, batch[i])
			}
		}
	}
	return left, failure
}

// copyBatch copies some messages at once, and returns the outcome of each when all are known.
func (s *scanRun) copyBatch(copies broker.CopyPublisher, tags []uint64, confirmed func(tag uint64, done func(error))) []error {
	outcomes := make([]error, len(tags))
	var pending sync.WaitGroup // the deferred Wait lets the callbacks fill outcomes before the caller sees it
	defer pending.Wait()
	for i, tag := range tags {
		pending.Add(1)
		done := func(err error) {
			outcomes[i] = err
			pending.Done()
		}
		m, err := s.reader.taken.stored(tag)
		if err != nil {
			done(err)
			continue
		}
		// Return publishes m to its own queue. With an empty mark, it sets no HeaderImported.
		copies.Return(m, "", func(err error) {
			if err != nil {
				done(err)
				return
			}
			confirmed(tag, done)
		})
	}
	return outcomes
}

// limitWarning returns a warning for people about how near the kept messages are to the delivery limit, or "". If
// messages were replaced, it says so. If none were and no reads are left, it adds how to lift the limit (WithRemedy).
// The scans of holdfast park (singly) omit that advice.
func (s *scanRun) limitWarning() string {
	count := s.reader.taken.highestCount()
	switch {
	case s.replaced > 0 && s.cost.Unknown != "": // Unknown says why the policies could not be looked up
		return fmt.Sprintf("to keep %s below any delivery limit, Holdfast put copies at the end of the queue in their place", textfmt.Count(s.replaced, "message"))
	case s.replaced > 0:
		return fmt.Sprintf("to keep %s below the delivery limit, Holdfast put copies at the end of the queue in their place; %s",
			textfmt.Count(s.replaced, "message"), s.cost.NearLimitWarning(count))
	case count == 0, s.refused: // nothing has counted, or the refusal has said it all
		return ""
	case s.cost.Limit.Known() && s.cost.ReadsLeft(count) <= 0 && !s.singly:
		return s.cost.WithRemedy(s.cost.NearLimitWarning(count))
	}
	return s.cost.NearLimitWarning(count)
}

// A policy may set a delivery limit that a scan cannot see. So it counts the queue again afterwards. If messages are
// missing (a shortfall), it publishes the copies that it has kept.

// checksShortfall reports whether giving messages back may make the broker drop some. That leaves out Holdfast's delay
// queues (rungs), which send a message at its limit back to its consumer.
func (s *scanRun) checksShortfall() bool {
	return s.cost.Level == readcost.Costs && s.names.Place(s.queue) != topology.PlaceRung
}

// keptCount is how many deliveries the scan gives back.
func (s *scanRun) keptCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reader.received - s.removed - s.replaced
}

// recount waits until the queue has the kept messages again. If they may have been dropped, it deals with a shortfall,
// or warns that it cannot tell.
func (s *scanRun) recount(ctx context.Context) {
	if s.cost.Delays { // RabbitMQ's delayed retry hides requeued messages from the count
		return
	}
	kept := s.keptCount()
	if kept == 0 || !s.checksShortfall() {
		_, _ = s.reader.awaitDepth(ctx, s.depthAfterRemovals(), recountTimeout) // only a courtesy to the next reader
		return
	}
	expected := s.beforeReturn.Messages + kept

	q, err := s.reader.await(ctx, 2*recountTimeout, func(q amqp.Queue) bool {
		// A quorum queue counts a cancelled consumer until it has taken its messages back.
		requeueIsOver := s.queueType == queueQuorum && q.Consumers == 0
		return q.Messages >= expected || requeueIsOver
	})
	missing := expected - q.Messages
	switch {
	case err == nil && missing <= 0: // all are back
	case err != nil:
		s.readSession.SetWarning(s.queue, "it could not be counted again after this read: "+unprefixedText(err))
	case q.Consumers > 0 || s.beforeReturn.Consumers > s.reader.consumersServed:
		s.readSession.SetWarning(s.queue, "it could not be counted again after this read, because another client reads it")
	default:
		s.handleShortfall(ctx, missing)
	}
}

func (s *scanRun) depthAfterRemovals() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Seen is higher if an earlier connection still had messages when the depth was read.
	return max(s.depth, s.totals.Seen) - s.removed
}

// handleShortfall publishes copies of the messages that an unknown limit has probably dropped. It reports any others
// that are missing, as an error of the whole command or as an incomplete result.
func (s *scanRun) handleShortfall(ctx context.Context, missing int) {
	dropped := s.reader.taken.droppedFirst(missing)
	left, err := s.copyAll(ctx, dropped, func(_ uint64, done func(error)) { done(nil) })
	restored := len(dropped) - len(left)
	if restored > 0 {
		s.readSession.SetWarning(s.queue, s.cost.WithRemedy(fmt.Sprintf("RabbitMQ dropped or dead-lettered %s as this read ended, probably at a policy's delivery limit. "+
			"Holdfast has put copies back, at the end of the queue", textfmt.Count(restored, "message"))))
	}
	if restored >= missing && err == nil {
		return
	}
	shortfall := fmt.Sprintf("%s is missing %s after this read. RabbitMQ has dropped or dead-lettered them, as at a delivery limit, or another client has taken them",
		s.queue, textfmt.Count(max(missing-restored, len(left)), "message"))
	if err != nil {
		shortfall += ". Holdfast could not put them back: " + unprefixedText(err) + s.rescue(left)
	}
	if s.readSession != nil {
		s.readSession.Fail(errors.New(shortfall))
		return
	}
	s.updateTotals(func(n *broker.Sifted) { n.Incomplete = shortfall }, silently)
}

// rescue writes the messages that could not be put back into a file. It returns a sentence on the result, to append to
// an error, or "" if there is no way to save them.
func (s *scanRun) rescue(tags []uint64) string {
	if s.save == nil {
		return ""
	}
	path, err := s.save(func(yield func(*broker.Stored, error) bool) {
		for _, tag := range tags {
			if !yield(s.reader.taken.stored(tag)) {
				return
			}
		}
	})
	if err != nil {
		return ". Saving them has failed too: " + err.Error()
	}
	return fmt.Sprintf(". Holdfast has saved %s. With a login that may write, run: holdfast import %s", textfmt.Count(len(tags), "message"), textfmt.ShellWord(path))
}
