package failures

import (
	"slices"
	"testing"
)

func TestPolicy_warns_of_a_dropped_pattern_for_secrets(t *testing.T) {
	t.Parallel()
	was := Policy{SensitiveKeys: []string{"invite.*", "queue:resets"}}
	for name, c := range map[string]struct{ keys, want []string }{
		"all are kept":        {keys: []string{"queue:resets", "invite.*", "token.*"}},
		"one is missing":      {keys: []string{"invite.*"}, want: []string{"sensitive_keys: queue:resets"}},
		"one has other case":  {keys: []string{"Invite.*", "queue:resets"}, want: []string{"sensitive_keys: invite.*"}},
		"the setting is gone": {want: []string{"sensitive_keys: invite.*", "sensitive_keys: queue:resets"}},
	} {
		if got := (Policy{SensitiveKeys: c.keys}).Drops(was); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
