package app

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// queueAccess says whether a broker that answers also lets the monitor see its queues. If a login loses that right, the
// queues' metrics vanish, and their alerts could never fire. That must not pass for good health.
type queueAccess struct {
	everRead        map[string]bool // for each queue of the last survey: whether some survey could read it
	noQueueReadable bool            // the last survey could read no queue, and not just because of faults of the queues

	// err is set if noQueueReadable is true, or if a queue that was once read can no longer be. A queue that was always
	// refused is no error, because it may be another team's.
	err error
}

// afterSurvey returns the access that a new survey shows, which is the driver's status report about the queues. facts
// is nil for RabbitMQ, or if the broker has not answered.
func (a queueAccess) afterSurvey(facts *doctor.BrokerFacts) queueAccess {
	if facts == nil {
		return a
	}
	next := queueAccess{everRead: map[string]bool{}}
	var firstFailure error
	readSome := false
	for _, s := range facts.Survey.Sources {
		next.everRead[s.Queue] = s.Err == nil || a.everRead[s.Queue]
		readSome = readSome || s.Err == nil
		if s.Err == nil || isFaultOfQueue(s.Err) {
			continue
		}
		failure := fmt.Errorf("queue %q: %w", s.Queue, s.Err)
		firstFailure = cmp.Or(firstFailure, failure)
		if a.everRead[s.Queue] {
			next.err = cmp.Or(next.err, failure)
		}
	}
	if !readSome && firstFailure != nil {
		next.noQueueReadable = true
		next.err = firstFailure
	}
	return next
}

// isFaultOfQueue tells a fault of the queue itself, which the doctor reports as a finding, from a failure to see the
// queue.
func isFaultOfQueue(err error) bool {
	faults := []error{broker.ErrMissing, broker.ErrMismatch, broker.ErrConfig, broker.ErrUnsupported}
	return slices.ContainsFunc(faults, func(fault error) bool { return errors.Is(err, fault) })
}

func (m *BrokerMonitor) logAccessChange(before, now queueAccess) {
	switch {
	case before.err == nil && now.err != nil:
		m.cfg.Logger.Error("holdfast: a queue cannot be looked at, so no alert about it can fire", "error", now.err)
	case before.err != nil && now.err == nil:
		m.cfg.Logger.Info("holdfast: the queues can be looked at again")
	}
}
