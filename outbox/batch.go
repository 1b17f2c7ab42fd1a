package outbox

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

// maxInflightRows is how many rows of one batch may be in flight at once. With it, eight batches keep any broker busy, yet a
// driver holds few messages if its process is paused.
const maxInflightRows = 256

// batch publishes the rows of one claim. Rows of one ordering key form a keyQueue, and the route limits
// how many of them are in flight. Rows without a key do not wait.
type batch struct {
	relay     *Relay
	publisher *destinationPublisher
	lanes     map[int]*lane
	claim     store.Claim
	route     Route
	ctx       context.Context // ends when no new publish may start
	results   chan publishResult
	outcomes  chan<- store.Outcome

	// claimUncertain is set if the claim may not be committed. Its rows are given back unsent: left claimed, they would
	// count as possibly published.
	claimUncertain bool

	ready      []*inflightRow // to be published now
	keyQueues  []*keyQueue
	inflight   int
	claimAgain pendingLanes // lanes that may have more to claim
}

type keyQueue struct {
	waiting []*inflightRow // in order
	stopped bool           // a row was given back, so the rows behind it must be given back too
}

// inflightRow tracks the publication of one row under all its routing keys.
type inflightRow struct {
	row         *store.Row
	keyQueue    *keyQueue // nil for a row without an ordering key
	pendingKeys int       // keys without a result
	confirmed   uint32    // keys, one bit each
	err         error     // the worst error of the unconfirmed keys
}

func (f *inflightRow) isConfirmed(key int) bool { return f.confirmed&(1<<key) != 0 }

type publishResult struct {
	row *inflightRow
	key int
	err error
}

// batchResult is the result of one claim.
type batchResult struct {
	publisher    *destinationPublisher
	lanes        map[int]*lane
	claimed      int
	hasLeaveRows bool         // a row had Leave set
	hitByteLimit bool         // the claim reached its byte limit
	refused      bool         // the rows were refused before
	claimAgain   pendingLanes // lanes that may have more rows
	fenced       laneSet      // lanes whose outcomes were not written
	err          error        // of the claim
}

// run claims rows, publishes them and records their outcomes. Publishing ends with ctx, recording with
// recordCtx. Locked rows are recorded later, after run has returned.
func (b *batch) run(ctx, recordCtx context.Context, background *sync.WaitGroup) batchResult {
	r := b.relay
	var rows []store.Row
	err := r.callStoreLong(recordCtx, claimCall, func(ctx context.Context) (err error) {
		rows, err = r.cfg.Outbox.Claim(ctx, b.claim)
		return err
	})
	r.counters.claimed.Add(int64(len(rows)))
	done := batchResult{publisher: b.publisher, lanes: b.lanes, claimed: len(rows), refused: b.claim.Refused, err: err}
	if len(rows) == 0 {
		return done
	}
	b.claimUncertain = err != nil
	perLane, bytes := map[int]int{}, 0
	for i := range rows {
		if rows[i].Unknowns > 0 {
			r.counters.repeats.Add(1)
		}
		done.hasLeaveRows = done.hasLeaveRows || rows[i].Leave
		perLane[rows[i].Lane]++
		if perLane[rows[i].Lane] == b.claim.Limit || rows[i].More {
			b.claimAgain.of(b.claim.Refused).add(rows[i].Lane)
		}
		bytes += len(rows[i].Payload)
	}
	done.hitByteLimit = bytes >= b.claim.Bytes
	if done.hitByteLimit { // any of the lanes may have more
		for n := range b.lanes {
			b.claimAgain.of(b.claim.Refused).add(n)
		}
	}
	out := make(chan store.Outcome, len(rows))
	rec := &outcomeRecorder{relay: r, relayID: b.claim.Leases[0].Relay, rows: rows}
	var recording sync.WaitGroup
	recording.Go(func() { rec.run(recordCtx, out) })
	b.ctx = ctx
	b.outcomes = out
	b.route = r.cfg.route(b.publisher.name)
	b.publish(rows)
	close(out)
	recording.Wait()
	if len(rec.locked) > 0 {
		background.Go(func() { rec.write(recordCtx, rec.locked, true) })
	}
	done.claimAgain = b.claimAgain
	done.fenced = rec.fenced
	return done
}

