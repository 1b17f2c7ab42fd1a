//go:build servers

package kafkaops

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// behindTransaction leaves out the first word, which the console capitalizes.
const behindTransaction = " open transaction has kept 3 messages of partition "

// openTransaction leaves three records uncommitted in each partition, in front of a member that has read all it may.
func (s *site) openTransaction() (producer *kgo.Client) {
	s.newClient(kgo.ConsumerGroup(s.group), kgo.ConsumeTopics(s.topic), kgo.DisableAutoCommit(), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	s.eventually("the member has joined", func() bool { return s.survey().Consumers == 1 })
	producer = s.newClient(kgo.TransactionalID(s.name), kgo.TransactionTimeout(3*patience))
	s.must(producer.BeginTransaction())
	s.must(producer.ProduceSync(s.Context(), orders(s.topic, 9)...).FirstErr())
	return producer
}

func TestOpenTransaction_is_stated_and_is_no_finding(t *testing.T) {
	onEachKafka(t, func(s *site) {
		producer := s.openTransaction()
		s.run(testenv.ExitOK, "queue $Q", "9 waiting", behindTransaction, "a healthy producer", "!no record left", "!nothing found", "!HF1", "!holdfast park")
		s.run(testenv.ExitOK, "queue $Q --output json", `"waiting":9`)
		s.run(testenv.ExitOK, "doctor --queue $Q --fail-on info", behindTransaction, "too early to tell", "!nothing found")

		s.must(producer.EndTransaction(s.Context(), kgo.TryCommit))
		s.awaitDepth(s.queue, 9)
		s.commit(s.group+"-done", 4) // three records and the transaction's marker
		s.run(testenv.ExitOK, "queue $T/"+s.group+"-done", "0 waiting", "!transaction")
	})
}
