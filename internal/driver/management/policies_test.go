package management

import "testing"

func TestMatchPattern_evaluates_negative_lookaheads(t *testing.T) {
	for _, c := range []struct {
		pattern, name string
		want          bool
	}{
		{`^(?!amq\.).*`, "orders", true},
		{`^(?!amq\.).*`, "amq.gen-1", false},
		{`^(?!amq\.)(?!.*\.(parked|hold)$).*`, "amq.gen-1", false},
		{`^(?!amq\.)(?!.*\.(parked|hold)$).*`, "orders.parked", false},
		{`^(?!amq\.).*|^amq\.keep`, "amq.keep", true},
		{`^(?!a).*|^(?!b).*`, "a", true},
		{`^(?!a).*|^(?!a).*`, "a", false},
		{`^(?!a)(?!b|c)[|].*|^(?!b).*`, "a", true},
	} {
		if got, err := matchPattern(c.pattern, c.name); got != c.want || err != nil {
			t.Errorf("%s on %q: %v, %v; want %v", c.pattern, c.name, got, err, c.want)
		}
	}
}
