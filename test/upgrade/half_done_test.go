//go:build servers

package upgrade

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// commitThenMail is a handler that commits its record, and then calls mail unless the message was a duplicate.
func (s *deployment) commitThenMail(mail func(*holdfast.Message) error) holdfast.Handler {
	return func(ctx context.Context, m *holdfast.Message) error {
		tx, err := s.db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		result, err := inbox.Once(ctx, s.tx(tx), "billing", inbox.Of(m), func(context.Context) error { return nil })
		if err := errors.Join(err, tx.Commit()); err != nil || result.Outcome == inbox.Duplicate {
			return err
		}
		return mail(m)
	}
}

// leaveHalfDone leaves one message that is parked as possibly half done, and one whose held copy has the note for that.
func (s *deployment) leaveHalfDone() {
	s.onJetStream().onSQLite().run(testenv.ExitOK, "migrate")
	s.publish("parked")
	s.publish("held")
	consumer := s.startConsumer(holdfast.ConsumerConfig{
		Policy: holdfast.Policy{Ladder: []time.Duration{time.Second}, Hold: time.Minute},
		Handler: s.commitThenMail(func(m *holdfast.Message) error {
			err := errors.New("the mail server is down")
			if m.ID == "held" {
				return holdfast.Hold(err)
			}
			return err
		}),
	})
	testenv.Eventually(s.t, waitTimeout, "one is parked, and one held", func() bool {
		books := consumer.Books()
		return books.Parked == 1 && books.Held == 1
	})
	must(s.t, consumer.Stop(s.t.Context()))
}

func TestHalfDoneMessagesAreNeverDone(t *testing.T) {
	eachWith(t, "half-done.zip", func(t *testing.T, from string) {
		s := unpack(t, from, "half-done.zip").onJetStream().onSQLite()
		s.run(testenv.ExitOK, "migrate")
		s.run(testenv.ExitOK, "replay --no-store --yes "+s.queue)
		consumer := s.startConsumer(holdfast.ConsumerConfig{
			Handler: s.commitThenMail(func(m *holdfast.Message) error {
				t.Errorf("the inbox has forgotten %s", m.ID)
				return nil
			}),
		})
		testenv.Eventually(t, waitTimeout, "both are settled", func() bool {
			books := consumer.Books()
			return books.Parked+books.Done >= 2
		})
		must(t, consumer.Stop(t.Context()))
		s.run(testenv.ExitOK, "export --no-store --file again.jsonl "+s.queue)
		if exported := read(t, s.dir, "again.jsonl"); strings.Count(exported, "\n") != 2 || !strings.Contains(exported, "possibly half done") {
			t.Errorf("want both messages parked as possibly half done:\n%s", exported)
		}
	})
}
