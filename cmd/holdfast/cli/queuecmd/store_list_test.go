package queuecmd

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func TestAStateIsCalledMutedOnlyIfSomebodyHasMutedIt(t *testing.T) {
	byHand := queuestate.Control{Muted: []queuestate.State{queuestate.NoConsumer}}
	for want, s := range map[string]queuestate.Status{
		"idle":                   {State: queuestate.Idle},
		"no consumer (no alarm)": {State: queuestate.NoConsumer},
		"no consumer (muted)":    {State: queuestate.NoConsumer, Control: byHand},
	} {
		s.Watched = true
		s.Muted = true
		if got := stateText(&s); got != want {
			t.Errorf("want %q, got %q", want, got)
		}
	}
}
