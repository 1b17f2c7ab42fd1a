package demo

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
)

// effect is the kind of a ledger line.
type effect string

const (
	effectSent      effect = "sent"      // the broker has confirmed the order
	effectCharged   effect = "charged"   // the service did its work
	effectDiscarded effect = "discarded" // the service dropped it on purpose
	effectDuplicate effect = "again"     // the order came again after one of those two, and nothing was done
	effectRateAdded effect = "learned"   // the service's bug is fixed; this line has a currency in place of an order's id
)

// headerWord begins the first line, which has the number of orders.
const headerWord = "orders"

// ledger is an append-only file of what was done for each order, with lines such as "charged order-001". It makes the
// demo's service idempotent, and lets a new run continue after a kill.
//
// Each line is one write, so a kill leaves whole lines and at most one torn line, at the end. The file is not synced,
// because a power cut is not part of the demo.
type ledger struct {
	mu     sync.Mutex
	file   *os.File
	orders int                       // how many the shop sends, over all runs
	counts map[string]map[effect]int // by the order's id
}

// openLedger opens or creates the ledger at path. A new one is for n orders, or for [DefaultOrders] if n is 0. An
// existing one keeps its number, and n must be 0 or that number.
func openLedger(path string, n int) (*ledger, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("demo: the ledger: %w", err)
	}
	l := &ledger{file: file, counts: map[string]map[effect]int{}}
	err = l.read()
	if err == nil {
		err = l.setOrderCount(n)
	}
	if err != nil {
		_ = file.Close()
		return nil, fmt.Errorf("demo: the ledger %s: %w", path, err)
	}
	return l, nil
}

// read loads all whole lines, and truncates a torn last line.
func (l *ledger) read() error {
	content, err := io.ReadAll(l.file)
	if err != nil {
		return err
	}
	whole := content[:bytes.LastIndexByte(content, '\n')+1]
	for line := range strings.Lines(string(whole)) {
		if err := l.parseLine(strings.TrimSuffix(line, "\n")); err != nil {
			return err
		}
	}
	if err := l.file.Truncate(int64(len(whole))); err != nil {
		return err
	}
	_, err = l.file.Seek(int64(len(whole)), io.SeekStart)
	return err
}

func (l *ledger) parseLine(line string) error {
	word, rest, _ := strings.Cut(line, " ")
	switch e := effect(word); e {
	case headerWord:
		if _, err := fmt.Sscanf(rest, "%d", &l.orders); err != nil {
			return fmt.Errorf("%q is not a number of orders", rest)
		}
	case effectSent, effectCharged, effectDiscarded, effectDuplicate, effectRateAdded:
		l.increment(e, rest)
	default:
		return fmt.Errorf("%.40q is not a line of a ledger", line)
	}
	return nil
}

func (l *ledger) setOrderCount(n int) error {
	switch {
	case l.orders == 0:
		l.orders = n
		if n == 0 {
			l.orders = DefaultOrders
		}
		return l.write(fmt.Sprintf("%s %d", headerWord, l.orders))
	case n != 0 && n != l.orders:
		return fmt.Errorf("it is about %d orders and not %d: leave the number out, or use another folder", l.orders, n)
	default:
		return nil
	}
}

// recordOnce records e for an order. If the order is already charged or discarded, it records a duplicate instead and
// returns false.
func (l *ledger) recordOnce(e effect, id string) (recorded bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isDoneLocked(id) {
		e = effectDuplicate
	}
	if err := l.write(string(e) + " " + id); err != nil {
		return false, err
	}
	l.increment(e, id)
	return e != effectDuplicate, nil
}

// record records an effect other than charged and discarded, and so does not check for a duplicate.
func (l *ledger) record(e effect, id string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.write(string(e) + " " + id); err != nil {
		return err
	}
	l.increment(e, id)
	return nil
}

func (l *ledger) write(line string) error {
	_, err := l.file.WriteString(line + "\n")
	return err
}

func (l *ledger) increment(e effect, id string) {
	if l.counts[id] == nil {
		l.counts[id] = map[effect]int{}
	}
	l.counts[id][e]++
}

// timesRecorded is how often e is recorded for an order.
func (l *ledger) timesRecorded(e effect, id string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[id][e]
}

func (l *ledger) isDoneLocked(id string) bool {
	return l.counts[id][effectCharged] > 0 || l.counts[id][effectDiscarded] > 0
}

// isDone reports whether nothing is left to do for an order.
func (l *ledger) isDone(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isDoneLocked(id)
}

func (l *ledger) close() error { return l.file.Close() }
