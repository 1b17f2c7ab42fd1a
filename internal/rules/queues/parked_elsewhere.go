package queues

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// The inbox keeps a record of each processed message, to recognise duplicates. Pruning must keep the records of parked
// messages, or a replay could take effect twice. So it reads the queue's parked queue, whose name depends on the
// consumer's settings, such as its namespace. With the wrong settings, it would read an empty queue.

// CheckNotParkedElsewhere returns an error if a consumer of queue parks its messages where pruning does not look.
// Another parked queue is harmless if it is empty and the expected one exists: it is then left from earlier settings.
// It skips the queues that many sources share, so the caller must read those.
func CheckNotParkedElsewhere(queue string, found optional.ParkedQueues) error {
	for _, other := range found.Others {
		// found.Missing says that the expected parked queue does not exist.
		if !other.Shared && (found.Missing || !other.Empty) {
			return ParkedElsewhereError(queue, other)
		}
	}
	return nil
}

// ParkedElsewhereError says that a consumer of queue parks in other. It wraps none of the broker's errors on purpose:
// callers would take [broker.ErrMissing] for an empty queue, and [broker.ErrConfig] could end a service.
func ParkedElsewhereError(queue string, other optional.OtherParkedQueue) error {
	where := fmt.Sprintf("%s, of the namespace %q", other.Name, other.Namespace)
	switch {
	case other.Shared:
		where = "the shared queue " + where
	case other.Namespace == "":
		where = other.Name
	}
	return fmt.Errorf("a consumer of %s parks in %s, where pruning does not look: prune with that consumer's namespace, and with the shared queue only if it uses that. "+
		"If that consumer is gone, replay or discard what it has left there; see docs/outbox/inbox.md", queue, where)
}
