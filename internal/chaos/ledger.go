package chaos

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// kind says what the handler does with a message.
type kind string

const (
	good    kind = "good"
	flaky   kind = "flaky"   // fails twice
	held    kind = "held"    // is held once
	bad     kind = "bad"     // fails until it is replayed
	hanging kind = "hanging" // its first attempt outlasts the timeout
	killer  kind = "killer"  // ends the process
)

// deserves is the only reason for which a message may be parked. It is empty for the innocent.
func (k kind) deserves() broker.Reason {
	return map[kind]broker.Reason{bad: broker.ReasonExhausted, killer: broker.ReasonCrashLoop}[k]
}

// body is that of a message. Ids count from 1.
type body struct {
	ID      int    `json:"id"`
	Kind    kind   `json:"kind"`
	Padding string `json:"padding,omitempty"`
}

// call is what a consumer reports, as one line, before its handler returns.
type call struct {
	ID     int  `json:"id"`
	Done   bool `json:"done"`
	Marked bool `json:"marked"` // as a redelivery
}

// entry is what is known of one message.
type entry struct {
	kind      kind
	confirmed bool
	calls     int
	done      int
	parked    []broker.Reason
	copies    int // parked ones

	unmarked  int // calls, without those that a killed broker explains
	round     int // of the last unmarked call
	forgotten bool
}

func (e *entry) String() string {
	return fmt.Sprintf("%d calls, %d without a mark, %d done, parked as %q", e.calls, e.unmarked, e.done, e.parked)
}

// ledger knows every message of a run. Its methods may be called concurrently.
type ledger struct {
	replays bool // a bad message must be done in the end, by a plan

	mu      sync.Mutex
	entries []entry        // by id - 1
	newest  map[string]int // the highest id that each consumer has reported
	heard   time.Time      // of the last call
	round   int            // how many faults have begun
	forgets []int          // the rounds in which the broker may have forgotten deliveries
}

func newLedger(replays bool) *ledger { return &ledger{replays: replays, newest: map[string]int{}} }

// add enters a message before it is sent, and returns its id.
func (l *ledger) add(k kind) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, entry{kind: k})
	return len(l.entries)
}

// change ignores an id that was never sent: the message that it stands for will be missed.
func (l *ledger) change(id int, do func(*entry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id >= 1 && id <= len(l.entries) {
		do(&l.entries[id-1])
	}
}

func (l *ledger) confirm(id int) { l.change(id, func(e *entry) { e.confirmed = true }) }

// hear takes a line from a consumer. The order of two consumers' lines means nothing, so the rule
// is that only one call of a message may be unmarked, whichever it is.
func (l *ledger) hear(consumer string, line []byte) {
	var c call
	_ = json.Unmarshal(line, &c) // a line that a kill has cut off has the id 0, and its message was not acknowledged
	l.change(c.ID, func(e *entry) {
		l.newest[consumer], l.heard = max(l.newest[consumer], c.ID), time.Now()
		e.calls++
		if c.Done {
			e.done++
		}
		if c.Marked {
			return
		}
		if e.unmarked > 0 && l.forgotSince(e.round) {
			e.forgotten = true
		} else {
			e.unmarked++
		}
		e.round = l.round
	})
}

// forgotSince reports whether the broker was killed during that round, or to begin the next.
func (l *ledger) forgotSince(round int) bool {
	return slices.Contains(l.forgets, round) || slices.Contains(l.forgets, round+1)
}

// begin notes that a fault begins.
func (l *ledger) begin(forgets bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.round++; forgets {
		l.forgets = append(l.forgets, l.round)
	}
}

// park enters a copy that was found in the parked queue or in the failure store.
func (l *ledger) park(m *broker.Stored) {
	var b body
	_ = json.Unmarshal(m.Message.Body, &b) // a damaged copy has the id 0
	reason := broker.Reason("no capture")
	if m.Capture != nil {
		reason = m.Capture.Reason
	}
	// The calls cannot show this: an attempt that times out may be killed before it reports.
	if reason == broker.ReasonExhausted && m.Capture.Attempt <= len(policy.Ladder) {
		reason = broker.Reason(fmt.Sprintf("exhausted at attempt %d", m.Capture.Attempt))
	}
	l.change(b.ID, func(e *entry) {
		e.copies++
		if !slices.Contains(e.parked, reason) {
			e.parked = append(e.parked, reason)
		}
	})
}

// sent is the id of the last message.
func (l *ledger) sent() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

// reached is the highest id that a consumer has reported.
func (l *ledger) reached(consumer string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newest[consumer]
}

func (l *ledger) lastHeard() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heard
}

// ended reports whether a message is done or parked.
func (l *ledger) ended(id int) (is bool) {
	l.change(id, func(e *entry) { is = e.done > 0 || len(e.parked) > 0 })
	return is
}

func (l *ledger) account() *Account {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := &Account{Sent: len(l.entries)}
	for i := range l.entries {
		e := &l.entries[i]
		l.judge(a, i+1, e)
		if e.unmarked > 1 {
			a.Unmarked.add(i+1, e)
		}
		if e.done > 1 {
			a.Repeated++
		}
		if e.copies > 1 {
			a.ParkedTwice++
		}
		if e.forgotten {
			a.Forgotten++
		}
	}
	return a
}

// judge counts the fate of one message.
func (l *ledger) judge(a *Account, id int, e *entry) {
	wantsDone := e.kind.deserves() == "" || e.kind == bad && l.replays
	switch {
	case slices.ContainsFunc(e.parked, func(r broker.Reason) bool { return r != e.kind.deserves() }), e.done > 0 && !wantsDone:
		a.WrongFate.add(id, e)
	case e.done > 0:
		a.Done++
	case len(e.parked) > 0 && !wantsDone:
		a.Parked++
	case !e.confirmed && e.calls == 0 && len(e.parked) == 0:
		a.Unconfirmed++
	default:
		a.Lost.add(id, e)
	}
}
