package redact_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

func TestCoversField_only_if_the_rule_also_hides_the_texts_that_quote_it(t *testing.T) {
	t.Parallel()
	for rule, want := range map[string]bool{"customer.email": true, "email": true, "customer": false} {
		rules := redact.New(nil, []string{rule})
		if got := rules.CoversField("customer.email"); got != want {
			t.Errorf("%s covers customer.email: %v", rule, got)
		}
		for _, text := range []string{"Customer(email='anna@example.com')", "customer.email=anna@example.com"} {
			if got := rules.Header("arguments", text, text); got != want {
				t.Errorf("%s hides %s: %v", rule, text, got)
			}
		}
	}
}
