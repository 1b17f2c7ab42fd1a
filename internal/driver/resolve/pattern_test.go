package resolve_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
)

func TestAPatternMatchesTheNameThatAServiceUses(t *testing.T) {
	t.Parallel()
	names := resolve.Table{}
	for name, stored := range map[string]string{
		"embedded": `{"matches_spellings":true,"has_plain_names":true,"service_names":{"billing_invoices":"billing.invoices",` +
			`"s/a_b_c_d_e_f_g":"a.b_c.d.e_f.g","lab/billing_invoices":"billing_invoices"}}`,
		"nats":   `{"has_topics":true}`,
		"sqs":    `{"matches_spellings":true,"resolved":{"shop/orders":"shop-orders","arn:aws:sqs:eu:1:shop-orders":"shop-orders","https://sqs/1/shop-orders":"shop-orders"}}`,
		"pubsub": `{"matches_spellings":true,"resolved":{"orders/billing":"billing","projects/p/subscriptions/billing":"billing"}}`,
		"0.0.10": `{"resolved":{"shop/orders":"shop-orders"}}`,
	} {
		if err := names.Add(name, stored); err != nil {
			t.Fatal(err)
		}
	}
	for c, want := range map[[3]string]bool{
		{"embedded", "billing.*", "billing_invoices/billing_invoices"}: true,
		{"embedded", "billing.*", "shop/billing_invoices"}:             true,
		{"embedded", "a.b_c.d.e_*", "s/a_b_c_d_e_f_g"}:                 true,
		{"embedded", "billing.*", "shop/billing_invoices.parked"}:      true,
		{"embedded", "billing.*", "lab/billing_invoices"}:              false,
		{"embedded", "billing.*", "shop/billing_unknown"}:              false,
		{"embedded", "billing*", "shop/billing_unknown"}:               true,
		{"embedded", "shop/*", "shop/billing_invoices"}:                true,
		{"embedded", "billing.*", "billing_events/shop"}:               false,
		{"embedded", "billing.*", "billing/billing"}:                   false,
		{"nats", "billing.*", "shop/billing_invoices"}:                 false,
		{"rabbit", "billing.*", "billing.invoices"}:                    true,
		{"rabbit", "billing.*", "billing_invoices"}:                    false,
		{"rabbit", `a\*`, `a\b`}:                                       true,
		{"rabbit", "\xff*", "x"}:                                       false,
		{"sqs", "shop/*", "shop-orders"}:                               true,
		{"sqs", "shop/*", "shop-legacy"}:                               false,
		{"sqs", "arn:aws:sqs:*:shop-*", "shop-orders"}:                 true,
		{"sqs", "a*", "shop-orders"}:                                   false,
		{"sqs", "*/1/*", "shop-orders"}:                                false,
		{"pubsub", "orders/*", "billing"}:                              true,
		{"pubsub", "orders*", "billing"}:                               false,
		{"pubsub", "pro*", "billing"}:                                  false,
		{"0.0.10", "shop/*", "shop-orders"}:                            false,
		{"0.0.10", "shop/orders", "shop-orders"}:                       true,
	} {
		if got := names.Matches(c[0], resolve.NewPattern(c[1]), c[2]); got != want {
			t.Errorf("on %s, %q matches %q: %v", c[0], c[1], c[2], got)
		}
	}
}