// publish returns when it has sent an outcome for every row to b.outcomes. The store may safely write them in that order.
func (b *batch) publish(rows []store.Row) {
	b.enqueueRows(rows)
	stop, blocked := b.ctx.Done(), b.relay.blocked.whenBlocked()
	for {
		for b.inflight < maxInflightRows && len(b.ready) > 0 {
			f := b.ready[0]
			b.ready = b.ready[1:]
			b.publishRow(f)
		}
		if b.inflight == 0 {
			return
		}
		select {
		case res := <-b.results:
			b.handleResult(res)
		case <-stop:
			b.returnUnsent(errStopping)
			stop = nil
		case <-blocked:
			b.returnUnsent(errBlocked)
			blocked = nil
		}
	}
}

// returnUnsent gives back the unsent rows without waiting for those in flight. After a crash they would count as
// unknown.
func (b *batch) returnUnsent(err error) {
	ready := b.ready
	b.ready = nil
	for _, f := range ready {
		b.settle(f, err)
	}
	for _, q := range b.keyQueues {
		b.returnKeyQueue(q, err)
	}
}

// enqueueRows makes rows ready: all without an ordering key, and as many of each key queue as may be in flight.
func (b *batch) enqueueRows(rows []store.Row) {
	queues := map[string]*keyQueue{}
	keys := 0
	for i := range rows {
		row := &rows[i]
		row.Leave = row.Leave || b.route.leavesUnknown() // a store may not know Claim.LeaveAll
		keys += len(row.Keys)
		f := &inflightRow{row: row, confirmed: row.Confirmed}
		if row.OrderingKey == "" {
			b.ready = append(b.ready, f)
			continue
		}
		if queues[row.OrderingKey] == nil {
			queues[row.OrderingKey] = &keyQueue{}
			b.keyQueues = append(b.keyQueues, queues[row.OrderingKey])
		}
		f.keyQueue = queues[row.OrderingKey]
		f.keyQueue.waiting = append(f.keyQueue.waiting, f)
	}
	b.results = make(chan publishResult, keys) // so that no driver callback blocks
	for _, q := range b.keyQueues {
		for range b.route.InFlight {
			b.advance(q)
		}
	}
}

// advance makes the next row of a key queue ready.
func (b *batch) advance(q *keyQueue) {
	if len(q.waiting) > 0 {
		b.ready = append(b.ready, q.waiting[0])
		q.waiting = q.waiting[1:]
	}
}

// publishRow publishes a row under all of its keys that are not confirmed.
func (b *batch) publishRow(f *inflightRow) {
	for i := range f.row.Keys {
		if !f.isConfirmed(i) {
			f.pendingKeys++
		}
	}
	if f.pendingKeys == 0 { // its relay ended before it could record the last one
		b.settle(f, nil)
		return
	}
	outlet, err := b.outletFor(f)
	if err != nil {
		b.settle(f, err)
		return
	}
	b.inflight++
	m := messageFromRow(f.row)
	for i, key := range f.row.Keys {
		if !f.isConfirmed(i) {
			outlet.Publish(key, m, func(err error) { b.results <- publishResult{f, i, err} })
		}
	}
}

