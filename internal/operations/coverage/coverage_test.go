package coverage

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
)

func TestEveryEmptyAnswerSaysIfSomethingWasNotRead(t *testing.T) {
	for _, q := range []Question{Failures, Matches, Findings} {
		var s Scope
		if s.Complete() || !strings.Contains(s.Empty(q), "nothing was read") {
			t.Errorf("the zero value says %q", s.Empty(q))
		}
		s.AddRead("orders.dlq")
		if !s.Complete() || !strings.HasSuffix(s.Empty(q), "orders.dlq") {
			t.Errorf("without a gap it says %q", s.Empty(q))
		}
		s.AddSearch(&failures.Found{LongBodies: true})
		if s.Complete() || !strings.HasSuffix(s.Empty(q), "not everything was read") {
			t.Errorf("with a gap it says %q", s.Empty(q))
		}
	}
}

func TestAStoreIsCompleteOnlyIfItGetsEveryFailure(t *testing.T) {
	for name, status := range map[string]failures.Status{
		"complete":      {Served: true},
		"no serve":      {},
		"untaken queue": {Served: true, LeftOut: []string{"orders.dlq"}},
		"unread":        {Served: true, Books: failures.Books{Unread: 1}},
		"failing drain": {Served: true, Places: []failures.Place{{Drained: true, Trouble: "full"}}},
	} {
		if s := OfStore(&status, true); s.Complete() != (name == "complete") {
			t.Errorf("%s: %+v", name, s)
		}
	}
}
