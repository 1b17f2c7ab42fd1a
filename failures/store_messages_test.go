package failures_test

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

func TestStore_keeps_any_message_as_it_was(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		hostile := parked("or\x00ders\xff"+strings.Repeat("q", 4000), "\x1b[2J<script>\u202e\x00\xff '; --", "\x00\xff")
		hostile.Message.Headers["deep"] = map[string]any{"list": []any{int16(7), []byte{0}, nil}}
		hostile.Native = map[string]string{"priority": "7"}
		invalid := &broker.Stored{Message: &broker.Message{Body: []byte("x"), Headers: map[string]any{broker.HeaderVersion: "?"}}, CaptureErr: errors.New("no version")}
		large := parked("orders", "too large", strings.Repeat("0123456789abcde ", 1<<20))
		s.ingestAndGroup(hostile, invalid, large, &broker.Stored{Message: &broker.Message{}})

		equal(s, "the hostile message", s.message(1).Stored, hostile)
		equal(s, "the one with an invalid capture", s.message(2).Stored, invalid)
		equal(s, "the large body is whole", bytes.Equal(s.message(3).Stored.Message.Body, large.Message.Body), true)
		equal(s, "unreadable", s.find("reason:unreadable"), []int64{2})
		equal(s, "without any record", s.find("reason:other"), []int64{4})
		found, err := s.Messages.List(s.ctx, "nowhere", failures.Paging{})
		must(s, err)
		equal(s, "a search admits that it has not seen all of a body", found.LongBodies, true)
	})
}

func TestStore_drops_a_second_delivery_only_if_it_is_certain(t *testing.T) {
	again := func(m *broker.Stored) *broker.Stored {
		c := *m
		c.Redelivered = true
		return &c
	}
	onBothDatabases(t, func(s *testStore) {
		arrive := func(what string, want int64, messages ...*broker.Stored) {
			s.Helper()
			before := s.status().Books.Arrived
			s.ingestAndGroup(messages...)
			equal(s, what, s.status().Books.Arrived-before, want)
		}
		captured := parked("orders", "boom", "a")
		arrive("redelivered, and new", 1, again(captured))
		arrive("redelivered, and known", 0, again(captured))
		arrive("two of which one is known", 1, again(captured), again(captured))
		arrive("equal, but never delivered before", 1, captured)
		equal(s, "twins", s.message(1).Twins, []int64{2, 3})

		nameless := &broker.Stored{Message: &broker.Message{Body: []byte("b")}}
		arrive("without an id", 1, nameless)
		arrive("without an id, and known", 1, again(nameless))
		equal(s, "marked", []bool{s.message(4).MaybeTwice, s.message(5).MaybeTwice}, []bool{false, true})

		seven, eight := *nameless, *nameless
		seven.Ref, eight.Ref = "7", "8"
		arrive("with references", 2, &seven, &eight, &seven)
		arrive("with a known reference", 0, &eight)

		s.discard("")
		arrive("equal to one that is dealt with", 1, again(captured))
	})
}

// A frozen server wakes up with messages that the broker has since given to another one.
func TestStore_marks_a_first_delivery_that_arrives_after_the_second(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		nameless := func(body string, redelivered bool) *broker.Stored {
			return &broker.Stored{Message: &broker.Message{Body: []byte(body)}, Redelivered: redelivered}
		}
		s.ingestAndGroup(nameless("a", true), nameless("b", true))
		s.ingestAndGroup(nameless("a", false))
		s.ingestAndGroup(nameless("b", false), nameless("c", false))
		var marked []bool
		for n := range int64(5) {
			marked = append(marked, s.message(n+1).MaybeTwice)
		}
		equal(s, "marked", marked, []bool{false, false, true, true, false})
	})
}

func TestStore_counters_add_up_at_any_moment(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		var all sync.WaitGroup
		for i := range 3 {
			all.Go(func() {
				for range 8 {
					queue := fmt.Sprint("queue", i)
					s.ingestAndGroup(orders(queue, 20)...)
					s.discard(failures.Filter("7").And("queue", queue))
					if differences, err := s.Recount(s.ctx); err != nil || differences != nil || !s.status().Books.Balanced() {
						s.Errorf("%v, %v", differences, err)
					}
				}
			})
		}
		all.Wait()
		s.ingest(orders("orders", 5)...)
		equal(s, "the books", s.status().Books, failures.Books{Arrived: 485, Unread: 5, States: map[failures.State]int64{failures.Waiting: 456, failures.Discarded: 24}})
	})
}

