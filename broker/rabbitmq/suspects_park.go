package rabbitmq

// This section reads the source and its delay queues, and moves the chosen messages to the parked queue.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

type pickFunc = func(context.Context, *broker.Stored) (broker.Action, error)

// scanSingly reads through a queue, and lets pick decide about each message. It reads ahead as little as it can,
// because each message that it takes is marked as redelivered. adjust may change the scan's settings.
func (b *Broker) scanSingly(ctx context.Context, queue string, pick pickFunc, adjust func(*queueScanner)) (broker.Sifted, error) {
	if err := b.acquire(); err != nil { // registers in connUsers, for which Close waits
		return broker.Sifted{}, err
	}
	defer b.connUsers.Done()
	scan := func() (broker.Sifted, error) {
		return b.scanOnce(ctx, b.consume, queue, broker.SiftOptions{}, pick, func(s *queueScanner) {
			s.useGet = s.queueType != queueQuorum // any other may be auto-delete, and go when the scan's consumer ends
			s.singly = true
			s.window = 1
			adjust(s)
		})
	}
	sum, err := scan()
	if errors.Is(err, errGetRefused) { // only a quorum queue refuses basic.get in this way
		// Remember the type, so that the second try uses a consumer.
		b.queueInfos.set(queue, queueInfo{queueType: queueQuorum})
		return scan()
	}
	return sum, err
}

// browse passes the messages of queue to visit, up to a limit, and removes none.
//
// It usually leaves them unacknowledged (staysOpen), so that parking them later in the same command needs no second
// read. But a command may first wait for a person to confirm. A consumer that restarts meanwhile would overtake those
// messages, so in that case browse gives them back, provided that a second read is known to be harmless.
func (s *suspectSearch) browse(ctx context.Context, queue string, visit func(*broker.Stored) (more bool)) error {
	limit := queues.MaxSelected
	if s.IsEmpty() { // no person has selected messages
		limit = maxSuspects
	}
	_, err := s.broker.scanSingly(ctx, queue, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		switch {
		case !visit(m): // visit has seen enough, so stop
		case m.Position+1 >= limit:
			s.doubt("only the first %d messages of %s were read", limit, queue) // a caveat in the result
		default:
			return broker.Action{}, nil // keep it, and go on
		}
		return broker.Action{Verb: broker.VerbStop}, nil
	}, func(scanner *queueScanner) {
		// Unknown: the policies are not known.
		rereadIsHarmless := scanner.cost.LeavesNoTrace() && scanner.cost.Unknown == ""
		// Parks: the move follows at once, without a question.
		givesBack := rereadIsHarmless && !s.Parks
		// Rereads: the command may read the queue again.
		scanner.staysOpen = scanner.readSession.Rereads() && !givesBack
	})
	return err
}

// suspectParker moves messages of a source, and of its delay queues, to its parked queue.
type suspectParker struct {
	layout
	left      []queues.Suspect                     // not found yet
	captureOf func(queues.Suspect) *broker.Capture // returns the failure headers for a parked copy
	// picked is the one that pick has just chosen, for the publish that follows at once.
	picked queues.Suspect
}

// parkSuspects parks the chosen messages, and returns how many. It stops if their queue has a consumer again. A message
// that loops through a delay queue leaves it now and then, to be with its consumer. So it looks for such a message
// repeatedly, until returnWait has passed.
func (b *Broker) parkSuspects(ctx context.Context, source string, chosen []queues.Suspect, captureOf func(queues.Suspect) *broker.Capture) (parked int, err error) {
	c, err := b.consume.get(ctx)
	if err != nil {
		return 0, err
	}
	p := &suspectParker{layout: b.layout(c, broker.Subscription{Queue: source}), left: chosen, captureOf: captureOf}
	if err := p.declareParkedQueue(ctx, c); err != nil {
		return 0, err
	}
	for began := time.Now(); len(p.left) > 0 && time.Since(began) < returnWait; {
		queue := p.left[0].Queue
		q, err := inspectQueue(ctx, c, queue)
		if err != nil {
			return parked, err
		}
		if q.Consumers > 0 && !b.hasOpenRead(ctx, queue) { // this command's own read can count as a consumer
			return parked, nil
		}
		sum, err := b.scanSingly(ctx, queue, p.pick, p.publishFrom) // removes what it picks from p.left
		parked += sum.Copied
		if err != nil {
			return parked, err
		}
		if sum.Copied > 0 {
			continue
		}
		// Nothing was found. A message that has left the source is gone, whereas one of a delay queue may come back.
		if queue == source || !wait.Sleep(ctx, returnPoll) {
			return parked, nil
		}
	}
	return parked, nil
}

// declareParkedQueue declares the parked queue and its route. It omits the binding by which retries return to the
// source, which would then look as if Holdfast consumed it.
func (p *suspectParker) declareParkedQueue(ctx context.Context, c *conn) error {
	t := p.DeclaresFor(topology.Source{Queue: p.queue, SharedParked: p.sharedParked})
	t.Bindings = slices.DeleteFunc(t.Bindings, func(b topology.Binding) bool { return b.Destination == p.queue })
	d := &declarer{layout: p.layout, ctx: ctx, conn: c}
	defer d.close()
	return d.declareTopology(t)
}

// pick selects the remaining suspects for a copy, and keeps all other messages.
func (p *suspectParker) pick(_ context.Context, m *broker.Stored) (broker.Action, error) {
	id := suspectID(p.queue, m)
	i := slices.IndexFunc(p.left, func(s queues.Suspect) bool { return s.ID == id })
	switch {
	case len(p.left) == 0, m.Position >= queues.MaxSelected: // all are picked, or no search has read this far
		return broker.Action{Verb: broker.VerbStop}, nil
	case i < 0: // not chosen
		return broker.Action{}, nil
	case m.Queue != p.queue && lastRejection(m, p.queue) == nil:
		// An equal message of another source, in a shared delay queue.
		return broker.Action{}, nil
	}
	p.picked = p.left[i]
	p.left = slices.Delete(p.left, i, i+1)
	return broker.Action{Verb: broker.VerbCopy}, nil
}

// publishFrom configures s to publish the picked message to the parked queue. The scan acknowledges the original after
// the confirm.
func (p *suspectParker) publishFrom(s *queueScanner) {
	// The first failure ends the scan.
	s.onCopyFailed = func(_ *broker.Sifted, _ *broker.Stored, err error) error { return err }
	s.publish = func(_ context.Context, raw *rawMessage, _ broker.Action, done func(error)) error {
		headers := filterHeaders(raw.msg.Headers, keptOnCopy)
		// headerDeadLetter keeps a message's x-death record for its handler. A producer may have forged it, unless the
		// message came through one of Holdfast's exchanges.
		if viaOwnExchange := p.Leads(raw.exchange, p.queue); !viaOwnExchange {
			delete(headers, headerDeadLetter)
		}
		// A producer may have chosen the origin that the headers name, or they name another queue than the source. The
		// copy then says that its origin is not proven.
		if raw.originUnverified || raw.msg.Origin.Queue != p.queue {
			headers[broker.HeaderHearsay] = true
		}
		// With finalHeaderLimit, headers are cut until they fit, so the third result needs no check.
		m, headerBytes, _ := raw.copyWithCapture(headers, p.captureOf(p.picked), finalHeaderLimit, s.conn.endpoint.user)
		s.copies.publishOrSplit(&publishRequest{exchange: p.Exchange(), key: p.parked, msg: m, size: headerBytes + len(m.Body), done: done})
		return nil
	}
}
