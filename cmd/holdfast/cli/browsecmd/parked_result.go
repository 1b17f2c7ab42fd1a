package browsecmd

import (
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// scanResult is what holdfast parked has found in all queues, and what it has left out. It has counts and no messages,
// and is the same for each form of output.
type scanResult struct {
	reads   []*queueRead               // one for each queue that was scanned without an error
	browsed []queuesession.ListedQueue // the same queues, except one whose summary could not be printed
	errs    []error                    // one for each queue that could not be scanned or printed

	listed      int            // selected messages, including those of a scan that ended in an error
	postponed   map[string]int // by work queue: those that only wait because their handler has asked for that
	retries     retryCounts
	hasSuspects bool // a consumer may be failing on a message that is in no failure queue

	// A gap is a queue that was not read, or not in full.
	coverage       *queuesession.Coverage // has the gaps that a warning, an error or the note on --limit reports
	unreportedGaps []queues.Gap           // each needs a note of its own

	notes []string // about single queues, in the order of the search and the scan
}

// hasOnlyErrors reports whether a queue could not be read, and there is nothing else to show.
func (s *scanResult) hasOnlyErrors() bool {
	return len(s.errs) > 0 && s.listed == 0 && len(s.skipped()) == 0
}

// joinErrors returns the errors of the queues, followed by these.
func (s *scanResult) joinErrors(more ...error) error {
	return errors.Join(slices.Concat(s.errs, more)...)
}

// hasNoFailures reports whether neither a listed message nor a blocked consumer was found.
func (s *scanResult) hasNoFailures() bool { return s.listed == 0 && !s.hasSuspects }

// hasFoundAny reports whether there are messages to speak of: listed, skipped or retrying ones.
func (s *scanResult) hasFoundAny() bool {
	return s.listed+len(s.skipped())+len(s.retries.waiting) > 0
}

// skipped returns the queues with messages that could not be browsed.
func (s *scanResult) skipped() (all []queuesession.SkippedQueue) {
	for _, read := range s.reads {
		if read.whySkipped != "" {
			all = append(all, queuesession.SkippedQueue{ListedQueue: read.ListedQueue, Messages: read.skipped, Why: read.whySkipped})
		}
	}
	return all
}

// hasUnreadMessages reports whether messages were skipped, or are beyond --limit.
func (s *scanResult) hasUnreadMessages() bool {
	return slices.ContainsFunc(s.reads, func(read *queueRead) bool { return read.unread() > 0 })
}

// hasUndecidedByFilter reports whether some messages might have matched the filter, if their values could be read.
func (s *scanResult) hasUndecidedByFilter() bool {
	return slices.ContainsFunc(s.reads, func(read *queueRead) bool { return read.outcome.Unchecked.Count > 0 })
}

// allGaps returns both kinds of gaps, and one for each skipped queue.
func (s *scanResult) allGaps() []queues.Gap {
	gaps := slices.Concat(s.coverage.Gaps, s.unreportedGaps)
	for _, q := range s.skipped() {
		gaps = append(gaps, queues.Gap{Queue: q.Queue, Why: q.Why})
	}
	return gaps
}

// sourcesWithMessages returns the work queues in which the listed messages have failed. It has "" if some name none.
func (s *scanResult) sourcesWithMessages() map[string]bool {
	all := map[string]bool{}
	for _, read := range s.reads {
		for source := range read.bySource {
			all[source] = true
		}
	}
	return all
}

// depthOf returns the depth of a queue at its last read.
func (s *scanResult) depthOf(queue string) broker.Depth {
	for _, read := range slices.Backward(s.reads) {
		if read.Queue == queue {
			return read.depth
		}
	}
	return broker.Depth{}
}

// failed counts the selected messages that have failed, in all queues.
func (s *scanResult) failed(selection triage.Selection) queues.FailedCount {
	// contents.Failed adds up "places", each with the counts of one queue. An empty one passes on mayBeTooLow.
	mayBeTooLow := len(s.errs) > 0 || len(s.unreportedGaps) > 0 || s.coverage.Incomplete
	places := []contents.Place{{IsIncomplete: mayBeTooLow}}
	for _, read := range s.reads {
		places = append(places, read.matches(selection))
	}
	return contents.Failed(places...)
}

// retrying counts the messages that are in delay queues or postponed. mayBeMore says that a hold queue with postponed
// messages was not read to its end.
func (s *scanResult) retrying() (n int, mayBeMore bool) {
	for _, q := range s.retries.waiting {
		n += q.Messages
	}
	for _, postponed := range s.postponed {
		n += postponed
	}
	return n, slices.ContainsFunc(s.reads, func(read *queueRead) bool { return read.postponed > 0 && read.unread() > 0 })
}

// mayHaveMoreOf reports whether messages that were not read may belong to g, so that its count is a lower bound.
func (s *scanResult) mayHaveMoreOf(g *triage.Group) bool {
	return len(s.errs) > 0 || slices.ContainsFunc(s.reads, func(read *queueRead) bool { return read.mayHaveMoreOf(g) })
}