func TestRecount_notices_a_change_by_hand(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(orders("orders", 3)...)
		must(s, s.execSQL(`UPDATE {states} SET state = 'done' WHERE seq = 2`))
		differences, err := s.Recount(s.ctx)
		must(s, err)
		equal(s, "differences", differences, []string{"the counters say 3 messages in the state waiting, but there are 2"})
		must(s, s.execSQL(`UPDATE {states} SET state = 'waiting'`))
	})
}

func TestStore_reads_on_past_a_damaged_row(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingest(orders("orders", 3)...)
		must(s, s.execSQL(`UPDATE {messages} SET envelope = $1 WHERE seq = 2`, []byte{1, 0, 99}))
		must(s, s.CatchUp(s.ctx))
		equal(s, "unreadable", s.find("reason:unreadable"), []int64{2})
		equal(s, "its body", string(s.message(2).Stored.Message.Body), "2")
	})
}

func TestStore_stops_when_a_newer_program_has_migrated_it(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		in, err := s.Intake(s.ctx, "main", "orders.parked")
		must(s, err)
		must(s, s.execSQL(`UPDATE {counters} SET n = n + 1 WHERE name = 'version'`))
		wantErrorIs(s, in.Keep(s.ctx, orders("orders", 1)), store.ErrSchema)
		wantErrorIs(s, s.Migrate(s.ctx), store.ErrSchema)
		must(s, s.execSQL(`UPDATE {counters} SET n = n - 1 WHERE name = 'version'`))
		equal(s, "arrived", s.status().Books.Arrived, 0)
	})
}

func TestIntake_stops_when_the_store_was_replaced(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		in, err := s.Intake(s.ctx, "main", "orders.parked")
		must(s, err)
		must(s, s.execSQL(`UPDATE {places} SET broker = 'events'`))
		wantErrorIs(s, in.Keep(s.ctx, orders("orders", 1)), store.ErrSchema)
		must(s, s.execSQL(`DELETE FROM {places}`))
		wantErrorIs(s, in.Keep(s.ctx, orders("orders", 1)), store.ErrSchema)
		equal(s, "arrived", s.status().Books.Arrived, 0)
	})
}

func TestIntake_stops_when_the_file_was_removed_or_replaced(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "store.db")
	s := newTestStore(t, openSQLite(t, sqlite.Config{Path: path}))
	in, err := s.Intake(s.ctx, "main", "orders.parked")
	must(s, err)
	must(s, os.Rename(path, path+".old"))
	wantErrorIs(s, in.Keep(s.ctx, orders("orders", 1)), store.ErrUnreachable)
	must(s, os.WriteFile(path, nil, 0o600))
	wantErrorIs(s, in.Keep(s.ctx, orders("orders", 1)), store.ErrUnreachable)
	must(s, os.Rename(path+".old", path))
	s.ingestAndGroup(orders("orders", 1)...)
	equal(s, "waiting", s.count(noFilter), 1)
}

func TestStore_refuses_a_file_that_is_not_synced(t *testing.T) {
	t.Parallel()
	s := failures.New(openSQLite(t, sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db"), Relaxed: true}))
	wantErrorIs(t, s.Check(t.Context()), failures.ErrNoStore)
	must(t, s.Migrate(t.Context()))
	_, err := s.Intake(t.Context(), "main", "orders.parked")
	wantErrorIs(t, err, store.ErrConfig)
}

// smallFile returns a database, and a function that sets how many pages its disk has.
func smallFile(t *testing.T) (db *sqlite.Store, resize func(pages int)) {
	own, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "store.db")+"?_pragma=busy_timeout(5000)")
	must(t, err)
	t.Cleanup(func() { own.Close() })
	own.SetMaxOpenConns(1)
	return openSQLite(t, sqlite.Config{DB: own}), func(pages int) {
		_, err := own.Exec(fmt.Sprint("PRAGMA max_page_count = ", pages))
		must(t, err)
	}
}

