package failures_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

func (s *testStore) hide(fields ...string) {
	must(s, policytest.Weaken(s.ctx, s.Store, failures.Policy{Hide: failures.Hiding{Fields: fields}}, anna))
}

// mentions counts a word in all groups and summaries, and adds the messages that a search for it finds.
func (s *testStore) mentions(word string) int {
	found, err := s.Messages.List(s.ctx, "", failures.Paging{})
	must(s, err)
	return strings.Count(strings.ToLower(fmt.Sprint(found.Items, s.groups(noFilter))), word) + int(s.count(failures.Filter(word)))
}

func (s *testStore) ingestQuotes(names ...string) {
	const trace = "Traceback (most recent call last):\n  File \"/app/pay.py\", line 3, in pay\n    check(name)\nValueError: "
	for _, name := range names {
		body := fmt.Sprintf(`{"name":%q}`, name)
		s.ingestAndGroup(parked("orders", "cannot mail "+name+"@example.com", body), parked("orders", trace+name+" is blocked", body))
	}
}

func TestHiding_masks_errors_at_once_and_until_the_rule_is_dropped(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestQuotes("jones", "smith")
		group := s.message(2).Group
		s.hide("name")
		equal(s, "before the reread", s.mentions("jones")+s.mentions("smith"), 0)
		s.ingestQuotes("brown")
		equal(s, "after it", s.mentions("jones")+s.mentions("smith")+s.mentions("brown"), 0)
		equal(s, "the group", s.message(2).Group, group)
		wantErrorIs(s, s.Groups.Split(s.ctx, s.message(1).Group, 1, anna), failures.ErrConflict)
		s.hide()
		must(s, s.CatchUp(s.ctx))
		equal(s, "without the rule", []any{s.count("jones"), s.message(1).Error}, []any{int64(2), "cannot mail jones@example.com"})
	})
}

func TestHiding_covers_what_removed_messages_have_left_in_a_group(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestQuotes("jones", "smith")
		s.discard("jones")
		s.ageMessages(30 * 24 * time.Hour)
		must(s, s.Prune(s.ctx))
		s.hide("name")
		equal(s, "before the reread", s.mentions("jones"), 0)
		must(s, s.CatchUp(s.ctx))
		equal(s, "after it", s.mentions("jones"), 0)
	})
}

func TestHiding_covers_what_an_older_release_has_indexed(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestQuotes("jones", "smith")
		s.hide("name")
		must(s, s.execSQL(`DELETE FROM {counters} WHERE name IN ('reread_to', 'indexed', 'indexed_hidings')`))
		s.migrateFromVersion1()
		equal(s, "before serve runs", s.mentions("jones"), 0)
		must(s, s.CatchUp(s.ctx))
		equal(s, "after it", []int{s.mentions("jones"), int(s.count("blocked"))}, []int{0, 2})
	})
}

func TestHiding_masks_a_note_that_looks_like_a_document(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.hide("note", "email")
		s.ingestAndGroup(parked("orders", "too long: Jones has a new email: ask her", `{"note":"Jones has a new email: ask her"}`))
		equal(s, "mentions", s.mentions("jones"), 0)
	})
}
