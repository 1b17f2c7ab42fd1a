package queuerole

import (
	"strings"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// WithDelayedTasks returns the queues of a RabbitMQ virtual host whose library keeps delayed tasks unacknowledged until
// they are due. Such messages look stuck, but wait by design.
func WithDelayedTasks(s *management.Snapshot, vhost string) map[string]bool {
	exists := map[string]bool{}
	hasCelery := false
	for i := range s.Queues {
		if q := &s.Queues[i]; q.VHost == vhost {
			exists[q.Name] = true
			hasCelery = hasCelery || strings.HasSuffix(q.Name, ".pidbox") // Celery's control queues
		}
	}
	found := map[string]bool{}

	// Dramatiq keeps delayed tasks in NAME.DQ, and dead letters in NAME.XQ.
	for name := range exists {
		if source, isDelayQueue := strings.CutSuffix(name, ".DQ"); isDelayQueue && exists[source+".XQ"] {
			found[name] = true
		}
	}
	// Celery keeps them in the work queue itself. Its consumers have the tags None1, None2 and so on.
	for i := range s.Consumers {
		if c := &s.Consumers[i]; hasCelery && c.VHost == vhost && strings.HasPrefix(c.Tag, "None") {
			found[c.Queue] = true
		}
	}
	return found
}
