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

// window is how many rows of one batch may be in flight at once. With it, eight batches keep any broker busy, yet a
// driver holds few messages if its process is paused.
const window = 256

// batch publishes the rows of one claim. Rows of one ordering key form a line, and the route limits how many of them are
// in flight. Rows without a key do not wait.
type batch struct {
	relay   *Relay
	exit    *exit
	lanes   map[int]*lane
	claim   store.Claim
	route   Route
	ctx     context.Context // ends when no new publish may start
	answers chan answer
	out     chan<- store.Outcome

	// unsure says that the claim may not be committed. Its rows go back unsent: left as
	// they are, they would count as perhaps published.
	unsure bool

	ready []*flight // to be published now
	lines []*line
	under int
	again work // where there may be more to claim
}

type line struct {
	waiting []*flight // in order
	stopped bool      // a row was given back, so the rows behind it must go back too
}

// flight is a row on its way.
type flight struct {
	row       *store.Row
	line      *line  // nil for a row without an ordering key
	left      int    // keys without an answer
	confirmed uint32 // keys, one bit each
	err       error  // the worst error of the unconfirmed keys
}

func (f *flight) has(key int) bool { return f.confirmed&(1<<key) != 0 }

type answer struct {
	flight *flight
	key    int
	err    error
}

// publish returns when it has sent an outcome for every row to out. The store may safely write them in that order.
func (b *batch) publish(rows []store.Row) {
	b.queue(rows)
	stop, shut := b.ctx.Done(), b.relay.gate.shut()
	for {
		for b.under < window && len(b.ready) > 0 {
			f := b.ready[0]
			b.ready = b.ready[1:]
			b.launch(f)
		}
		if b.under == 0 {
			return
		}
		select {
		case a := <-b.answers:
			b.landed(a)
		case <-stop:
			b.recall(errStopping)
			stop = nil
		case <-shut:
			b.recall(errBlocked)
			shut = nil
		}
	}
}

// recall gives back the unsent rows without waiting for those in flight. After a crash they would count as unknown.
func (b *batch) recall(err error) {
	ready := b.ready
	b.ready = nil
	for _, f := range ready {
		b.settle(f, err)
	}
	for _, l := range b.lines {
		b.dissolve(l, err)
	}
}

// queue makes rows ready: all without an ordering key, and as many of each line as may be in flight.
func (b *batch) queue(rows []store.Row) {
	lines := map[string]*line{}
	keys := 0
	for i := range rows {
		row := &rows[i]
		row.Leave = row.Leave || b.route.leaves() // a store may not know Claim.LeaveAll
		keys += len(row.Keys)
		f := &flight{row: row, confirmed: row.Confirmed}
		if row.OrderingKey == "" {
			b.ready = append(b.ready, f)
			continue
		}
		if lines[row.OrderingKey] == nil {
			lines[row.OrderingKey] = &line{}
			b.lines = append(b.lines, lines[row.OrderingKey])
		}
		f.line = lines[row.OrderingKey]
		f.line.waiting = append(f.line.waiting, f)
	}
	b.answers = make(chan answer, keys) // so that no driver waits to answer
	for _, l := range b.lines {
		for range b.route.InFlight {
			b.advance(l)
		}
	}
}

// advance makes the next row of a line ready.
func (b *batch) advance(l *line) {
	if len(l.waiting) > 0 {
		b.ready = append(b.ready, l.waiting[0])
		l.waiting = l.waiting[1:]
	}
}

// launch publishes a row under all of its keys that are not confirmed.
func (b *batch) launch(f *flight) {
	for i := range f.row.Keys {
		if !f.has(i) {
			f.left++
		}
	}
	if f.left == 0 { // its relay ended before it could record the last one
		b.settle(f, nil)
		return
	}
	outlet, err := b.clearance(f)
	if err != nil {
		b.settle(f, err)
		return
	}
	b.under++
	m := envelope(f.row)
	for i, key := range f.row.Keys {
		if !f.has(i) {
			outlet.Publish(key, m, func(err error) { b.answers <- answer{f, i, err} })
		}
	}
}

// clearance returns the outlet, or why a row cannot be published now. It checks the lease for each row, because a process
// must not just carry on after a long pause.
func (b *batch) clearance(f *flight) (broker.Outlet, error) {
	switch {
	case b.route.forbidsRepeat(f.row):
		return nil, errInDoubt
	case b.unsure:
		return nil, errUnsure
	case f.line != nil && f.line.stopped:
		return nil, errBehind
	case b.ctx.Err() != nil:
		return nil, errStopping
	case !f.row.Expires.IsZero() && time.Now().After(f.row.Expires):
		return nil, errExpired
	case !b.lanes[f.row.Lane].mayPublish(b.relay.now()):
		return nil, errLate
	case b.relay.gate.isShut():
		return nil, errBlocked
	default:
		return b.exit.way()
	}
}

// landed handles one answer from the broker.
func (b *batch) landed(a answer) {
	f := a.flight
	f.left--
	if a.err == nil {
		f.confirmed |= 1 << a.key
	} else {
		f.err = worse(f.err, a.err)
	}
	if f.left > 0 {
		return
	}
	b.under--
	b.exit.learn(f.err, b.claim.Refused, b.relay.now())
	b.settle(f, f.err)
}

