package failures_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

const timeout = "context deadline exceeded"

func twoTeams() []failures.Team {
	return []failures.Team{{Name: "shop", Owns: "broker:shop"}, {Name: "hr", Owns: "broker:hr"}}
}

func (s *testStore) setTeams(teams ...failures.Team) {
	s.Helper()
	must(s, policytest.Weaken(s.ctx, s.Store, failures.Policy{Teams: teams}, anna))
}

func (s *testStore) ingestOn(brokerName string, messages ...*broker.Stored) {
	s.Helper()
	in, err := s.Intake(s.ctx, brokerName, "tasks.parked")
	must(s, err)
	must(s, in.Keep(s.ctx, messages))
	must(s, s.CatchUp(s.ctx))
}

func (s *testStore) on(brokerName string) *testStore {
	part := *s
	part.Store = s.WithinSources(func(in failures.Source) bool { return in.Broker == brokerName })
	return &part
}

func TestTeams_inherit_only_the_notes_that_they_had(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		id := broker.Fingerprint(timeout)
		s.ingestOn("shop", parked("tasks", timeout, "1"))
		s.ingestOn("mail", parked("tasks", timeout, "2"))
		must(s, s.Groups.Annotate(s.ctx, id, failures.Annotation{Note: new("harmless"), Mute: new(time.Hour)}, anna))
		s.setTeams(twoTeams()...)
		s.ingestOn("hr", parked("tasks", timeout, "3"))
		must(s, s.execSQL(`UPDATE {bins} SET made_at = made_at + 1000 WHERE id = 3`)) // SQLite's clock has only milliseconds
		notes := func(brokerName string) string {
			g := s.on(brokerName).groups(noFilter)[0]
			return fmt.Sprintf("%s %s %t %d", g.Owner, g.Note, g.Muted, len(s.on(brokerName).auditActions(failures.AuditFilter{})))
		}
		equal(s, "at first", []string{notes("shop"), notes("mail"), notes("hr")}, []string{"shop harmless true 1", " harmless true 1", "hr  false 0"})

		must(s, s.on("shop").Groups.Annotate(s.ctx, id, failures.Annotation{Owner: new("kim"), Mute: new(time.Duration(0))}, ben))
		s.setTeams(failures.Team{Name: "store", Owns: "broker:shop"}, failures.Team{Name: "hr", Owns: "broker:hr"})
		equal(s, "after a change and a new name", []string{notes("shop"), notes("mail")}, []string{"kim harmless false 2", " harmless true 1"})
		owners, err := s.Groups.Owners(s.ctx)
		must(s, err)
		equal(s, "owners", owners, map[failures.Ownership]int64{{Broker: "shop", Queue: "tasks.parked", Owner: "kim"}: 1, {Broker: "hr", Queue: "tasks.parked", Owner: "hr"}: 1})
	})
}

func TestTeams_keep_their_notes_in_a_split_and_lose_erased_values(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.setTeams(twoTeams()...)
		s.ingestOn("shop", parked("tasks", "order 1 failed", `{"id":"c4711"}`), parked("tasks", "order 2 failed", `{"id":"c4712"}`))
		s.ingestOn("hr", parked("tasks", "order 1 failed", `{"id":"c4713"}`))
		id := s.groups(noFilter)[0].ID
		must(s, s.on("shop").Groups.Annotate(s.ctx, id, failures.Annotation{Note: new("ask c4711")}, ben))
		wantErrorIs(s, s.on("shop").Groups.Split(s.ctx, id, 1, ben), failures.ErrOutside)
		must(s, s.Groups.Split(s.ctx, id, 1, anna))
		equal(s, "the parts", []string{s.on("shop").groups("number:2")[0].Note, s.on("hr").groups(noFilter)[0].Note}, []string{"ask c4711", ""})
		_, err := s.Erase(s.ctx, failures.ErasureRequest{Value: "c4711"}, "", anna)
		must(s, err)
		_, err = s.Erase(s.ctx, failures.ErasureRequest{Value: "shop"}, "", anna) // also the name of a team and of a broker
		must(s, err)
		s.ingestOn("shop", parked("tasks", "order 2 failed", "{}"))
		g := s.on("shop").groups(noFilter)[0]
		equal(s, "after erasures", []any{g.Owner, strings.HasPrefix(g.Note, "ask "), strings.Contains(g.Note, "c4711")}, []any{"shop", true, false})
	})
}

