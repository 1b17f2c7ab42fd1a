package chaos

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// The ledger records what happens to each message of a run: the broker's confirm, each call of a handler, and each copy
// that was parked (moved to a queue for failed messages). [ledger.account] then checks three promises. Each message ends
// as its kind demands, none overtakes an earlier one of its key, and each call after the first has Message.Redelivered
// set. A call with that flag is "marked".

// messageKind says what the handler does with a message.
type messageKind string

const (
	kindGood    messageKind = "good"    // succeeds at once
	kindFlaky   messageKind = "flaky"   // fails twice
	kindHeld    messageKind = "held"    // is postponed once, with holdfast.Hold
	kindBad     messageKind = "bad"     // fails until it has been parked and replayed
	kindHanging messageKind = "hanging" // its first attempt outlasts the timeout
	kindBlocked messageKind = "blocked" // is held until the faults are over
	kindKiller  messageKind = "killer"  // ends the process
)

// expectedReason is the only reason for which a message of this kind may be parked. It is empty if the message must not
// be parked at all.
func (k messageKind) expectedReason() broker.Reason {
	return map[messageKind]broker.Reason{kindBad: broker.ReasonExhausted, kindKiller: broker.ReasonCrashLoop}[k]
}

// messageBody is the JSON payload. Ids count from 1.
type messageBody struct {
	ID      int         `json:"id"`
	Kind    messageKind `json:"kind"`
	Padding string      `json:"padding,omitempty"`
}

// handlerCall is the line that a consumer prints before its handler returns.
type handlerCall struct {
	ID     int       `json:"id"`
	Done   bool      `json:"done"`   // the call succeeds
	Marked bool      `json:"marked"` // Message.Redelivered was set
	At     time.Time `json:"at"`
}

// ledgerEntry records the history of one message.
type ledgerEntry struct {
	kind            messageKind
	key             string // its ordering key, or ""
	firstDoneAt     time.Time
	confirmed       bool            // by the broker, to the producer
	calls           int             // of a handler
	done            int             // how many of those calls succeeded
	parked          []broker.Reason // the distinct reasons of its parked copies
	parkedCopyCount int
	foundIn         string // the queue in which the audit found it stranded, if any

	unmarked            int  // unmarked calls, except the repetitions that a killed broker explains
	faultAtLastUnmarked int  // the number of the latest fault at its last unmarked call
	forgotten           bool // a killed broker explains a repeated unmarked call
}

func (e *ledgerEntry) String() string {
	history := fmt.Sprintf("%d calls, %d without a mark, %d done, parked as %q", e.calls, e.unmarked, e.done, e.parked)
	if e.foundIn == "" {
		return history
	}
	return history + ", found in " + e.foundIn
}

// ledger knows every message of a run. Its methods may be called concurrently.
type ledger struct {
	replaysParked bool // the run replays parked messages, so a bad message must succeed in the end

	mu              sync.Mutex
	entries         []ledgerEntry  // by id - 1
	highestIDs      map[string]int // the highest id that each consumer has reported
	lastCall        time.Time
	keysAreBlocked  bool  // so their messages are not missing yet
	faultNumber     int   // of the latest fault that has begun, counted from 1
	forgetfulFaults []int // the numbers of the faults in which the broker may have forgotten deliveries
}

func newLedger(replaysParked bool) *ledger {
	return &ledger{replaysParked: replaysParked, highestIDs: map[string]int{}}
}

// add enters a message before it is sent, and returns its id.
func (l *ledger) add(k messageKind) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, ledgerEntry{kind: k})
	return len(l.entries)
}

