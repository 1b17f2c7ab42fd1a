package brokertest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// This file has the cases of [drainCases] in which messages leave the failure store again. A [broker.CopyPublisher] publishes
// their copies: Send replays one, and Return puts it back into the queue from which it was drained. A consumer reports
// the outcome of a replay in a receipt ([broker.News]), which waits in a receipt queue, called a box. The capture is a
// message's failure headers, and Action.Stamp has the headers that a replay adds.
//
// To park a message is to set it aside for a person, and to drain a queue is to take its messages out for the store.
// Of the helpers, fillParked(n) parks n messages and returns the parked queue's name. parkNext parks the message that
// was just published, and returns it as a scan shows it, with that name in its field Queue.

func (s *fixture) copyPublisher() broker.CopyPublisher {
	s.Helper()
	c, err := s.drainer().OpenCopyPublisher(s.ctx())
	s.must(err)
	s.Cleanup(c.Close)
	return c
}

// sendCopy sends a copy of m, as if m had been in a database. It returns the channel that gets the outcome.
func (s *fixture) sendCopy(c broker.CopyPublisher, m *broker.Stored, a broker.Action) <-chan error {
	outcome := make(chan error, 2) // a faulty driver may call back twice, and must not block then
	c.Send(s.storedCopy(m), a, func(err error) { outcome <- err })
	return outcome
}

// replayOf returns the action with which the failure store replays m to the case's queue. Fresh makes the copy start
// again at attempt 1.
func (s *fixture) replayOf(m *broker.Stored) broker.Action {
	return broker.Action{
		Verb: broker.VerbCopy, Target: broker.Target{Queue: s.queue, Key: m.Message.Origin.Key}, Fresh: true,
		Stamp: map[string]any{broker.HeaderReplayID: newID("replay")},
	}
}

// copyPublisherCopies replays one parked message twice: by a scan of its queue, and by a copy publisher. The two copies must be
// alike. Both are parked and drained again, because only that shows their expiration and Stored.Native, the broker's
// own properties. Finally it checks that a copy publisher sends an operator's edits.
func copyPublisherCopies(s *fixture) {
	if s.env.PublishKeyed != nil { // an ordering key is one of the things that Stored.Native carries
		s.env.PublishKeyed(s.T, s.queue, "key", s.fullMessage())
	} else {
		s.publishWithOrigin(s.fullMessage())
	}
	parked := s.parkNext().Queue
	m := s.refuseBatch(parked, 1)[0] // as a drain shows it; it stays in the queue for the scan below
	session := s.consumeWithPrefetch(s.client, 1)
	// replayAndRead replays m with send, and returns the copy that arrives. It leaves the parked queue empty.
	replayAndRead := func(send func(broker.Action)) *broker.Stored {
		a := s.replayOf(m)
		a.Expiration = time.Hour
		send(a)
		d := s.receive(session)
		if got := d.Message(); got.Attempt != 1 || got.Headers[broker.HeaderReplayID] != a.Stamp[broker.HeaderReplayID] {
			s.Errorf("the copy is attempt %d, with %v", got.Attempt, got.Headers)
		}
		s.mustSettle(d, s.parkSettlement())
		again := s.drain(parked, 1, smallBatch, nil)[0]
		// Parking has added new failure headers, so compare these two as they were delivered.
		again.Message, again.Capture = d.Message(), d.Facts().Capture
		return again
	}
	scanned := replayAndRead(func(a broker.Action) { s.moveParked(func(*broker.Stored) broker.Action { return a }) })
	sent := replayAndRead(func(a broker.Action) { s.must(s.awaitOutcome(s.sendCopy(s.copyPublisher(), m, a))) })
	s.wantAlike("sent", sent, scanned)
	if !maps.Equal(sent.Native, scanned.Native) {
		s.Errorf("native %v, not %v", sent.Native, scanned.Native)
	}

	m.Message.Body = []byte("edited")
	m.Message.Headers["text"] = "edited"
	s.must(s.awaitOutcome(s.sendCopy(s.copyPublisher(), m, s.replayOf(m))))
	d := s.receive(session)
	if got := d.Message(); string(got.Body) != "edited" || got.Headers["text"] != "edited" {
		s.Errorf("the edited copy is %.40q, with %v", got.Body, got.Headers)
	}
	s.mustSettle(d, doneSettlement)
}