func TestTeams_have_their_own_retention(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		teams := twoTeams()
		teams[0].KeepClosed, teams[0].KeepWaiting = 2*day, 10*day
		s.setTeams(teams...)
		s.ingestOn("shop", orders("tasks", 3)...)
		s.ingestOn("hr", orders("tasks", 3)...)
		s.discard("number:1 number:4")
		s.ageMessages(8 * day)
		must(s, s.Prune(s.ctx))
		equal(s, "what is left", s.find("state:all"), []int64{6, 5, 4, 3, 2})
		shop, hr := s.on("shop").status(), s.on("hr").status()
		equal(s, "warnings", []int64{shop.Expiring, hr.Expiring}, []int64{2, 0})
		equal(s, "policies", []any{shop.Policy.KeepClosed, hr.Policy.KeepClosed, len(hr.Policy.Teams)}, []any{2 * day, 14 * day, 0})

		s.ageMessages(20 * day)
		teams[0].KeepWaiting = 9 * day
		s.setTeams(teams...)
		must(s, s.Prune(s.ctx))
		equal(s, "while the retention is new", s.find("state:all"), []int64{6, 5, 3, 2})
		s.ageMessages(4 * day)
		must(s, s.Prune(s.ctx))
		equal(s, "later", s.find("state:all"), []int64{6, 5})
	})
}

func TestTeams_find_their_plans_of_an_older_release(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestOn("shop", orders("tasks", 2)...)
		s.ingestOn("hr", orders("tasks", 2)...)
		s.plan(failures.Request{Kind: failures.Discard, Filter: "number:1"})
		s.plan(failures.Request{Kind: failures.Discard, Filter: "number:2 number:3"})
		must(s, s.execSQL(`UPDATE {plans} SET record = replace(record, '"Origins"', '"Unknown"')`))
		byName := testStore{TB: s.TB, Store: s.Within("tasks"), ctx: s.ctx}
		equal(s, "plans", []int{len(s.on("shop").status().Plans), len(s.on("hr").status().Plans), len(byName.status().Plans)}, []int{1, 0, 2})
	})
}

func TestRelease_of_one_broker_leaves_the_other_waiting(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		for _, name := range []string{"shop", "hr"} {
			s.ingestOn(name, orders("tasks", 1)...)
			must(s, s.Plans.StartAfterRelease(s.ctx, s.on(name).plan(failures.Request{Kind: failures.Replay}).ID, anna))
		}
		byScope, err := s.on("shop").Plans.AnnounceRelease(s.ctx, failures.Source{Queue: "tasks"}, "2.0", ben)
		must(s, err)
		byName, err := s.Plans.AnnounceRelease(s.ctx, failures.Source{Broker: "shop", Queue: "tasks"}, "2.1", ben)
		must(s, err)
		equal(s, "plans", []int64{byScope, byName}, []int64{1, 1})
		_, err = s.on("shop").Plans.AnnounceRelease(s.ctx, failures.Source{Broker: "hr", Queue: "tasks"}, "2.0", ben)
		wantErrorIs(s, err, failures.ErrOutside)
		equal(s, "the other log", slices.Contains(s.on("hr").auditActions(failures.AuditFilter{}), "ben: release announced 0"), false)
	})
}

func TestNotifications_beyond_a_digest_follow_in_the_next(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.setTeams(twoTeams()...)
		for c := 'a'; c <= 'x'; c++ {
			s.ingestOn("shop", slices.Repeat([]*broker.Stored{parked("tasks", fmt.Sprintf("no%c way%[1]c out%[1]c", c), "{}")}, 2)...)
		}
		s.ingestOn("hr", parked("tasks", timeout, "{}"))
		first := s.nextDigest()
		equal(s, "the first", []any{len(first.Events), first.More, first.Events[1].Team}, []any{20, 5, "hr"})
		must(s, s.execSQL(`UPDATE {settings} SET value = replace(value, '"NextAt"', '"Ended"') WHERE name = 'notified webhook'`))
		second := s.followingDigest()
		equal(s, "the second", []int{len(second.Events), second.More}, []int{5, 0})
	})
}

// serveTeams runs a server on two brokers until stop is called.
func (s *testStore) serveTeams(brokers map[string]*membroker.Broker, teams []failures.Team) (stop func()) {
	c := failures.ServerConfig{Policy: &failures.Policy{Teams: teams, Hide: s.status().Policy.Hide}, Logger: slog.New(slog.DiscardHandler)}
	for name, b := range brokers {
		c.Brokers = append(c.Brokers, failures.Broker{Name: name, Driver: b, Queues: []string{"tasks.parked"}})
	}
	server, err := failures.NewServer(s.Store, c)
	must(s, err)
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	s.Cleanup(stop)
	return stop
}

