package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestAMisspeltQueue_gets_a_suggestion(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.DeclareQueue("orders2")
	f.waiting[1].Sources = []string{"mail/send"}
	for typed, want := range map[string]string{
		"parked order":             "orders",
		"peek odrers":              "orders",
		"replay ORDERS --yes":      "orders",
		"parked orders-dlq":        "orders.dlq",
		"parked --from orders.dql": "orders.dlq",
		"parked mial":              "mail/send",
		"parked invoices":          "",
		"peek orders2":             "",
	} {
		r := f.run(strings.Fields(typed)...)
		_, suggested, _ := strings.Cut(r.errOut, "did you mean ")
		if r.code != cmdutil.ExitUsage || strings.TrimSuffix(suggested, "?\n") != want {
			t.Errorf("%s: exit code %d, want the suggestion %q in\n%s", typed, r.code, want, r.errOut)
		}
	}
}
