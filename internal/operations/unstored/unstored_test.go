package unstored

import (
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// One message of orders/billing is in the store, and 640 are held.
func TestOf_counts_held_messages_whether_or_not_they_were_read(t *testing.T) {
	in := failures.Source{Broker: "main", Queue: "orders/billing"}
	states := []queuestate.Status{{Source: incident.Source(in), Held: 640, FailedParts: queuestate.FailedParts{InHold: queues.CountFailed(640)}}}
	names := resolve.Table{"main": {HasTopics: true}}
	whole := &Read{HeldCount: failures.HeldCount{Groups: map[string]int64{"a": 640}, Examples: map[string][]failures.HeldExample{"a": {{Source: in, Count: 640}}}}}
	secret := &Read{}
	secret.LeftOut = []failures.HeldLeftOut{{Broker: in.Broker, Queue: in.Queue, Count: 640, Why: "they match sensitive_keys"}}
	for name, c := range map[string]struct {
		filter failures.Filter
		read   *Read
		want   string
	}{
		"read":                         {"", whole, "641"},
		"only counted":                 {"", nil, "641"},
		"by the name of their topic":   {"queue:orders", nil, "641"},
		"left out of the groups":       {"", secret, "641"},
		"replayed since the count":     {"", &Read{}, "1"},
		"held since the server's poll": {"", &Read{MayLackHolds: true}, "641"},
		"not checked by a filter":      {"error:tax", nil, "at least 1"},
		"of another queue":             {"queue:mail", nil, "1"},
		"in another state":             {"state:done", nil, "1"},
	} {
		found := Of(WithGroups(c.filter, states, names), states, names, c.read)
		if got := found.Failed(failures.Count{N: 1}).FailedText(); got != c.want {
			t.Errorf("%s: %s, want %s: %+v", name, got, c.want, found)
		}
	}
}
