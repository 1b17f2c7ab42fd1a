package rabbitmq

import (
	"fmt"
	"testing"
	"time"
)

// Queues that break a connection use spare ones for a while. The number of spares is fixed.
func TestSpareConnections(t *testing.T) {
	t.Parallel()
	b, err := Open(t.Context(), Config{URL: "amqp://127.0.0.1:1"}) // it connects nothing
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	common := connPair{b.consume, b.publish}
	got := map[connPair]bool{}
	for i := range 100 {
		queue := fmt.Sprint(i)
		b.pool.isolate(queue)
		got[b.pool.pairFor(queue)] = true
	}
	if len(got) != spareConnPairs || got[common] {
		t.Errorf("%d pairs", len(got))
	}
	old := b.pool.isolated["0"]
	old.lastIncident = time.Now().Add(-isolationPeriod)
	b.pool.isolated["0"] = old
	if b.pool.pairFor("0") != common {
		t.Error("a queue never comes back to the connection that all have")
	}
	b.pool.dropSpares()
	if b.pool.pairFor("1") != common {
		t.Error("the broker grants no more, and it asks for one again")
	}
}
