package triage_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestCopy_warns_if_it_restarts_a_hand_built_loop(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]bool{"x-retry-count": true, "x-error": false} {
		m := &broker.Stored{Message: &broker.Message{Headers: map[string]any{header: "2"}}}
		a, refusal := triage.ReplayOptions{Queue: source, Force: true}.Copy(m)
		if got := triage.NeedsRetryPermission(m, a); got != want || refusal != "" {
			t.Errorf("with %s: warning %t, refusal %q", header, got, refusal)
		}
	}
}