// copyPublisherOrder checks that copies arrive in order, and that one for a missing queue fails alone.
func copyPublisherOrder(s *fixture) {
	const n = 10         // no more, since a scan of an SQS FIFO queue shows only ten messages of a group
	const unroutable = 5 // the index of the copy for the missing queue
	list, c := s.drain(s.fillParked(n), n, smallBatch, nil), s.copyPublisher()
	var outcomes []<-chan error
	for i, m := range list {
		a := s.replayOf(m)
		if i == unroutable {
			a.Target.Queue += "-missing"
		}
		outcomes = append(outcomes, s.sendCopy(c, m, a))
	}
	for i, outcome := range outcomes {
		if err := s.awaitOutcome(outcome); i == unroutable {
			s.wantError(err, broker.ErrUnrouted)
		} else {
			s.must(err)
		}
	}
	s.wantBodies(s.queue, slices.Delete(bodiesOf(list), unroutable, unroutable+1)...)
}

// copyPublisherReplies checks that a copy publisher can answer a parked request.
func copyPublisherReplies(s *fixture) {
	address := s.request("a") // publishes a request, and returns the queue of its ReplyTo
	m := s.drain(s.parkNext().Queue, 1, smallBatch, nil)[0]
	s.must(s.awaitOutcome(s.sendCopy(s.copyPublisher(), m, broker.Action{Verb: broker.VerbReply, Reply: &broker.Reply{Body: []byte("re: a")}})))
	s.wantReply(address, "a") // "re: a", with the request's correlation id
}

// copyPublisherCloses checks that each copy has exactly one outcome when Close returns, and that it is true: a confirmed copy
// has arrived, one with ErrUnknown may have, and any other has not. A later Send must fail with an error that concerns
// the whole copy publisher, and not only that message (broker.ConcernsOneMessage).
func copyPublisherCloses(s *fixture) {
	const n = 8
	list, c := s.drain(s.fillParked(n), n, smallBatch, nil), s.copyPublisher()
	var outcomes []<-chan error
	for _, m := range list {
		outcomes = append(outcomes, s.sendCopy(c, m, s.replayOf(m)))
	}
	c.Close()
	confirmed, unknown := 0, 0
	for _, outcome := range outcomes {
		if len(outcome) != 1 {
			s.Fatalf("a copy has %d outcomes", len(outcome))
		}
		if err := <-outcome; err == nil {
			confirmed++
		} else if errors.Is(err, broker.ErrUnknown) {
			unknown++
		}
	}
	if err := s.awaitOutcome(s.sendCopy(c, list[0], s.replayOf(list[0]))); err == nil || broker.ConcernsOneMessage(err) {
		s.Errorf("a closed copy publisher says %v", err)
	}
	s.eventually("the confirmed copies are there", func() bool { return s.depth(s.queue) >= confirmed })
	if got := s.depth(s.queue); got > confirmed+unknown {
		s.Errorf("%d copies arrived: %d were confirmed, %d unknown", got, confirmed, unknown)
	}
}

// roundTrip drains the only message of queue, puts it back with CopyPublisher.Return, and returns what a scan then shows.
// Return takes an arbitrary text, the mark, which the copy must have in its HeaderImported.
func (s *fixture) roundTrip(queue string) *broker.Stored {
	s.Helper()
	m := s.drain(queue, 1, smallBatch, nil)[0]
	mark := newID("mark")
	outcome := make(chan error, 2) // as in sendCopy
	s.copyPublisher().Return(s.storedCopy(m), mark, func(err error) { outcome <- err })
	s.must(s.awaitOutcome(outcome))
	back := s.awaitOneIn(queue)
	if got := back.Message.Headers[broker.HeaderImported]; got != mark && !s.hasMaxBody(m) {
		s.Errorf("its mark is %v, not %s", got, mark)
	}
	return back
}

// hasMaxBody reports whether m has the largest body, and had no room for failure headers. It may have none for
// HeaderImported either.
func (s *fixture) hasMaxBody(m *broker.Stored) bool {
	return m.Capture == nil && len(m.Message.Body) == s.env.LargestBody
}

// awaitOneIn waits for the one message of queue.
func (s *fixture) awaitOneIn(queue string) *broker.Stored {
	s.Helper()
	var list []*broker.Stored
	s.eventually("one message is in "+queue, func() bool {
		list = s.browse(queue)
		return len(list) == 1
	})
	return list[0]
}

// returnParked checks that a parked message is the same after each of two round trips.
func returnParked(s *fixture) {
	s.publishWithOrigin(s.fullMessage())
	shown := s.parkNext()
	for range 2 {
		s.wantAlike("returned", s.roundTrip(shown.Queue), shown)
	}
}

