package failures_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

func TestWithin_has_nothing_of_other_queues(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(parked("payroll", "salary 7 is refused", "1"), parked("payroll", "order 1: bank answered 503", "2"), parked("orders.eu", "order 2: bank answered 503", "3"))
		theirs, shared := s.plan(failures.Request{Kind: failures.Discard, Filter: "number:1"}).ID, broker.Fingerprint("order 1: bank answered 503")
		mine := *s
		mine.Store = s.Within("orders.*")
		equal(s, "the messages", mine.find("state:all queue:*"), []int64{3})
		equal(s, "without any queue", (&testStore{TB: s.TB, Store: s.Within(), ctx: s.ctx}).count("state:all"), 0)
		equal(s, "a part of the part", mine.Within("*").Has("payroll") || mine.Within("payroll").Has("payroll"), false)
		g := mine.groups(noFilter)[0]
		equal(s, "the shared group", []any{g.Count, len(g.Blanks), g.Hours[22] + g.Hours[23], g.Minutes[117] + g.Minutes[118] + g.Minutes[119]}, []any{int64(1), 0, int64(1), int64(1)})

		_, err := mine.Messages.Get(s.ctx, 1)
		wantErrorIs(s, err, failures.ErrNotFound)
		_, err = mine.Groups.Get(s.ctx, broker.Fingerprint("salary 7 is refused"))
		wantErrorIs(s, err, failures.ErrNotFound)
		wantErrorIs(s, mine.Plans.Start(s.ctx, theirs, ben), failures.ErrNotFound)
		wantErrorIs(s, mine.Groups.Annotate(s.ctx, shared, failures.Annotation{Owner: new("ben")}, ben), failures.ErrOutside)
		_, err = mine.Plans.New(s.ctx, failures.Request{Kind: failures.Replay, Queue: "payroll"}, anna)
		wantErrorIs(s, err, failures.ErrOutside)

		own := mine.plan(failures.Request{Kind: failures.Discard})
		plans, err := mine.Plans.List(s.ctx, failures.Paging{})
		must(s, err)
		status := mine.status()
		equal(s, "plans and status", []int{int(own.Total), len(plans.Items), len(status.Plans), len(status.Backlogs), int(status.Books.Arrived)}, []int{1, 1, 1, 1, 0})
		equal(s, "the audit log", mine.auditActions(failures.AuditFilter{}), []string{"anna: discard planned 1"})
	})
}

func TestHiding_applies_to_messages_that_are_there_already(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(parked("orders", "declined", `{"card":"c4111 gold","name":"gold"}`))
		equal(s, "before", s.count(`"c4111 gold"`), 1)
		must(s, s.SetPolicy(s.ctx, failures.Policy{Hide: failures.Hiding{Fields: []string{"card"}}}, anna))
		must(s, s.CatchUp(s.ctx))
		equal(s, "after", []int64{s.count("c4111"), s.count("gold")}, []int64{0, 1})
		equal(s, "the stored body", string(s.message(1).Stored.Message.Body), `{"card":"c4111 gold","name":"gold"}`)
	})
}

func TestCount_up_to_a_recent_number_is_exact(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(orders("orders", failures.MaxCounted+50)...)
		s.ingestAndGroup(orders("payroll", 5)...)
		s.discard("number:10049 number:1")
		equal(s, "counts", []int64{s.count("upto:10040"), s.count("queue:orders upto:10053"), s.count("after:10040"), s.count("upto:7")}, []int64{10039, 10048, 14, 6})
	})
}

func TestMemos(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		add := func(key, value string, lasts time.Duration) string {
			m, err := s.Memos.Add(s.ctx, failures.Memo{Kind: "k", Key: key, Value: value, Until: time.Now().Add(lasts)})
			must(s, err)
			return m.Value
		}
		add("old", "expired", -time.Hour)
		_, err := s.Memos.Get(s.ctx, "k", "old")
		wantErrorIs(s, err, failures.ErrNotFound)
		equal(s, "values", []string{add("a", "first", time.Hour), add("a", "second", time.Hour), add("old", "new", 2*time.Hour)}, []string{"first", "first", "new"})
		must(s, s.Memos.Change(s.ctx, failures.Memo{Kind: "k", Key: "a", Value: "changed"}))
		must(s, s.Memos.Remove(s.ctx, "k", "old"))
		all, err := s.Memos.List(s.ctx, "k")
		equal(s, "what is left", []any{err, len(all), all[0].Value}, []any{nil, 1, "changed"})
	})
}

// unreachableDriver is a broker that one server cannot reach.
type unreachableDriver struct{ *membroker.Broker }

func (unreachableDriver) Depth(context.Context, string) (broker.Depth, error) {
	return broker.Depth{}, broker.ErrUnreachable
}

func TestStatus_has_no_trouble_while_one_server_takes_the_messages(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		b := membroker.New()
		b.DeclareQueue("orders.parked")
		server, err := failures.NewServer(s.Store, failures.ServerConfig{Brokers: []failures.Broker{{Name: "main", Driver: unreachableDriver{b}, Queues: []string{"orders.parked"}}}})
		must(s, err)
		ctx, cancel := context.WithCancel(s.ctx)
		ended := make(chan error, 1)
		go func() { ended <- server.Run(ctx) }()
		defer func() {
			cancel()
			must(s, <-ended)
		}()
		troubled := func() bool {
			return slices.ContainsFunc(s.status().Places, func(p failures.Place) bool { return p.Trouble != "" })
		}
		testenv.Eventually(s, patience, "its trouble counts", troubled)

		// This stands for a server that is well and has just reported, however long the test stalls.
		must(s, s.execSQL(`UPDATE {places} SET seen_at = $1, seen_by = 'another', trouble = ''`, time.Now().Add(time.Hour).UnixMicro()))
		last := s.status().ServedAt
		testenv.Eventually(s, patience, "it reports again", func() bool { return s.status().ServedAt.After(last) })
		equal(s, "trouble beside a server that is well", troubled(), false)

		must(s, s.execSQL(`UPDATE {places} SET seen_at = $1`, time.Now().Add(-10*time.Second).UnixMicro()))
		testenv.Eventually(s, patience, "its trouble counts again", troubled)
	})
}

func TestCopies_of_two_plans_are_reported_as_duplicates(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		first := parked("orders", "declined", "1")
		for _, replay := range []string{"1-abc.7", "2-def.7", "3-ghi.8"} {
			m, message := *first, *first.Message
			m.Message, message.Headers = &message, maps.Clone(message.Headers)
			message.Headers[broker.HeaderReplayID] = replay
			s.ingestAndGroup(&m)
		}
		equal(s, "the twins", s.message(1).Twins, []int64{2})
		// The third is from another failure. But it waits too, so the consumer would get the message three times.
		equal(s, "second copies in a plan", s.plan(failures.Request{Kind: failures.Replay}).Twins, 2)
	})
}

func TestRetention_stops_warning_of_what_was_dealt_with(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(orders("orders", 3)...)
		must(s, policytest.Weaken(s.ctx, s.Store, failures.Policy{KeepWaiting: 10 * day}, anna))
		s.ageMessages(8 * day)
		s.ingestAndGroup(orders("orders", 5)...)
		must(s, s.Prune(s.ctx))
		equal(s, "at first", s.status().Expiring, 3)
		s.discard("number:1 number:2")
		must(s, s.Expire(s.ctx))
		equal(s, "a minute later", s.status().Expiring, 1)
	})
}
