package failures_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

func TestGroups_forget_values_of_erased_messages(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		const body = `{"id":42,"name":"Eva Jones","email":"jones@example.com"}`
		s.ingestAndGroup(parked("orders", "blocked customer Jones", body), parked("orders", "cannot mail jones@example.com", body),
			parked("orders", "cannot mail smith@example.com", "{}"))
		ids := []string{s.message(1).Group, s.message(2).Group}
		_, err := s.Erase(s.ctx, failures.ErasureRequest{Field: "body.id", Value: "42"}, "", anna)
		must(s, err)
		for i, id := range ids {
			g, err := s.Groups.Get(s.ctx, id)
			must(s, err)
			text := strings.ToLower(fmt.Sprint(g.Title, g.Headline, g.Blanks))
			equal(s, text, []bool{strings.Contains(text, "jones"), strings.Contains(text, "smith")}, []bool{false, i == 1})
		}
		s.ingestAndGroup(parked("orders", "blocked customer Jones", "{}"))
		equal(s, "the title when it is back", s.groups("number:4")[0].Title, "blocked customer Jones")
	})
}

func TestGroups_forget_hidden_words_with_their_last_message(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		must(s, s.SetPolicy(s.ctx, failures.Policy{Hide: failures.Hiding{Fields: []string{"name"}}}, anna))
		s.ingestAndGroup(parked("orders", "blocked customer Jones", `{"name":"Jones","state":"blocked"}`))
		id := s.message(1).Group
		s.discard("queue:orders")
		s.ageMessages(30 * 24 * time.Hour)
		must(s, s.Prune(s.ctx))
		g, err := s.Groups.Get(s.ctx, id)
		must(s, err)
		equal(s, "the group", []any{g.Count, g.Title}, []any{int64(0), "blocked customer (hidden)"})
	})
}
