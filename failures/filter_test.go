package failures

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

func FuzzFilter(f *testing.F) {
	for _, seed := range []string{`queue:orders.* since:2h "no funds" ORD-7`, `a" state:all "`, `\u00fc1\n2`, "\xff", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := Filter(text).parse(time.Now()); err != nil && !errors.Is(err, ErrInvalid) {
			t.Errorf("an error without a class: %v", err)
		}
		_ = Filter(text).Pinned(time.Now(), 1).Describe(time.Now())
		name := sanitize(text, maxLine)
		q, err := Filter("").And("queue", name).parse(time.Now())
		if strings.Count(name, "*")+strings.Count(name, "?") > filter.MaxWildcards {
			if !errors.Is(err, ErrInvalid) {
				t.Errorf("the name %q has too many wildcards, and was not refused: %v", name, err)
			}
			return
		}
		if err != nil || len(q.root.Children) != 1 || !q.root.Children[0].Matches(name) || !q.countableFromTallies() || len(q.states) != 1 {
			t.Errorf("the name %q has left its quotes: %+v, %v", name, q, err)
		}
	})
}

// In a script, queue:$Q with an empty Q would find every dead letter, because x-death has that word.
func TestFilter_rejects_a_field_without_a_value(t *testing.T) {
	t.Parallel()
	for filter, want := range map[Filter]error{"queue:": ErrInvalid, "bank id: since:2h": ErrInvalid, `"queue:"`: nil, "error: queue": nil, "key:id:": nil} {
		if _, err := filter.parse(time.Now()); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", filter, err, want)
		}
	}
}
