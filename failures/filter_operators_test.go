package failures

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestFilter_refuses_operators_outside_quotes(t *testing.T) {
	t.Parallel()
	for _, text := range append(strings.Fields(`-acme !acme –acme -42 -queue:a qty!=1 qty>1 qty<1 qty<=1 qty<>1 qty==1 a.qty:>1 "qty">1 größe≥1
		tenant=acme INV-100* *100 INV-10? 1..9 a||b acme~ type:invoice.* key:order.# queue:!a queue:-a queue:a,b queue:a|b id:!7
		release:>1.4 Queue:a (queue:a) NOT(a) -https://a.example`), "a OR b", "a AND b", "NOT a", `-"no funds"`, "qty = 1", "id:a id:b") {
		if err := Filter(text).CheckOperators(); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s is accepted", text)
		}
		for _, field := range []string{"", "queue", "id", "type"} {
			if _, err := Filter("").And(field, text).parse(time.Now()); err != nil {
				t.Errorf("%s as the value of %q: %v", text, field, err)
			}
		}
	}
}

func TestFilter_takes_pasted_text(t *testing.T) {
	t.Parallel()
	for text := range strings.FieldsSeq(`ORD-7 YQ== a+b/c= auth0|5f7c id:auth0|5f7c id:-NxQ3 <1@mail.example> id:<1@mail.example> +4930123 a@b.example
		https://a.example/b?c=1&d=* jdbc:postgresql://db/a /pay?id=7 List<String> <nil> 10.0.0.1:5->10.0.0.2:6 *net.OpError type:*net.OpError
		main.(*T).run main.go:42 failed! why? not or queue:orders.* release:1.4+b7 2026-12-27T08:00:00Z 'amount' (timeout)`) {
		if _, err := Filter(text).parse(time.Now()); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}
