package console

import "github.com/holdfast-mq/holdfast/internal/incident"

func (q queueStatus) source() incident.Source {
	return incident.Source{Broker: q.Broker, Queue: q.Name}
}

// asIncidentQueue returns the broker's numbers in the form in which the store judges them.
func (q queueStatus) asIncidentQueue() incident.Queue {
	numbers := incident.Queue{
		Source: q.source(), Ready: q.Ready, Consumers: q.Consumers, Held: incident.Unknown, HeldFailed: q.Hold.failed,
		Trouble: q.trouble, Guessed: !q.configured,
	}
	if q.Hold.counted {
		numbers.Held = q.Hold.Held
		numbers.HeldIsGuess = q.Hold.isGuess
	}
	return numbers
}

// failedInHold returns how many of the queue's messages are held after their last attempt. If that is not known, it
// returns all held messages, which include those that a handler has only postponed.
func (q queueStatus) failedInHold() int64 {
	switch {
	case q.Status != nil && q.Status.HeldAfterLastAttempt() >= 0:
		return q.Status.HeldAfterLastAttempt()
	case q.Hold.failed != nil && q.Hold.failed.Failed >= 0:
		return q.Hold.failed.Failed
	}
	return q.Hold.Held
}

// readsForFree is false for SQS and Pub/Sub, which bill each read. Pub/Sub shows itself by reporting no backlog.
func (q queueStatus) readsForFree() bool { return !q.billed && q.Ready >= 0 }