// returnInvalid checks that a round trip does not make invalid failure headers valid.
func returnInvalid(s *fixture) {
	set := s.parkSettlement()
	set.Capture.Reason = "of_a_later_version" // an unknown reason makes the whole capture invalid for a reader
	_, _, err := s.publishAndSettle(set)
	s.must(err)
	shown := s.awaitOneParked()
	if shown.CaptureErr == nil {
		s.Fatalf("the capture is valid: %+v", shown.Capture)
	}
	s.wantAlike("returned", s.roundTrip(shown.Queue), shown)
}

// returnDead checks that a message that the broker has dead-lettered keeps its origin through two round trips.
func returnDead(s *fixture) {
	shown := s.awaitOneIn(s.env.DeadLetter(s.T, s.fullMessage()))
	if shown.DeadLettered == "" {
		s.Fatalf("it is not a dead letter: %+v", shown)
	}
	for range 2 {
		back := s.roundTrip(shown.Queue)
		// Only the broker's record of the dead letter, or a capture in its place, shows where the message came from.
		if back.Capture == nil && back.DeadLettered == "" {
			s.Error("nothing vouches for its origin any more")
		}
		back.Capture = shown.Capture // not compared: a driver may add a capture to keep the origin
		s.wantAlike("returned", back, shown)
	}
}

// copyPublisherLargest checks that the largest body and the largest headers survive parking, a round trip and a replay.
func copyPublisherLargest(s *fixture) {
	size := cmp.Or(s.env.LargestBody, 1<<20) // 1 MiB if the broker has no limit
	largest := []*broker.Message{{Body: bytes.Repeat([]byte("x"), size)}}
	for _, headers := range s.env.LargestHeaders {
		largest = append(largest, &broker.Message{Body: []byte(newID("headers")), Headers: headers})
	}
	for _, published := range largest {
		s.env.Publish(s.T, s.queue, published)
		shown := s.parkNext()
		returned := s.roundTrip(shown.Queue)
		m := s.drain(returned.Queue, 1, smallBatch, nil)[0]
		// So large a message may have been parked without a capture. The round trip must neither add nor lose one.
		if m.Message.Origin != shown.Message.Origin || (m.Capture == nil) != (shown.Capture == nil) {
			s.Errorf("it is from %+v with the capture %+v, not from %+v with %+v", m.Message.Origin, m.Capture, shown.Message.Origin, shown.Capture)
		}
		s.must(s.awaitOutcome(s.sendCopy(s.copyPublisher(), m, s.replayOf(m))))
		session := s.consumeWithPrefetch(s.client, 1)
		d := s.receive(session)
		if !bytes.Equal(d.Message().Body, published.Body) {
			s.Errorf("a body of %d bytes arrives, not the one of %d", len(d.Message().Body), len(published.Body))
		}
		s.mustSettle(d, doneSettlement)
		s.must(session.Close(s.ctx()))
	}
}

// collectReceipts reads a receipt queue with a new client, until keep fails or has enough. It returns the error of
// Collect, which is context.Canceled if keep has had enough. The first call of keep has no receipts, and only signals
// that the queue exists.
func (s *fixture) collectReceipts(receiptQueue string, keep func([]broker.News) (enough bool, err error)) error {
	ctx, cancel := context.WithCancel(s.ctx())
	defer cancel()
	c, _ := s.openClient().(broker.Collector) // the cases run only for a driver that is one (requires: collects)
	return c.Collect(ctx, receiptQueue, smallBatch, func(_ context.Context, news []broker.News) error {
		enough, err := keep(news)
		if enough {
			cancel()
		}
		return err
	})
}

// newReceiptQueue creates a receipt queue by collecting from it once, and returns its name.
func (s *fixture) newReceiptQueue() string {
	s.Helper()
	receiptQueue := strings.ToLower(rand.Text()) // a valid name has at most 32 lower-case letters and digits
	s.wantError(s.collectReceipts(receiptQueue, func([]broker.News) (bool, error) { return true, nil }), context.Canceled)
	return receiptQueue
}

// takeReceipts takes n receipts out of a receipt queue.
func (s *fixture) takeReceipts(receiptQueue string, n int) (list []broker.News) {
	s.Helper()
	err := s.collectReceipts(receiptQueue, func(news []broker.News) (bool, error) {
		list = append(list, news...)
		return len(list) >= n, nil
	})
	if len(list) != n {
		s.Fatalf("%d receipts, not %d: %+v (%v)", len(list), n, list, err)
	}
	return list
}

