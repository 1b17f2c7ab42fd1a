package advice

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func TestAReleaseThatWasTheFixIsNotRolledBack(t *testing.T) {
	t.Parallel()
	now := time.Now()
	g := failures.Group{Count: 6, Queues: map[string]int64{"orders": 6}, Spans: map[failures.Source]failures.Span{
		{Queue: "orders"}: {FirstAt: now, LastAt: now, FirstRelease: "1.5.1", LastRelease: "1.5.1"},
	}}
	for name, c := range map[string]struct {
		history  []queuestate.Point
		rollBack bool
	}{
		"the earlier one failed all": {[]queuestate.Point{{Done: 9000}, {Release: "1.5.0", Failed: 300}, {Release: "1.5.1", Done: 20}}, false},
		"it does hundreds":           {[]queuestate.Point{{Release: "1.5.1"}, {Done: 400, Failed: 30}}, false},
		"the earlier one did those":  {[]queuestate.Point{{Done: 900}, {Release: "1.5.1", Done: 400}, {Failed: 30}}, true},
		"most of its attempts fail":  {[]queuestate.Point{{Release: "1.5.1"}, {Done: 400, Failed: 900}}, true},
		"nobody reports":             {[]queuestate.Point{{Done: 400}}, true},
	} {
		a := Advisor{Now: now, Queues: []Queue{{Name: "orders", Consumers: 1, Releases: []string{"1.5.1"}}}}
		a.hasEarlierRelease = func(failures.Source, string) bool { return true }
		a.detail = func(failures.Source) *queuestate.Detail {
			return &queuestate.Detail{History: c.history, Status: queuestate.Status{State: queuestate.Flowing, Releases: []string{"1.5.1"}}}
		}
		if got := a.advise(&g); strings.HasPrefix(got.Do, "Roll back 1.5.1") != c.rollBack || !got.Futile {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
