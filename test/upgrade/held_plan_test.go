package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const recordedHeld = 2

func TestPlanWithHeldMessagesOnSQLiteIsFinished(t *testing.T) {
	eachWith(t, "held-plan-sqlite.zip", func(t *testing.T, from string) {
		s := unpack(t, from, "held-plan-sqlite.zip").onJetStream().onSQLite()
		s.migrateAndCompare(listSQLiteTables)
		s.finishHeldPlan()
	})
}

func TestPlanWithHeldMessagesOnPostgresIsFinished(t *testing.T) {
	eachWith(t, "held-plan-postgres.zip", func(t *testing.T, from string) {
		s := unpack(t, from, "held-plan-postgres.zip").onJetStream().onPostgres()
		s.exec(read(t, s.dir, "dump.sql"))
		s.migrateAndCompare(listPostgresTables)
		s.finishHeldPlan()
	})
}

// holdAfterOnlyAttempt lets n messages fail in a consumer that makes no retries. Only the header x-holdfast-exhausted
// tells such a held message from one that its handler has postponed.
func (s *deployment) holdAfterOnlyAttempt(name string, n int) {
	for i := range n {
		s.publish(fmt.Sprint(name, i))
	}
	consumer := s.startConsumer(holdfast.ConsumerConfig{
		Policy:  holdfast.Policy{Ladder: []time.Duration{}, HoldExhausted: true, Hold: time.Hour},
		Handler: func(context.Context, *holdfast.Message) error { return errors.New("there is no exchange rate") },
	})
	testenv.Eventually(s.t, waitTimeout, "the messages are held", func() bool { return consumer.Books().Held == int64(n) })
	must(s.t, consumer.Stop(s.t.Context()))
}

// leaveHeldPlan leaves a plan that has not started, with one stored message and several that are held on the broker.
func (s *deployment) leaveHeldPlan() *deployment {
	s.run(0, "migrate")
	s.fail(map[string]error{"stored": declined})
	s.holdAfterOnlyAttempt("held", recordedHeld)
	defer s.serve(current)()
	s.awaitStored(failures.Waiting, 1)
	s.run(0, "plan new queue:"+s.queue+" --no-trial --why fixed") // a trial would wait for a consumer
	s.expectHeldPlan()
	return s
}

func (s *deployment) expectHeldPlan() {
	s.t.Helper()
	plan, err := failures.New(s.tables).Plans.Get(s.t.Context(), 1)
	if err != nil || plan.Total != 1+recordedHeld || plan.Held.ToGo != recordedHeld {
		s.t.Fatalf("want a plan with %d held messages: %+v, %v", recordedHeld, plan, err)
	}
}

// finishHeldPlan reads the queue with the broker's own client. A Holdfast consumer would return the held messages by
// itself, because their hold has ended since the recording.
func (s *deployment) finishHeldPlan() {
	t := s.t
	s.keepStorage()
	s.makeRecent()
	s.expectHeldPlan()
	defer s.serve(current)()
	s.run(0, "plan start 1")
	testenv.Eventually(t, waitTimeout, "the plan has sent its held messages", func() bool {
		plan, err := failures.New(s.tables).Plans.Get(t.Context(), 1)
		must(t, err)
		return plan.Held.ToGo == 0
	})

	handled := make(chan string, 100)
	consumer := s.startConsumer(holdfast.ConsumerConfig{Handler: func(_ context.Context, m *holdfast.Message) error {
		handled <- fmt.Sprintf("%s: lap %d", m.Body, m.Lap)
		return nil
	}})
	s.run(0, "plan show 1 --watch", fmt.Sprint("done ", 1+recordedHeld))
	must(t, consumer.Stop(t.Context()))
	close(handled)
	var got []string
	for call := range handled {
		got = append(got, call)
	}
	slices.Sort(got)
	if want := []string{"held0: lap 0", "held1: lap 0", "stored: lap 0"}; !slices.Equal(got, want) {
		t.Errorf("the consumer got %q, want %q", got, want)
	}
}
