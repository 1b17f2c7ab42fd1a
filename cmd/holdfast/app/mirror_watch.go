package app

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// `holdfast console` runs no serve. To show the queues' states all the same, it polls them with serve's [queueWatch],
// and feeds that from the mirror.

// WatchForMirror polls the queues until ctx ends, so that `holdfast console` shows the same states as serve would. It
// polls more often at first. Call [StoreService.Mirror] before.
func (svc *StoreService) WatchForMirror(ctx context.Context, monitor *BrokerMonitor) error {
	b := svc.Config.PrimaryBroker()
	b.watch.Look = func() console.Look { return monitor.consoleLook(b) }
	for pause := time.Second; wait.Sleep(ctx, pause); pause = min(2*pause, queueWatchInterval) {
		survey := surveyQueues(ctx, svc.store, []*queueWatch{b.watch}, nil) // nil adds no queues to those that it chooses
		_ = svc.store.SourceQueues().Record(ctx, survey)                    // if this keeps failing, the states become unknown
	}
	return nil
}

// newWatch returns the watch that gives the queues their states, as serve's does.
func (s *mirrorSources) newWatch(b console.Broker) *queueWatch {
	w := newQueueWatch(b)
	w.settings = s.served.watchSettings
	w.onlyWatches = true
	w.failureSources = func() failureSources { return s.latest.Load().failureSources }
	w.drainedSources = func() []string { return slices.Concat(w.failureSources().parking, w.failureSources().deadLettering) }
	w.shouldWatch = s.served.watchesByPattern
	if len(s.names) > 0 {
		w.shouldWatch = s.isNamed
	}
	if s.served.catalog(s.broker, DefaultTimeout).CostlyList {
		w.holdInterval = minCostlyScanInterval // each request to this broker is paid for
	}
	return w
}

// countsAsScan gives the watch the mirror's counts of the failure queues, in the form of a scan by serve. It has no
// counts while the mirror is reading.
func (s *mirrorSources) countsAsScan(status failures.MirrorStatus) *foundQueues {
	if status.Reading {
		return &foundQueues{err: errNotScanned}
	}
	found := &foundQueues{left: s.latest.Load().kept, counts: map[string]int64{}}
	for _, q := range status.Queues {
		found.counts[q.Queue] = int64(q.Messages + q.Newer) // at the last read, and since
		// If some messages may be live work, their growth must not be taken for new dead letters. So count only those
		// that were copied.
		if q.Live > 0 {
			found.counts[q.Queue] = int64(q.Read)
		}
	}
	for _, queue := range s.latest.Load().stored { // a serve empties these, so their counts mean nothing
		delete(found.counts, queue)
		found.err = errFilledByAnotherServe
	}
	return found
}

// queuesWhoseHoldsToCount returns the work queues whose held messages an open page of the console counts. (Holdfast's
// consumers hold failing messages in a separate queue while their service seems to be at fault.) Where each request is
// paid for, it returns only the queues with parked messages. For the others, pages show the count of the watch's last
// poll.
func (s *mirrorSources) queuesWhoseHoldsToCount(status failures.MirrorStatus) []string {
	found := s.latest.Load()
	coverage := s.served.watch.latest.Load()
	return slices.DeleteFunc(slices.Clone(found.parking), func(source string) bool {
		parked, _ := s.broker.ParkedPlace(source)
		hasParked := func(q failures.MirrorQueue) bool { return q.Queue == parked && q.Read > 0 }
		isGone := coverage != nil && !slices.Contains(coverage.examined, source) // examined are known to exist
		isNotWorthItsCost := found.costly && !slices.ContainsFunc(status.Queues, hasParked)
		return isGone || s.served.isExcludedFromWatch(source) || isNotWorthItsCost
	})
}