// settle gives a row its outcome. The rows behind it then advance or are given back.
func (b *batch) settle(f *flight, err error) {
	if err != nil && b.route.forbidsRepeat(f.row) { // giving the row back would clear its class
		err = errInDoubt
	}
	o := decide(b.route, f.row, f.confirmed, err)
	b.relay.tellOutcome(f.row, o, err)
	if o.State == store.Pending && o.Wait == 0 {
		b.again.of(b.claim.Refused).add(f.row.Lane)
	}
	if f.row.Holds || b.claim.Refused && f.line != nil { // others waited for it
		b.again.fresh.add(f.row.Lane)
	}
	b.out <- o
	l := f.line
	if l == nil {
		return
	}
	if o.State != store.Pending && !o.Holds {
		b.advance(l)
		return
	}
	b.dissolve(l, errBehind)
}

// dissolve gives back the rows that wait in a line.
func (b *batch) dissolve(l *line, err error) {
	l.stopped = true
	waiting := l.waiting
	l.waiting = nil
	for _, f := range waiting {
		b.settle(f, err)
	}
}

var (
	errBehind   = &unsentError{err: errors.New("an earlier row of its ordering key comes first")}
	errStopping = &unsentError{err: errors.New("the relay stops")}
	errLate     = &unsentError{err: errors.New("the lease may be over")}
	errUnsure   = &unsentError{err: errors.New("the claim may not be committed")}
	errExpired  = errors.New("it expired before it could be published")
	errInDoubt  = errors.New("an earlier try has no known outcome")
	errBlocked  = &unsentError{err: errors.New("the broker accepts no publishes")}
)

// envelope is the row as a message.
func envelope(row *store.Row) *broker.Message {
	m := &broker.Message{
		Body: row.Payload, ID: row.ID, Type: row.Type, ContentType: row.ContentType, Timestamp: row.CreatedAt,
		CorrelationID: row.CorrelationID, ReplyTo: row.ReplyTo, Expires: row.Expires,
		Headers: make(map[string]any, len(row.Headers)+1),
	}
	for name, value := range row.Headers {
		m.Headers[name] = value
	}
	if row.Unknowns > 0 {
		m.Headers[broker.HeaderOutboxRepeat] = strconv.Itoa(row.Unknowns)
	}
	return m
}

// tellOutcome emits an event if the row failed, was refused or has an unknown outcome.
func (r *Relay) tellOutcome(row *store.Row, o store.Outcome, err error) {
	var kind RelayEventKind
	switch {
	case o.State == store.Failed:
		kind = RelayFailed
	case o.Refused:
		kind = RelayRefused
	case o.Unknown:
		kind = RelayUnknown
	default:
		return
	}
	e := RelayEvent{
		Kind: kind, ID: row.ID, Destination: row.Destination, Key: row.Keys[0], Type: row.Type,
		Class: o.Class, Lane: row.Lane, Wait: o.Wait, Err: err,
	}
	r.tell(e)
	if kind == RelayFailed && o.Class == store.ClassUnknown && r.cfg.route(row.Destination).leaves() {
		e.Kind = RelayLeft
		r.tell(e)
	}
}

// tellOrphan reports a row whose relay is gone.
func (r *Relay) tellOrphan(row *store.Row) {
	o := store.Outcome{State: row.State, Unknown: true, Class: row.Class}
	r.books.orphans.Add(1)
	r.tellOutcome(row, o, errors.New(row.Error))
}

// report is the result of one claim.
type report struct {
	exit    *exit
	lanes   map[int]*lane
	claimed int
	careful bool    // a row had Leave set
	heavy   bool    // the claim reached its byte limit
	refused bool    // the rows were refused before
	again   work    // lanes that may have more rows
	fenced  laneSet // where outcomes were not written
	err     error   // of the claim
}

// work claims rows, publishes them and records their outcomes. Publishing ends with ctx, recording with hard. Locked rows
// are recorded later, after work has returned its report.
func (b *batch) work(ctx, hard context.Context, late *sync.WaitGroup) report {
	r := b.relay
	var rows []store.Row
	err := r.callForWork(hard, func(ctx context.Context) (err error) {
		rows, err = r.cfg.Outbox.Claim(ctx, b.claim)
		return err
	})
	r.books.claimed.Add(int64(len(rows)))
	done := report{exit: b.exit, lanes: b.lanes, claimed: len(rows), refused: b.claim.Refused, err: err}
	if len(rows) == 0 {
		return done
	}
	b.unsure = err != nil
	perLane, bytes := map[int]int{}, 0
	for i := range rows {
		if rows[i].Unknowns > 0 {
			r.books.repeats.Add(1)
		}
		done.careful = done.careful || rows[i].Leave
		if perLane[rows[i].Lane]++; perLane[rows[i].Lane] == b.claim.Limit || rows[i].More {
			b.again.of(b.claim.Refused).add(rows[i].Lane)
		}
		bytes += len(rows[i].Payload)
	}
	if done.heavy = bytes >= b.claim.Bytes; done.heavy { // any of the lanes may have more
		for n := range b.lanes {
			b.again.of(b.claim.Refused).add(n)
		}
	}
	out := make(chan store.Outcome, len(rows))
	rec := &recorder{relay: r, name: b.claim.Leases[0].Relay, rows: rows}
	var recording sync.WaitGroup
	recording.Go(func() { rec.run(hard, out) })
	b.ctx, b.out, b.route = ctx, out, r.cfg.route(b.exit.name)
	b.publish(rows)
	close(out)
	recording.Wait()
	if len(rec.locked) > 0 {
		late.Go(func() { rec.write(hard, rec.locked, true) })
	}
	done.again, done.fenced = b.again, rec.fenced
	return done
}
