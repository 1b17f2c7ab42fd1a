package sidecar

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv/idtest"
)

func publishedIDs(t *testing.T, received broker.Message, all ...workerPublication) (ids []string) {
	publisher := NewPublisher(publishFunc(func(_ context.Context, m *broker.Message) error {
		ids = append(ids, m.ID)
		return nil
	}))
	defer publisher.Close()
	if err := publisher.publish(t.Context(), &received, all); err != nil || len(ids) != len(all) {
		t.Fatalf("%d of %d messages were sent: %v", len(ids), len(all), err)
	}
	return ids
}

func TestPublisher_gives_each_publication_an_id_of_its_own(t *testing.T) {
	received := broker.Message{ID: "1"}
	out := workerPublication{Queue: "out"}
	equal := publishedIDs(t, received, out, out, out)
	idtest.Distinct(t, map[string]string{
		"first": equal[0], "second": equal[1], "third": equal[2],
		"of another id":      publishedIDs(t, broker.Message{ID: "2"}, out)[0],
		"of another body":    publishedIDs(t, broker.Message{ID: "1", Body: []byte("b")}, out)[0],
		"of another queue":   publishedIDs(t, broker.Message{ID: "1", Origin: broker.Origin{Queue: "audit"}}, out)[0],
		"without an id":      publishedIDs(t, broker.Message{}, out)[0],
		"also without an id": publishedIDs(t, broker.Message{}, out)[0],
		"queue":              publishedIDs(t, received, workerPublication{Queue: "other"})[0],
		"exchange":           publishedIDs(t, received, workerPublication{Exchange: "out"})[0],
		"another exchange":   publishedIDs(t, received, workerPublication{Exchange: "other"})[0],
		"key":                publishedIDs(t, received, workerPublication{Queue: "out", Key: "x"})[0],
		"type":               publishedIDs(t, received, workerPublication{Queue: "out", Type: "x"})[0],
		"ordering key":       publishedIDs(t, received, workerPublication{Queue: "out", OrderingKey: "x"})[0],
		"the handler's id":   publishedIDs(t, received, workerPublication{Queue: "out", MessageID: "x"})[0],
	})
}

func TestPublisher_lets_no_broker_drop_what_a_replay_publishes(t *testing.T) {
	ids := map[string]string{}
	for _, replay := range []string{"first", "second"} {
		publisher := NewPublisher(publishFunc(func(_ context.Context, m *broker.Message) error {
			ids[replay] = m.DeduplicationID
			return nil
		}))
		received := &broker.Message{ID: "1", Headers: map[string]any{broker.HeaderReplayID: replay}}
		if err := publisher.publish(t.Context(), received, []workerPublication{{Queue: "out"}}); err != nil {
			t.Fatal(err)
		}
		publisher.Close()
	}
	idtest.Distinct(t, ids)
}

func TestProgram_is_not_done_unless_each_publication_is_confirmed(t *testing.T) {
	for _, failure := range []error{broker.ErrUnreachable, broker.ErrUnknown, broker.ErrRefused, broker.ErrPartly, context.DeadlineExceeded, context.Canceled, errors.New("no")} {
		for _, failing := range []string{"first", "last"} {
			synctest.Test(t, func(t *testing.T) {
				publisher := NewPublisher(publishFunc(func(_ context.Context, m *broker.Message) error {
					return map[string]error{failing: failure}[m.ID]
				}))
				f := newProgramFixture(t)
				q := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: maxWait, Publisher: publisher, Stopping: f.Ended()})
				result := callWith(t, q, *message())
				f.say(`{"id":"ID","verdict":"done","publish":[{"exchange":"x","mandatory":false,"message_id":"first"},{"queue":"q","message_id":"last"}]}`, f.nextID())
				if got := verdictOf(<-result); got == "done" || got == "discard" {
					t.Errorf("the verdict is %s after %q for the %s", got, failure, failing)
				}
			})
		}
	}
}

func TestProgram_is_not_done_with_an_answer_that_cannot_be_read(t *testing.T) {
	for _, answer := range []string{`{"id":"ID","verdict":"fine"}`, `{"id":"ID","verdict":"done","publish":[{"queue":"q","body":"not base64"}]}`} {
		f := newProgramFixture(t)
		result := f.begin(t.Context())
		f.say(answer, f.nextID())
		if err := <-result; verdictOf(err) != "retry" {
			t.Errorf("%s: %v", answer, err)
		}
	}
}

func TestSend_confirms_nothing_that_has_run_out_of_time(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startProgramFixture(t, ProgramConfig{Publisher: NewPublisher(publishFunc(func(ctx context.Context, _ *broker.Message) error {
			<-ctx.Done()
			return ctx.Err()
		}))})
		f.say(`{"send":"at the broker","timeout":9,"message":{"queue":"q","ordering_key":"k"}}`, "")
		f.say(`{"send":"behind it","timeout":1,"message":{"queue":"q","ordering_key":"k"}}`, "")
		for range 2 {
			if answer := f.next(); answer["error"] == nil {
				t.Error(answer)
			}
		}
	})
}

func TestSend_gives_equal_lines_ids_of_their_own(t *testing.T) {
	f := startProgramFixture(t, ProgramConfig{Publisher: NewPublisher(publishFunc(func(context.Context, *broker.Message) error { return nil }))})
	send := func() string {
		f.say(`{"send":"1","message":{"queue":"q"}}`, "")
		return fmt.Sprint(f.next()["message_id"])
	}
	idtest.Distinct(t, map[string]string{"first": send(), "second": send()})
}

func TestSend_confirms_nothing_after_the_stop(t *testing.T) {
	var answer sentLine
	sender := &programSender{answer: func(line any) { answer = line.(sentLine) }}
	sender.close()
	sender.begin(&programInput{Send: "1", Message: workerPublication{Queue: "q"}})
	if answer.Error == "" {
		t.Errorf("%+v", answer)
	}
}
