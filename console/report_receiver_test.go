package console

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// A report may name any queue, and the limits count only replicas.
func TestReports_a_queue_is_forgotten_with_its_last_replica(t *testing.T) {
	t.Parallel()
	r := &reportReceiver{latestReports: map[incident.Source]map[string]queuestate.Replica{}}
	for i, silence := range []time.Duration{0, time.Hour, time.Hour} {
		source := incident.Source{Broker: "main", Queue: fmt.Sprint("queue-", i)}
		r.latestReports[source] = map[string]queuestate.Replica{"pod": {Source: source, At: time.Now().Add(-silence)}}
		r.count++
	}
	r.takeBatch()
	if len(r.latestReports) != 1 || r.count != 1 {
		t.Errorf("it remembers %d queues for %d replicas", len(r.latestReports), r.count)
	}
}
