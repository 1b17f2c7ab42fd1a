package failures

import (
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func TestAServerThatOnlyWatchesHasNoWayToDrain(t *testing.T) {
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	config := ServerConfig{OnlyWatches: true, Brokers: []Broker{{Name: "main", Driver: b, Queues: []string{"orders.parked"}}}}
	if _, err := NewServer(&Store{}, config); !errors.Is(err, ErrInvalid) {
		t.Errorf("with a queue to drain, NewServer returns %v", err)
	}
	config.Brokers[0].Queues = nil
	for onlyWatches, want := range map[bool]int{true: 0, false: 1} {
		config.OnlyWatches = onlyWatches
		server, err := NewServer(&Store{}, config)
		if err != nil {
			t.Fatal(err)
		}
		server.SetFoundQueues("main", []string{"orders.parked"})
		if got := server.drains.wanted(); len(got) != want {
			t.Errorf("with OnlyWatches %v, it drains %v", onlyWatches, got)
		}
	}
}
