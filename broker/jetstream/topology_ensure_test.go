package jetstream

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
)

// TestNewStreamIsNotKnownYet: a cluster confirms a new stream, and then says that there is none.
// That must not end a consumer, as a missing source does.
func TestNewStreamIsNotKnownYet(t *testing.T) {
	t.Parallel()
	n := names{DefaultNamespace}
	for _, denied := range []string{"STREAM.INFO." + n.workStream(), "STREAM.INFO." + n.parkedStream(), "CONSUMER."} {
		c := mustDial(t, &fakeServer{published: func(f *fakeServer, m *nats.Msg) {
			config := workStream(n, 3)
			if strings.HasSuffix(m.Subject, n.parkedStream()) {
				config = parkedStream(n, 3)
			}
			answer, _ := json.Marshal(map[string]any{"config": config})
			if strings.HasPrefix(m.Subject, apiPrefix+denied) {
				answer = []byte(`{"error":{"code":404,"err_code":10059,"description":"stream not found"}}`)
			}
			f.deliver(m.Reply, "", "", string(answer))
		}})
		err := c.ensureTopology(t.Context(), n, &sourceInfo{source: source{"ORDERS", "billing"}}, 3)
		if broker.Permanent(err) || !errors.Is(err, broker.ErrDetached) {
			t.Errorf("%s: %v", denied, err)
		}
	}
}