func TestStore_says_that_the_disk_is_full_and_stores_no_part_of_the_batch(t *testing.T) {
	t.Parallel()
	db, resize := smallFile(t)
	s := newTestStore(t, db)
	in, err := s.Intake(s.ctx, "main", "orders.parked")
	must(s, err)
	resize(60)
	wantErrorIs(s, in.Keep(s.ctx, orders("orders", 500)), store.ErrFull)
	resize(1 << 20)
	s.ingestAndGroup(orders("orders", 500)...)
	equal(s, "waiting", s.count(noFilter), 500)
}

func TestAudit_cannot_be_changed(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(orders("orders", 1)...)
		for _, statement := range []string{
			`UPDATE {audit} SET actor = 'ben'`, `DELETE FROM {audit}`, `TRUNCATE {audit}`,
			`REPLACE INTO {audit} VALUES (1, 1, 0, 0, 'ben', '', '', '', '')`,
		} {
			if s.execSQL(statement) == nil {
				s.Errorf("%s has worked", statement)
			}
		}
		equal(s, "the log", s.auditActions(failures.AuditFilter{}), []string{"holdfast: queue added 0"})
		wantErrorIs(s, s.Reread(s.ctx, failures.Act{}), failures.ErrInvalid)
	})
}

func TestRetention_removes_only_what_the_policy_names_and_logs_it(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		prune := func(after time.Duration, want int64) {
			s.Helper()
			s.ageMessages(after)
			must(s, s.Prune(s.ctx))
			equal(s, "removed", s.status().Books.Removed, want)
		}
		s.ingestAndGroup(orders("orders", 10)...)
		s.discard("upto:6")
		prune(13*day, 0)
		prune(2*day, 6)
		prune(985*day, 6)
		equal(s, "found after the index was thinned", s.find("bank state:all"), []int64{10, 9, 8, 7})
		_, err := s.Messages.Get(s.ctx, 1)
		wantErrorIs(s, err, failures.ErrNotFound)

		must(s, policytest.Weaken(s.ctx, s.Store, failures.Policy{KeepWaiting: 1002 * day}, anna))
		prune(0, 6)
		equal(s, "announced", s.status().Expiring, 4)
		s.plan(failures.Request{Kind: failures.Replay, Filter: "number:7"})
		prune(3*day, 9)
		equal(s, "spared for its plan", s.find(""), []int64{7})
		equal(s, "the log", s.auditActions(failures.AuditFilter{Actor: "holdfast"})[2:], []string{"holdfast: removed 6", "holdfast: removed 3"})
	})
}

func TestRetention_warns_before_a_new_limit_removes_anything(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(orders("orders", 2)...)
		s.ageMessages(40 * day)
		for _, want := range []int64{2, 2, 0} {
			must(s, policytest.Weaken(s.ctx, s.Store, failures.Policy{KeepWaiting: 30 * day}, ben))
			must(s, s.Prune(s.ctx))
			equal(s, "waiting, expiring", []int64{s.count(noFilter), s.status().Expiring}, []int64{want, want})
			s.ageMessages(2 * day)
		}
	})
}

func TestRetention_keeps_a_group_for_400_days(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(orders("orders", 1)...)
		id := s.groups(noFilter)[0].ID
		s.discard("")
		s.ageMessages(15 * day)
		for _, want := range []error{nil, failures.ErrNotFound} {
			must(s, s.execSQL(`UPDATE {bins} SET last_at = last_at - $1, made_at = made_at - $1`, (399*day).Microseconds()))
			must(s, s.Prune(s.ctx))
			_, err := s.Groups.Get(s.ctx, id)
			wantErrorIs(s, err, want)
		}
	})
}

func TestOldestWaiting_counts_what_may_still_be_replayed(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		oldest := func(what string, want time.Time) {
			s.Helper()
			at, found, err := s.Messages.OldestWaiting(s.ctx, "queue", "orders")
			must(s, err)
			equal(s, what, []any{at, found}, []any{want, !want.IsZero()})
		}
		s.ingestAndGroup(parkedAt(time.Now().Add(-99*day), "others", "boom", ""))
		oldest("of another queue", time.Time{})
		old := parkedAt(time.Now().Add(-30*day), "orders", "boom", "")
		s.ingest(parked("orders", "boom", noBody), old)
		oldest("unread", old.Capture.FailedAt)
		must(s, s.CatchUp(s.ctx))
		s.discard("")
		oldest("discarded", old.Capture.FailedAt)
	})
}
