package failures

import (
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
)

// These references do only the unavoidable work of a benchmark, and so measure its limit.

const referenceBatch = 500

// takeAndCommit commits each batch to a table without an index, and then acknowledges it. If describe is set, it also
// stores each message's group and the words of the batch, which it finds while the last batch is written.
func (r *rabbit) takeAndCommit(queue string, s *testStore, describe bool) {
	must(r, s.execSQL(`CREATE TABLE {bare} (group_id text, envelope bytea, body bytea)`))
	ch := r.channel()
	defer ch.Close()
	must(r, ch.Qos(3*referenceBatch, 0, false))
	feed, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(r, err)
	var writing sync.WaitGroup
	var words searchindex.Postings
	for left := len(r.messages); left > 0; left -= referenceBatch {
		var d amqp.Delivery
		var rows [][]any
		words.Reset()
		for i := range min(left, referenceBatch) {
			d = <-feed
			group := ""
			if describe {
				group = fingerprint.ID(d.Headers[broker.HeaderError].(string))
				for term := range searchindex.Tokenize(string(d.Body)) {
					words.Add(term, int64(i+1))
				}
			}
			m := &broker.Stored{Message: &broker.Message{ID: d.MessageId, ContentType: d.ContentType, Headers: d.Headers}}
			rows = append(rows, []any{group, envelope.Append(make([]byte, 0, 1<<10), m), d.Body})
		}
		for _, page := range words.Pages() {
			rows = append(rows, []any{"", nil, page.Lists})
		}
		writing.Wait()
		must(r, err)
		writing.Go(func() { err = s.commitAndAck(rows, d) })
	}
	writing.Wait()
	must(r, err)
}

func (s *testStore) commitAndAck(rows [][]any, last amqp.Delivery) error {
	err := s.db.FailureTables().Write(s.ctx, "measuring", "bare", func(tx sqldb.Tx) error {
		tx.Insert("bare", []string{"group_id", "envelope", "body"}, rows)
		return nil
	})
	if err != nil {
		return err
	}
	return last.Ack(true)
}

// publishFromStore publishes the stored messages as they are. Meanwhile it reads the next batch, and puts its states in upper case.
func (r *rabbit) publishFromStore(queue string, s *testStore) {
	loaded := make(chan amqp.Publishing, referenceBatch)
	var err error
	go func() {
		defer close(loaded)
		for after := 0; after < len(r.messages) && err == nil; after += referenceBatch {
			var batch []amqp.Publishing
			batch, err = s.readAndMark(after)
			for _, m := range batch {
				loaded <- m
			}
		}
	}()
	r.publishEach(queue, func(int) amqp.Publishing {
		m, more := <-loaded
		if !more {
			r.Fatalf("the store has too few messages: %v", err)
		}
		return m
	})
}

func (s *testStore) readAndMark(after int) (batch []amqp.Publishing, err error) {
	err = s.db.FailureTables().Write(s.ctx, "measuring", "bare", func(tx sqldb.Tx) error {
		var head, body []byte
		span := []any{after, after + referenceBatch}
		tx.Each(`SELECT envelope, body FROM {messages} WHERE seq > $1 AND seq <= $2`, span, []any{&head, &body}, func() {
			if stored, err := envelope.Read(head, body); err == nil { // the caller misses any other
				batch = append(batch, publishingOf(stored.Message))
			}
		})
		tx.Exec(`UPDATE {states} SET state = upper(state) WHERE seq > $1 AND seq <= $2`, span...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return batch, nil
}