// outletFor returns the outlet, or why a row cannot be published now. It checks the lease for each row, because a process
// must not just carry on after a long pause.
func (b *batch) outletFor(f *inflightRow) (broker.Outlet, error) {
	switch {
	case b.route.forbidsRepeat(f.row):
		return nil, errInDoubt
	case b.claimUncertain:
		return nil, errClaimUncertain
	case f.keyQueue != nil && f.keyQueue.stopped:
		return nil, errBehindEarlierRow
	case b.ctx.Err() != nil:
		return nil, errStopping
	case !f.row.Expires.IsZero() && time.Now().After(f.row.Expires):
		return nil, errExpired
	case !b.lanes[f.row.Lane].mayPublish(b.relay.now()):
		return nil, errLeaseExpired
	case b.relay.blocked.isBlocked():
		return nil, errBlocked
	default:
		return b.publisher.currentOutlet()
	}
}

// handleResult handles the broker's result for one routing key.
func (b *batch) handleResult(res publishResult) {
	f := res.row
	f.pendingKeys--
	if b.route.Optional && lacksSubscriber(f.row, res.err) {
		b.relay.counters.unrouted.Add(1)
		res.err = nil
	}
	if res.err == nil {
		f.confirmed |= 1 << res.key
	} else {
		f.err = worseError(f.err, res.err)
	}
	if f.pendingKeys > 0 {
		return
	}
	b.inflight--
	b.publisher.recordResult(f.err, b.claim.Refused, b.relay.now())
	b.settle(f, f.err)
}

// settle gives a row its outcome. The rows behind it then advance or are given back.
func (b *batch) settle(f *inflightRow, err error) {
	if err != nil && b.route.forbidsRepeat(f.row) { // giving the row back would clear its class
		err = errInDoubt
	}
	o := decide(b.route, f.row, f.confirmed, err)
	b.relay.emitOutcome(f.row, o, err)
	if o.State == store.Pending && o.Wait == 0 {
		b.claimAgain.of(b.claim.Refused).add(f.row.Lane)
	}
	if f.row.Holds || b.claim.Refused && f.keyQueue != nil { // others waited for it
		b.claimAgain.fresh.add(f.row.Lane)
	}
	b.outcomes <- o
	q := f.keyQueue
	if q == nil {
		return
	}
	if o.State != store.Pending && !o.Holds {
		b.advance(q)
		return
	}
	b.returnKeyQueue(q, errBehindEarlierRow)
}

// returnKeyQueue gives back the rows that wait in a key queue.
func (b *batch) returnKeyQueue(q *keyQueue, err error) {
	q.stopped = true
	waiting := q.waiting
	q.waiting = nil
	for _, f := range waiting {
		b.settle(f, err)
	}
}

var (
	errBehindEarlierRow = &unsentError{err: errors.New("an earlier row of its ordering key comes first")}
	errStopping         = &unsentError{err: errors.New("the relay stops")}
	errLeaseExpired     = &unsentError{err: errors.New("the lease may be over")}
	errClaimUncertain   = &unsentError{err: errors.New("the claim may not be committed")}
	errExpired          = errors.New("it expired before it could be published")
	errInDoubt          = errors.New("an earlier try has no known outcome")
	errBlocked          = &unsentError{err: errors.New("the broker accepts no publishes")}
)

// messageFromRow builds the message to publish for a row.
func messageFromRow(row *store.Row) *broker.Message {
	m := &broker.Message{
		Body: row.Payload, ID: row.ID, Type: row.Type, ContentType: row.ContentType, Timestamp: row.CreatedAt,
		CorrelationID: row.CorrelationID, ReplyTo: row.ReplyTo, Expires: row.Expires, OrderingKey: row.OrderingKey,
		Headers: make(map[string]any, len(row.Headers)+1),
		Outbox:  &broker.OutboxRow{ID: row.ID, OrderingKey: row.OrderingKey},
	}
	for name, value := range row.Headers {
		m.Headers[name] = value
	}
	if row.OrderingKey != "" {
		m.Headers[broker.HeaderOrderingKey] = row.OrderingKey
	}
	if row.Unknowns > 0 {
		m.Headers[broker.HeaderOutboxRepeat] = strconv.Itoa(row.Unknowns)
	}
	return m
}
