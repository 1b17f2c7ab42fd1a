package failures_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

// storedBodies reads the table itself, and not the store's counters or its index.
func (s *testStore) storedBodies() (bodies []string) {
	s.Helper()
	must(s, s.db.FailureTables().Read(s.ctx, "testing", func(tx sqldb.Tx) error {
		var body []byte
		tx.Each(`SELECT body FROM {messages} ORDER BY seq`, nil, []any{&body}, func() { bodies = append(bodies, string(body)) })
		return nil
	}))
	return bodies
}

func (s *testStore) ingestBodies(bodies ...string) {
	s.Helper()
	for _, body := range bodies {
		s.ingestAndGroup(parked("orders", "the bank is down", body))
	}
}

func TestRemoval_leaves_the_messages_in_between(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestBodies("1", "obsolete", "private", "2", "private", "obsolete", "3")
		_, err := s.Erase(s.ctx, failures.ErasureRequest{Value: "private"}, "", anna)
		must(s, err)
		s.discard("obsolete")
		s.ageMessages(15 * day)
		must(s, s.Prune(s.ctx))
		equal(s, "stored", s.storedBodies(), upTo(3))
		equal(s, "waiting", s.find(""), []int64{7, 4, 1})
	})
}

func TestErase_takes_only_the_whole_value_of_its_field(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		others := []string{`{"customer":421}`, `{"customer":142}`, `{"order":42}`, "no fields"}
		s.ingestBodies(append(others, `{"customer":42}`)...)
		_, err := s.Erase(s.ctx, failures.ErasureRequest{Field: "body.customer", Value: "42"}, "", anna)
		must(s, err)
		equal(s, "stored", s.storedBodies(), others)
	})
}

func TestRetention_keeps_an_old_group_that_has_messages(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestBodies("1")
		must(s, s.execSQL(`UPDATE {bins} SET last_at = last_at - $1, made_at = made_at - $1`, (1000*day).Microseconds()))
		must(s, s.Prune(s.ctx))
		equal(s, "waiting", s.find(""), []int64{1})
	})
}

func TestRetention_keeps_what_waits_for_an_outcome(t *testing.T) {
	withBrokerEnv(t, 1, func(s *brokerEnv) {
		stop := s.serve()
		s.awaitStage(s.start(blindly), failures.Finished)
		stop()
		s.ageMessages(1000 * day)
		must(s, s.Prune(s.ctx))
		equal(s, "stored", s.storedBodies(), upTo(1))

		// Its retention begins only now, and it is not finished, so it does not make room for its team either.
		must(s, s.SetPolicy(s.ctx, failures.Policy{Teams: []failures.Team{{Name: "shop", Owns: "broker:main", MaxBytes: 1}}}, anna))
		must(s, s.Expire(s.ctx))
		must(s, s.Prune(s.ctx))
		equal(s, "its state", s.message(1).State, failures.NoNews)
	})
}
