package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A success is a call of a handler that took effect.
type success struct {
	order  order
	call   int // which call for this order it was, counted when it began
	at     time.Time
	marked bool // the library had told the handler that the message may have run before
}

// A ledger stands in for the database behind the handlers. It lives in the harness, so it survives every consumer.
type ledger struct {
	callTime time.Duration // how long a call takes
	log      io.Writer

	mu           sync.Mutex
	calls        map[order]int
	failures     map[order]int
	successes    []success
	running      int
	lastCall     time.Time
	lastProgress time.Time // of the last call that was not part of an endless loop
}

// maxUsefulCalls is more calls than any message needs: RabbitMQ's default limit allows 21 deliveries.
const maxUsefulCalls = 25

func newLedger(work time.Duration, log io.Writer) *ledger {
	return &ledger{callTime: work, log: log, calls: map[order]int{}, failures: map[order]int{}}
}

func (l *ledger) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.WriteString(w, l.call(r.Context(), order(r.URL.Path[1:]), r.FormValue("again") == "true"))
}

// call answers "ok", "fail" or "die". If the caller dies first, nothing takes effect, as with a transaction.
func (l *ledger) call(ctx context.Context, o order, marked bool) string {
	number, takes := l.begin(o), l.callTime
	if number == 1 && o.kind() == slow {
		takes = slowCall
	}
	interrupted := sleep(ctx, takes) != nil

	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	answer := "ok"
	switch k := o.kind(); {
	case interrupted:
		answer = "interrupted"
	case k == crash:
		answer = "die"
	case k == bad, k == flaky && l.failures[o] < 2:
		l.failures[o]++
		answer = "fail"
	default:
		l.successes = append(l.successes, success{o, number, time.Now(), marked})
	}
	_, _ = fmt.Fprintln(l.log, time.Now().Format("15:04:05.000"), "ledger:", o, answer, "marked:", marked)
	return answer
}

func (l *ledger) begin(o order) (number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running++
	l.calls[o]++
	l.lastCall = time.Now()
	if l.calls[o] <= maxUsefulCalls {
		l.lastProgress = l.lastCall
	}
	return l.calls[o]
}

// A ledgerSnapshot is the state of a ledger at one moment.
type ledgerSnapshot struct {
	seen, running      int // orders that have had a call, and calls that have not ended
	lastCall, lastNews time.Time
}

func (l *ledger) snapshot() ledgerSnapshot {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ledgerSnapshot{len(l.calls), l.running, l.lastCall, l.lastProgress}
}

func (l *ledger) history() []success {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.successes)
}
