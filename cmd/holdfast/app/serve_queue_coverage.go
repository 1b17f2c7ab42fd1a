package app

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// watchCoverage says which queues the last poll of a [queueWatch] has covered.
type watchCoverage struct {
	examined []string // the watched queues that are known to exist, which the doctor should examine
	gaps     []string // sentences for people about what is not watched
}

func (w *queueWatch) lastCoverage() *watchCoverage { return cmp.Or(w.latest.Load(), &watchCoverage{}) }

// noteCoverage records which queues the doctor should examine, and what serve cannot watch. It logs a warning when
// there are more such gaps than before. ranked has all queues that were chosen, also those beyond maxWatchedQueues.
func (w *queueWatch) noteCoverage(ranked []string, view *brokerView) {
	coverage := &watchCoverage{examined: slices.DeleteFunc(slices.Clone(ranked), func(name string) bool { return !w.answers[name].exists })}
	if n := len(ranked) - maxWatchedQueues; n > 0 {
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("Serve watches at most %d queues of %s. It leaves out %d, such as %.100q: list some under ignore", maxWatchedQueues, w.Name, n, ranked[maxWatchedQueues]))
	}
	// RabbitMQ, which has a VHost, needs no such limit: the doctor gets all queues from the management API at once.
	if n := len(coverage.examined); n > maxAskedQueues && view.VHost == "" {
		coverage.examined = coverage.examined[:maxAskedQueues]
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("The doctor examines only %d of the %d watched queues of %s", maxAskedQueues, n, w.Name))
	}
	if err := w.whyListIsIncomplete(view); err != nil && w.shouldReportIncompleteList(err) {
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("Some queues of %s may not be watched: %v", w.Name, err))
	}
	if uncounted := slices.Sorted(maps.Keys(w.lastScan().uncountedSince)); len(uncounted) > 0 {
		coverage.gaps = append(coverage.gaps, fmt.Sprintf("Serve cannot count the dead letters in %.100q on %s, so new ones raise no alarm", uncounted[0], w.Name))
	}
	if len(coverage.gaps) > len(w.lastCoverage().gaps) {
		w.logger.Warn("holdfast: " + strings.Join(coverage.gaps, ". "))
	}
	w.latest.Store(coverage)
}

// shouldReportIncompleteList reports whether people should be told that the list of queues is incomplete, for the
// reason err.
func (w *queueWatch) shouldReportIncompleteList(err error) bool {
	switch {
	case w.shouldWatch == nil: // the watch needs no list
		return false
	case errors.Is(err, errNotScanned): // serve has only just started
		return false
	case errors.Is(err, errNoQueueList): // this broker never has a list
		return w.onlyWatches
	}
	return true
}