func TestTeam_at_its_limit_keeps_its_messages_on_the_broker(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		brokers := map[string]*membroker.Broker{"shop": membroker.New(), "hr": membroker.New()}
		for _, b := range brokers {
			b.DeclareQueue("tasks.parked")
		}
		park := func(name string, n int) {
			for range n {
				m := parked("tasks", timeout, strings.Repeat("x", 1000))
				must(s, brokers[name].Publish(s.ctx, broker.Target{Queue: "tasks.parked"}, m.Message))
			}
		}
		awaitStored := func(name string, n int64) {
			testenv.Eventually(s, patience, "the messages of "+name+" are stored", func() bool { return s.on(name).count(noFilter) == n })
		}
		teams := twoTeams()
		teams[0].MaxBytes = 2000
		park("shop", 2)
		stop := s.serveTeams(brokers, teams)
		awaitStored("shop", 2)
		park("shop", 5)
		park("hr", 9)
		awaitStored("hr", 9)
		testenv.Eventually(s, patience, "the team sees why", func() bool {
			status := s.on("shop").status()
			return strings.Contains(fmt.Sprint(status.Troubles()), "team shop is at its limit of 2 KB")
		})
		hr := s.on("hr").status()
		equal(s, "the troubles of the other team", len(hr.Troubles()), 0)
		stop()
		depth, err := brokers["shop"].Depth(s.ctx, "tasks.parked")
		must(s, err)
		equal(s, "stored and left", []int64{s.on("shop").count(noFilter), int64(depth.Messages)}, []int64{2, 5})
		told := slices.ContainsFunc(s.nextDigest().Events, func(n failures.Notification) bool { return n.Kind == "team_full" && n.Team == "shop" })
		equal(s, "it is told", told, true)

		s.discard("broker:shop")
		s.ageMessages(15 * day)
		s.serveTeams(brokers, teams)
		testenv.Eventually(s, patience, "retention makes room", func() bool { return s.on("shop").count(noFilter) > 0 })
	})
}

func TestSharedRead_has_one_snapshot_of_a_part(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestOn("shop", orders("tasks", 2)...)
		s.ingestOn("hr", parked("tasks", timeout, "{}"))
		count := func(ctx context.Context, name string) [2]int64 {
			l, err := s.on(name).Groups.List(ctx, "", 0)
			must(s, err)
			return [2]int64{int64(l.Total), l.Messages.N}
		}
		shared, end := sqldb.ShareRead(s.ctx)
		defer func() { must(s, end()) }()
		equal(s, "at first", [][2]int64{count(shared, "shop"), count(shared, "other")}, [][2]int64{{1, 2}, {0, 0}})
		s.ingestOn("hr", parked("payroll", "no route to host", "{}"))
		equal(s, "later", [][2]int64{count(s.ctx, "hr"), count(shared, "hr")}, [][2]int64{{2, 2}, {1, 1}})
		must(s, end())
		equal(s, "after its end", count(shared, "hr"), [2]int64{2, 2})
	})
}

func TestTeam_at_its_limit_loses_its_oldest_finished_messages(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		teams := twoTeams()
		teams[0].MaxBytes = 390_000
		must(s, s.SetPolicy(s.ctx, failures.Policy{Teams: teams}, anna))
		for _, name := range []string{"hr", "shop", "shop", "shop", "shop"} {
			s.ingestOn(name, parked("tasks", timeout, strings.Repeat("x", 100_000)))
		}
		must(s, s.Expire(s.ctx))
		equal(s, "the failed ones", []int64{s.count("team:shop state:failed"), s.count("-team:shop"), s.count("team:shop team:hr")}, []int64{4, 1, 5})
		s.discard("number:1 number:3 number:4")
		must(s, s.Expire(s.ctx))
		left, err := s.Messages.Numbers(s.ctx, "state:all", 0)
		must(s, err)
		equal(s, "what is left", left, []int64{1, 2, 4, 5})
		equal(s, "the counters add up", s.status().Books.Balanced(), true)
		_, err = s.Messages.Count(s.ctx, "team:shpo")
		equal(s, "a mistyped team is refused", errors.Is(err, failures.ErrInvalid), true)
	})
}
