package dlqformat

import (
	"fmt"
	"strings"
	"testing"
)

// sentEntry holds three values: an array, the stamp and its property.
var sentEntry = fmt.Sprintf(`s:%d:"%s";a:1:{i:0;O:1:"S":1:{s:1:"n";s:5:"async";}}`, len(sentStamp), sentStamp)

func serialized(message string, stamps ...string) []byte {
	return []byte(addSlashes.Replace(fmt.Sprintf(`%ss:6:"stamps";a:%d:{%s}s:7:"message";%s}`, envelopeStart, len(stamps), strings.Join(stamps, ""), message)))
}

func TestRenewBody_keeps_the_references_of_PHP(t *testing.T) {
	t.Parallel()
	const kept = `s:1:"K";a:1:{i:0;O:1:"K":0:{}}` // values 3 and 4

	for message, want := range map[string]string{ // "" if it is refused
		`a:2:{i:0;E:3:"A:b";i:1;r:9;}`: `a:2:{i:0;E:3:"A:b";i:1;r:6;}`,
		`a:2:{i:0;d:0.10;i:1;R:9;}`:    `a:2:{i:0;d:0.10;i:1;R:6;}`,
		`a:1:{i:0;r:4;}`:               `a:1:{i:0;r:4;}`,
		`s:7:"r:9;'\0";`:               `s:7:"r:9;'\0";`,
		`C:1:"U":3:{a}b}`:              `C:1:"U":3:{a}b}`,
		`a:1:{i:0;r:6;}`:               "",
		`C:1:"U":4:{r:9;}`:             "",
		`s:-1:"";`:                     "",
	} {
		body := serialized(message, kept, sentEntry)
		if why := Refusal(DeadLetter{Body: body}); (why != "") != (want == "") {
			t.Errorf("%s: refusal %q", message, why)
		}
		if got := RenewBody(body); want != "" && string(got) != string(serialized(want, kept)) {
			t.Errorf("%s: %s", message, got)
		}
	}
}

func TestSymfonyQueue(t *testing.T) {
	t.Parallel()
	for delay, want := range map[string]string{
		"delay_a_b_a_b_1000_retry": "a_b", "delay_shop_orders_8_retry": "orders", "delay_a_b_c_1000_retry": "", "delay_shop_key_1000_delay": "",
	} {
		if got := symfonyQueue(table{"x-death": []any{map[string]any{"queue": delay}}}); got != want {
			t.Errorf("%s: %q, want %q", delay, got, want)
		}
	}
}

func TestRenewBody_leaves_no_stamp_in_a_damaged_envelope_that_is_not_refused(t *testing.T) {
	t.Parallel()
	whole := string(serialized(`a:2:{i:0;O:1:"M":0:{}i:1;r:7;}`, sentEntry))
	for i := range len(whole) {
		for _, body := range []string{whole[:i], whole[:i] + whole[i+1:], whole[:i] + "9" + whole[i:]} {
			l := DeadLetter{Body: []byte(body)}
			if Read(l); Refusal(l) == "" && parseEnvelope(RenewBody(l.Body), nil).wasSentToFailureTransport() {
				t.Errorf("the stamp stays in %s", body)
			}
		}
	}
}
