package sift

import (
	"cmp"
	"fmt"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
)

// An Estimate is an approximate count that the next scan must reach. Where messages can be hidden, nothing else tells
// a quiet queue from an empty one.
type Estimate struct {
	Messages  int
	dismissed atomic.Bool
}

// Dismiss is for [broker.SiftOptions].Exhaustive. The count of a log may include entries that are no messages.
func (e *Estimate) Dismiss() { e.dismissed.Store(true) }

// Incomplete says why a scan that has run to its end may have missed messages, or is empty.
func (e *Estimate) Incomplete(done broker.Sifted) string {
	if done.Seen >= e.Messages || e.dismissed.Load() {
		return done.Incomplete
	}
	return cmp.Or(done.Incomplete, fmt.Sprintf("the count was about %d, but the broker handed out %d: "+
		"another client has the rest, or the count was behind. Try again in a minute", e.Messages, done.Seen))
}

// ReportExhaustive is for a driver whose scan reads a log by position.
func ReportExhaustive(o broker.SiftOptions) {
	if o.Exhaustive != nil {
		o.Exhaustive()
	}
}