// receiptsWait checks that each outcome of a replayed message (held, delayed, parked) gives a receipt. The receipts
// must wait while nobody collects, and survive a collection that fails.
func receiptsWait(s *fixture) {
	receiptQueue := s.newReceiptQueue()
	m := s.drain(s.fillParked(1), 1, smallBatch, nil)[0]
	a := s.replayOf(m)
	a.Stamp[broker.HeaderReceipt] = receiptQueue
	// On the side, check that the store's flag for a possible duplicate (its "mark") survives all the copies below.
	a.Stamp[broker.HeaderRepeat] = "1"
	s.must(s.awaitOutcome(s.sendCopy(s.copyPublisher(), m, a)))
	// The copy is held once, retried once, and then parked, as far as the driver can.
	consumer := s.startConsumer(s.client, func(_ context.Context, m *holdfast.Message) error {
		switch {
		case m.Lap == 0 && s.env.Capabilities.Hold:
			return holdfast.Hold(errFail)
		case m.Attempt == 1 && s.env.Capabilities.Delay:
			return errFail
		}
		return holdfast.Park(errFail)
	})
	consumer.awaitEvents(holdfast.EventParked, 1)
	consumer.stop()
	// The receipts must say what the consumer's own events do. A receipt's Fate has the same text as an event's Kind.
	var got, want []string
	for _, e := range slices.Concat(consumer.eventsOf(holdfast.EventHeld), consumer.eventsOf(holdfast.EventDelayed), consumer.eventsOf(holdfast.EventParked)) {
		want = append(want, fmt.Sprint(e.Kind, " ", e.Attempt, " ", e.Reason))
	}
	// A collection that fails at its first receipts must leave them in the queue.
	s.wantError(s.collectReceipts(receiptQueue, func(news []broker.News) (bool, error) {
		if len(news) > 0 {
			return false, errFail
		}
		return false, nil
	}), errFail)
	for _, n := range s.takeReceipts(receiptQueue, len(want)) {
		got = append(got, fmt.Sprint(n.Fate, " ", n.Attempt, " ", n.Reason))
		s.wantSender(n, a)
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		s.Errorf("the receipts say %q, not %q", got, want)
	}
	if headers := s.awaitOneParked().Message.Headers; headers[broker.HeaderRepeat] != "1" {
		s.Errorf("the parked copy has lost its mark: %v", headers)
	}
}

// wantSender checks that the receipt n has the replay id of the action a, names the consumer that has handled the copy,
// and quotes its handler's error. News.Release is that consumer's version.
func (s *fixture) wantSender(n broker.News, a broker.Action) {
	s.Helper()
	namesConsumer := n.Queue == s.queue && n.Host != "" && n.Release == serviceVersion
	if n.Copy != a.Stamp[broker.HeaderReplayID] || !namesConsumer || n.Error != errFail.Error() {
		s.Errorf("the receipt is %+v", n)
	}
}

// receiptsForged checks that a producer who names a missing or invalid receipt queue harms no consumer: each message is
// received once, and the consumer never has to subscribe ("attach") again.
func receiptsForged(s *fixture) {
	const invalidName = "no.box" // it has a dot
	s.wantError(s.collectReceipts(invalidName, func([]broker.News) (bool, error) { return true, nil }), broker.ErrConfig)
	receiptQueue := s.newReceiptQueue()
	named := []string{
		"nosuchbox",              // valid, but missing
		s.queue,                  // a receipt that went there would be received as a further message
		receiptQueue + ".>",      // a wildcard of NATS
		strings.Repeat("a", 300), // too long
		receiptQueue,             // the only real one; its message gets the replay id r4
	}
	for i, name := range named {
		s.env.Publish(s.T, s.queue, &broker.Message{
			Body: []byte(name), Headers: map[string]any{broker.HeaderReceipt: name, broker.HeaderReplayID: fmt.Sprint("r", i)},
		})
	}
	consumer := s.startConsumer(s.client, succeed)
	consumer.awaitEvents(holdfast.EventDone, len(named))
	if n := s.takeReceipts(receiptQueue, 1)[0]; n.Copy != "r4" || n.Fate != broker.FateDone.String() {
		s.Errorf("the receipt is %+v", n)
	}
	if counters := consumer.stop(); int(counters.Received) != len(named) || len(consumer.eventsOf(holdfast.EventAttached)) != 1 {
		s.Errorf("counters %+v, attached %d times", counters, len(consumer.eventsOf(holdfast.EventAttached)))
	}
	s.wantDepthsWithParked(0)
}
