package failures

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store"
)

// routeRefusals is Route.Refusals.
const routeRefusals = 2

type outboxRow struct {
	state, refusals, unknowns uint8

	// What has really happened: how often a queue has got it, with and without the mark of a repetition, and how often it
	// was given back after a refusal.
	marked, unmarked, refused uint8
}

// relayMemory is a relay's in-memory state. It is zero if the relay has no row.
type relayMemory struct {
	claimed, answered  bool
	refusals, unknowns uint8 // of the row, at the claim
	publication        uint8 // an index of publications
}

// publishOutcome is a possible result of a publish. All but the first are faults.
type publishOutcome struct {
	what    string
	arrives bool
	answer  error
}

var publications = []publishOutcome{
	{"the broker confirms it", true, nil},
	{"its confirm is lost", true, broker.ErrUnknown},
	{"it is lost on the way", false, broker.ErrUnknown},
	{"no queue takes it", false, broker.ErrUnrouted},
	{"the connection was closed before", false, broker.ErrClosed},
	{"our queue takes it, and another one refuses it", true, broker.ErrPartly}, // only a relay publishes to exchanges
}

func (m *model) rowViolation(w *modelState) string {
	switch r := w.row; {
	case r.unmarked > 1:
		return "the row was published twice without a mark"
	case m.leave && r.unmarked+r.marked > 1:
		return "the row was published twice, although a person should decide"
	case r.refused >= routeRefusals:
		return "the row is tried more often than its route allows"
	case w.relay.claimed && r.state != rowPublishing:
		return "somebody has changed a row that a relay has claimed"
	}
	return ""
}

func (m *model) relaySteps(w modelState) {
	switch to := w; {
	case w.relay.claimed:
		m.relayWorks(w, false)
		to.relay = relayMemory{}
		m.may("the relay dies", to.fault())
		if to.frozen = w.relay; !w.frozen.claimed {
			m.may("the relay freezes, and loses its lane", to.fault())
		}
	case w.row.state == rowPending:
		to.row.state, to.relay = rowPublishing, relayMemory{claimed: true, refusals: w.row.refusals, unknowns: w.row.unknowns}
		m.may("a relay claims the row", to)
	case w.row.state == rowPublishing && m.flaw != orphansStay:
		if to.row.state = rowPending; m.leave {
			to.row.state = rowFailed
		}
		if m.flaw != orphansAreUnsent {
			to.row.unknowns++
		}
		m.may("another relay takes the lane, and settles the row", to)
	}
	if w.frozen.claimed {
		m.relayWorks(w, true)
	}
}

func (m *model) relayWorks(w modelState, frozen bool) {
	hand, who := &w.relay, "the relay"
	if frozen {
		hand, who = &w.frozen, "the frozen relay"
	}
	if hand.answered {
		r, p := m.runRelay(*hand), publications[hand.publication]
		if *hand = (relayMemory{}); !frozen || m.flaw == noFencing {
			w.row = w.row.after(p, r.outcome)
		}
		m.steps = append(m.steps, step{who + " asks the database to record the outcome", w, r.wrong})
		return
	}
	for i, p := range publications {
		hand.answered, hand.publication = true, uint8(i)
		to := w
		if i > 0 {
			to = to.fault()
		}
		if p.arrives {
			if to = to.with(brokerCopy{place: inQueue}); m.runRelay(*hand).marked {
				to.row.marked++
			} else {
				to.row.unmarked++
			}
		}
		m.may(who+" publishes the row, and "+p.what, to)
	}
}

func (r outboxRow) after(p publishOutcome, o store.Outcome) outboxRow {
	if r.state = uint8(slices.Index(rowStates, o.State)); o.Refused {
		r.refusals++
	}
	if o.Unknown {
		r.unknowns++
	}
	if r.state == rowPending && oneOf(p.answer, broker.ErrUnrouted, broker.ErrPartly) {
		r.refused++
	}
	return r
}

// relayResult records what the real relay does with a row.
type relayResult struct {
	marked  bool
	outcome store.Outcome
	wrong   string
}

// runRelay gives one row to a real relay, on a clock that costs no time.
func (m *model) runRelay(h relayMemory) *relayResult {
	if r := m.relayings[h]; r != nil {
		return r
	}
	o := &singleRowOutbox{answer: publications[h.publication].answer, rows: []store.Row{{
		Entry:    store.Entry{ID: "1", Destination: modelQueue, Keys: []string{modelQueue}, Leave: m.leave},
		Refusals: int(h.refusals), Unknowns: int(h.unknowns),
	}}}
	if m.flaw == rowBeforeConfirm {
		o.answer = nil
	}
	synctest.Test(m.t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		relay, err := outbox.NewRelay(outbox.RelayConfig{Outbox: o, Broker: o, Default: outbox.Route{Refusals: routeRefusals}, Logger: slog.New(slog.DiscardHandler)})
		if err == nil {
			err = relay.Run(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
		b := relay.Status().Books
		counted := map[store.State]int64{store.Published: b.Published, store.Failed: b.Failed, store.Pending: b.Returned}[o.outcome.State]
		if b.Claimed != 1 || b.InFlight != 0 || counted != 1 {
			o.wrong = fmt.Sprintf("the relay's books are wrong for a row that is %s: %+v", o.outcome.State, b)
		}
	})
	if m.flaw == refusalIsFree {
		o.outcome.Refused = false
	}
	m.relayings[h] = &o.relayResult
	return &o.relayResult
}

// singleRowOutbox is the outbox and the broker of a relay that gets one row.
type singleRowOutbox struct {
	store.Outbox // the relay needs no other method
	relayResult
	answer error

	mu    sync.Mutex
	rows  []store.Row
	lease store.Lease
}

func (o *singleRowOutbox) Check(context.Context) error                              { return nil }
func (o *singleRowOutbox) Status(context.Context) (store.Status, error)             { return store.Status{}, nil }
func (o *singleRowOutbox) Yield(context.Context, string, []store.Lease, bool) error { return nil }

func (o *singleRowOutbox) Standing(context.Context) (store.Standing, error) {
	return store.Standing{}, nil
}

func (o *singleRowOutbox) Assign(_ context.Context, _ string, to store.Broker) (store.Broker, error) {
	return to, nil
}

func (o *singleRowOutbox) Beat(_ context.Context, self store.Relay) (store.Standing, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return store.Standing{Relays: []store.Relay{self}, Leases: []store.Lease{o.lease}}, nil
}

func (o *singleRowOutbox) Take(_ context.Context, relay string, _ []store.Lease) ([]store.Lease, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lease = store.Lease{Relay: relay, Token: 1}
	return []store.Lease{o.lease}, nil
}

func (o *singleRowOutbox) Look(context.Context, string, []store.Lease) (found store.Found, _ error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, row := range o.rows {
		found.Places = append(found.Places, row.Place())
	}
	return found, nil
}

func (o *singleRowOutbox) Claim(context.Context, store.Claim) (rows []store.Row, _ error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	rows, o.rows = o.rows, nil
	return rows, nil
}

func (o *singleRowOutbox) Record(_ context.Context, _ string, outcomes []store.Outcome) (written, busy []string, _ error) {
	o.outcome = outcomes[0]
	return []string{o.outcome.ID}, nil, nil
}

func (o *singleRowOutbox) Publish(_ context.Context, _ broker.Target, m *broker.Message) error {
	o.marked = m.Headers[broker.HeaderOutboxRepeat] != nil
	return o.answer
}
