package embedded

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	driver "github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/embedded"
)

// smallServer has the limit that a start on a nearly full disk sets, and the process of an embedded broker.
type smallServer struct {
	*server.Server
	optional.ServerProcessFinder
}

func TestStorage_that_is_used_up_asks_for_room(t *testing.T) {
	shared, err := embedded.Share(t.Context(), t.TempDir(), embedded.Options{})
	must(t, err)
	defer shared.Close()
	small, err := server.NewServer(&server.Options{JetStream: true, JetStreamMaxStore: 100_000, StoreDir: t.TempDir(), DontListen: true, NoSigs: true})
	must(t, err)
	small.Start()
	defer small.Shutdown()
	nc, err := nats.Connect("", nats.InProcessServer(small))
	must(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	must(t, err)
	declareOrders(t, js)
	b, err := driver.Open(t.Context(), driver.Config{InProcess: smallServer{small, shared}})
	must(t, err)
	defer b.Close()
	_, err = b.Open(t.Context(), broker.Subscription{Queue: queue, Rungs: []time.Duration{time.Second}, Hold: time.Minute}) // makes Holdfast's streams
	must(t, err)

	for try := 0; try < 5 && err == nil; try++ {
		err = b.Publish(t.Context(), broker.Target{Queue: queue}, &broker.Message{Body: make([]byte, 60_000)})
	}
	if !errors.Is(err, broker.ErrRefused) || !strings.Contains(err.Error(), "make room") {
		t.Errorf("got %v", err)
	}
	found, err := b.Survey(t.Context(), []string{queue})
	must(t, err)
	if told := strings.Join(found.Trouble, "\n"); !strings.Contains(told, "make room") {
		t.Errorf("the survey says %q", told)
	}
}