// update calls do with the entry of id, under the lock. It ignores an id that was never sent, such as the 0 of a
// damaged message. The real message then shows up as missing.
func (l *ledger) update(id int, do func(*ledgerEntry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id >= 1 && id <= len(l.entries) {
		do(&l.entries[id-1])
	}
}

func (l *ledger) confirm(id int) { l.update(id, func(e *ledgerEntry) { e.confirmed = true }) }

func (l *ledger) recordKey(id int, key string) { l.update(id, func(e *ledgerEntry) { e.key = key }) }

// recordCall records a [handlerCall] that a consumer has printed. The lines of two consumers can arrive in any order,
// so the first line of a message need not be its first call. The ledger therefore allows one unmarked call, whichever
// it is.
func (l *ledger) recordCall(consumer string, line []byte) {
	var call handlerCall
	_ = json.Unmarshal(line, &call) // a line that a kill has cut off has the id 0, and its message was not acknowledged
	l.update(call.ID, func(e *ledgerEntry) {
		l.highestIDs[consumer] = max(l.highestIDs[consumer], call.ID)
		if e.kind != kindBlocked || !l.keysAreBlocked { // those are called all the time
			l.lastCall = time.Now()
		}
		e.calls++
		if call.Done {
			e.done++
			if e.done == 1 || call.At.Before(e.firstDoneAt) {
				e.firstDoneAt = call.At
			}
		}
		if call.Marked {
			return
		}
		if e.unmarked > 0 && l.mayHaveForgotten(e.faultAtLastUnmarked) {
			e.forgotten = true
		} else {
			e.unmarked++
		}
		e.faultAtLastUnmarked = l.faultNumber
	})
}

// mayHaveForgotten reports whether the broker may have forgotten a delivery that it made while faultNumber was the
// latest fault. A killed JetStream server forgets its last deliveries, so the kill must be that fault or the next.
func (l *ledger) mayHaveForgotten(faultNumber int) bool {
	return slices.Contains(l.forgetfulFaults, faultNumber) || slices.Contains(l.forgetfulFaults, faultNumber+1)
}

func (l *ledger) beginFault(brokerMayForget bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faultNumber++
	if brokerMayForget {
		l.forgetfulFaults = append(l.forgetfulFaults, l.faultNumber)
	}
}

// recordParked records a copy that was found in the parked queue or in serve's database. A copy that lacks its failure
// headers (Capture), or was parked before its last attempt, gets a made-up reason that no kind expects.
func (l *ledger) recordParked(m *broker.Stored) {
	var body messageBody
	_ = json.Unmarshal(m.Message.Body, &body) // a damaged copy has the id 0
	reason := broker.Reason("no capture")
	if m.Capture != nil {
		reason = m.Capture.Reason
	}
	// Counting the reported calls would not do: an attempt that times out may be killed before it reports.
	lastAttempt := len(retryPolicy.Ladder) + 1 // the first attempt, and one after each delay of the backoff
	if reason == broker.ReasonExhausted && m.Capture.Attempt < lastAttempt {
		reason = broker.Reason(fmt.Sprintf("exhausted at attempt %d", m.Capture.Attempt))
	}
	l.update(body.ID, func(e *ledgerEntry) {
		e.parkedCopyCount++
		if !slices.Contains(e.parked, reason) {
			e.parked = append(e.parked, reason)
		}
	})
}

// recordFound enters a copy that is still on the broker, in a queue from which no consumer takes it.
func (l *ledger) recordFound(m *broker.Stored, queue string) {
	var body messageBody
	_ = json.Unmarshal(m.Message.Body, &body) // a damaged copy has the id 0
	l.update(body.ID, func(e *ledgerEntry) { e.foundIn = queue })
}

// sent returns how many messages were sent, which is also the id of the last one.
func (l *ledger) sent() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

// highestID is the highest id that a consumer has reported.
func (l *ledger) highestID(consumer string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.highestIDs[consumer]
}

func (l *ledger) setKeysBlocked(are bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keysAreBlocked = are
}

func (l *ledger) lastCallTime() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastCall
}

// isSettled reports whether a message is done or parked.
func (l *ledger) isSettled(id int) (settled bool) {
	l.update(id, func(e *ledgerEntry) { settled = e.done > 0 || len(e.parked) > 0 })
	return settled
}

// account returns the counts of the messages by their outcome so far. It changes nothing.
func (l *ledger) account() *Account {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := &Account{Sent: len(l.entries)}
	for i := range l.entries {
		e := &l.entries[i]
		l.classify(a, i+1, e)
		if e.unmarked > 1 {
			a.Unmarked.add(i+1, e)
		}
		if e.done > 1 {
			a.Repeated++
		}
		if e.parkedCopyCount > 1 {
			a.ParkedTwice++
		}
		if e.forgotten {
			a.Forgotten++
		}
	}
	l.findOvertaken(a)
	return a
}

// findOvertaken adds the messages that first succeeded after a later one of their key. Parking releases a key, and a
// message without a confirm may have arrived late, so those do not count.
func (l *ledger) findOvertaken(a *Account) {
	laterDoneAt := map[string]time.Time{} // by key: the first success of any later message
	for i, e := range slices.Backward(l.entries) {
		if e.key == "" || e.done == 0 {
			continue
		}
		later, hasLater := laterDoneAt[e.key]
		switch {
		case !hasLater || !later.Before(e.firstDoneAt):
			laterDoneAt[e.key] = e.firstDoneAt
		case e.confirmed && e.kind.expectedReason() == "":
			a.Overtaken.add(i+1, &e)
		}
	}
}

// classify adds the outcome of one message to a.
func (l *ledger) classify(a *Account, id int, e *ledgerEntry) {
	isReplayed := e.kind == kindBad && l.replaysParked
	mustSucceed := e.kind.expectedReason() == "" || isReplayed
	wronglyParked := slices.ContainsFunc(e.parked, func(r broker.Reason) bool { return r != e.kind.expectedReason() })
	wronglyDone := e.done > 0 && !mustSucceed
	neverSeen := e.calls == 0 && len(e.parked) == 0
	switch {
	case wronglyParked, wronglyDone:
		a.WrongFate.add(id, e)
	case e.done > 0:
		a.Done++
	case len(e.parked) > 0 && !mustSucceed:
		a.Parked++
	case l.keysAreBlocked && strings.HasPrefix(e.key, blockedKeyPrefix):
	case !e.confirmed && neverSeen: // the broker may never have had it
		a.Unconfirmed++
	default:
		a.Lost.add(id, e)
	}
}
