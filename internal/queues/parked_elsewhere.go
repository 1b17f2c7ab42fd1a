package queues

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// CheckNotParkedElsewhere refuses to prune an inbox if a consumer of queue parks where pruning does not look. An empty
// queue beside the driver's own is left from earlier settings. The caller must read the shared ones.
func CheckNotParkedElsewhere(queue string, found optional.ParkedQueues) error {
	for _, other := range found.Others {
		if !other.Shared && (found.Missing || !other.Empty) {
			return ParkedElsewhereError(queue, other)
		}
	}
	return nil
}

// ParkedElsewhereError has no class: a missing queue would pass for an empty one, and a wrong setting could end a service.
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
