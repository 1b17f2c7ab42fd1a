//go:build servers && unix

package packages

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func (s *service) startBare(queue, stage string) *program {
	return s.start(filepath.Join(s.programs, "bare"+s.extension), queue, stage)
}

func TestTheBareOnceIsDoneOnlyAfterItsCommitAndItsRest(t *testing.T) {
	inHalfDoneRuns(t, func(r *halfDoneRun) {
		for _, way := range []string{"commits", "goes_on_after_a_rollback", "closes", "rolls_back", "leaves_it_open", "done_at_commit"} {
			r.order("orders", way, 1, false)
		}
		app := r.startBare("orders", "before")
		for _, order := range r.orders {
			r.await("returned " + order + "\n")
		}
		r.order("orders", "hangs", 1, true)
		r.await("committed\n")
		app.stop()
		app = r.startBare("orders", "after")
		r.await(r.parked[0] + " is parked as half_done\n")
		app.stop()
		if got := r.counts("payments", "order_id"); !maps.Equal(got, r.payments) {
			r.t.Errorf("the payments are %v, want %v", got, r.payments)
		}
		if reason := r.take("orders.parked").Headers[broker.HeaderReason]; reason != "verdict" || r.depth("orders.parked") > 0 {
			r.t.Errorf("it is parked as %q, which the last release must know, with %d others", reason, r.depth("orders.parked"))
		}
	})
}

func TestOneIDFromTwoKafkaTopicsIsHeld(t *testing.T) {
	server := testenv.NeedKafka(t, "kafka4")
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			s := newService(t, l)
			s.ask = s.useDatabase()
			own := testenv.RandomName(26)
			payments, refunds := "payments"+own, "refunds"+own
			client, err := kgo.NewClient(kgo.SeedBrokers(server.Address))
			must(t, err)
			admin := kadm.NewClient(client)
			t.Cleanup(func() {
				defer client.Close()
				topics, err := admin.ListTopics(context.Background())
				must(t, err)
				_, err = admin.DeleteTopics(context.Background(), slices.DeleteFunc(topics.Names(), func(name string) bool { return !strings.Contains(name, own) })...)
				must(t, err)
			})
			_, err = admin.CreateTopics(t.Context(), 1, 1, nil, payments, refunds)
			must(t, err)
			send := func(topic, body string) {
				record := &kgo.Record{Topic: topic, Key: []byte("order-1"), Value: []byte(body), Headers: []kgo.RecordHeader{{Key: "message-id", Value: []byte("1")}}}
				must(t, client.ProduceSync(t.Context(), record).FirstErr())
			}
			s.env = append(s.env, "HOLDFAST_BROKER="+server.URL+"?start=earliest", "HOLDFAST_MANAGEMENT=")
			queue := payments + "," + refunds + "/books" + own
			send(payments, "commits/1")
			send(payments, "commits/2") // a duplicate
			app := s.startBare(queue, "after")
			s.await("returned commits/2\n")
			send(refunds, "commits/3")
			s.await(fmt.Sprintf("--type '%s' --type '%s'", payments, refunds))
			app.stop()
			s.runPrinted(fmt.Sprintf("different --consumer 'billing' --queue '*/books%s' --type '%s' --type '%s'", own, payments, refunds))
			app = s.startBare(queue, "after")
			s.await("returned commits/3\n")
			app.stop()
			if got, want := s.counts("payments", "order_id"), map[string]int{"1": 1, "3": 1}; !maps.Equal(got, want) {
				t.Errorf("the effects are %v, want %v", got, want)
			}
		})
	}
}
