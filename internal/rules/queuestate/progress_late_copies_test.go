package queuestate

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

func TestFailuresGoOnIfTheirCopiesAreCountedALookLater(t *testing.T) {
	type look struct{ second, acknowledged, copies int64 }
	for name, c := range map[string]struct {
		looks  []look
		lasted bool
	}{
		"late copies":    {[]look{{10, 450, 450}, {40, 600, 600}, {130, 750, 600}, {140, 750, 749}}, true},
		"real successes": {[]look{{10, 450, 450}, {40, 600, 600}, {130, 750, 600}, {140, 900, 750}}, false},
	} {
		var p progress
		last := &baseline{At: time.Unix(0, 0), Sample: flow.Sample{Finished: optional.Counted(0)}}
		for _, l := range c.looks {
			totals := flow.Sample{Finished: optional.Counted(l.acknowledged), Delivered: l.acknowledged, Copies: l.copies}
			next := &baseline{At: time.Unix(l.second, 0), Sample: totals}
			p.addStep(last.stepTo(next))
			last = next
		}
		if p.Run.hasLasted() != c.lasted {
			t.Errorf("%s: %+v", name, p.Run)
		}
	}
}
