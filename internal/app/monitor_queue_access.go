package app

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
)

// queueAccess says whether a broker that answers also lets a monitor read its queues.
type queueAccess struct {
	everRead map[string]bool // among the queues of the last survey
	readNone bool            // although it has asked for some

	// err is set if readNone is, or a queue can no longer be read. One that was always refused may be another team's.
	err error
}

// after returns the access that a new survey shows.
func (a queueAccess) after(facts *doctor.BrokerFacts) queueAccess {
	if facts == nil {
		return a
	}
	next := queueAccess{everRead: map[string]bool{}}
	var firstFailure error
	readSome := false
	for _, s := range facts.Survey.Sources {
		next.everRead[s.Queue] = s.Err == nil || a.everRead[s.Queue]
		readSome = readSome || s.Err == nil
		if s.Err == nil || describesQueue(s.Err) {
			continue
		}
		failure := fmt.Errorf("queue %q: %w", s.Queue, s.Err)
		firstFailure = cmp.Or(firstFailure, failure)
		if a.everRead[s.Queue] {
			next.err = cmp.Or(next.err, failure)
		}
	}
	if !readSome && firstFailure != nil {
		next.readNone = true
		next.err = firstFailure
	}
	return next
}

// describesQueue tells a fault of the queue, which the doctor reports, from a failure to look at it.
func describesQueue(err error) bool {
	faults := []error{broker.ErrMissing, broker.ErrMismatch, broker.ErrConfig, broker.ErrUnsupported}
	return slices.ContainsFunc(faults, func(fault error) bool { return errors.Is(err, fault) })
}

func (l *BrokerMonitor) logAccessChange(before, now queueAccess) {
	switch {
	case before.err == nil && now.err != nil:
		l.cfg.Logger.Error("holdfast: a queue cannot be looked at, so no alert about it can fire", "error", now.err)
	case before.err != nil && now.err == nil:
		l.cfg.Logger.Info("holdfast: the queues can be looked at again")
	}
}
