package queuesession

import (
	"testing"
)

func TestSelectsInStore(t *testing.T) {
	for _, c := range []struct {
		name     string
		operands []string
		ids      []string
		flags    Flags
		want     bool
	}{
		{name: "nothing"},
		{name: "a queue", operands: []string{"orders"}},
		{name: "a filter", operands: []string{"group:5b0c"}, want: true},
		{name: "numbers", operands: []string{"7", "12"}, want: true},
		{name: "a queue and a filter", operands: []string{"orders", "group:5b0c"}},
		{name: "a queue and a number", operands: []string{"orders", "7"}},
		{name: "a name with a leading zero", operands: []string{"007"}},
		{name: "a filter and --id", operands: []string{"group:5b0c"}, ids: []string{"a"}},
		{name: "a filter and --from", operands: []string{"group:5b0c"}, flags: Flags{From: "orders.dlq"}},
		{name: "a filter and --no-store", operands: []string{"group:5b0c"}, flags: Flags{NoStore: true}},
	} {
		selector := Selector{IDs: c.ids}
		rest, err := selector.SplitOperands(c.operands)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if got := selector.meansStoreAlone(&c.flags, rest, MessageNumbers(rest)); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
