package dlqformat

import "testing"

func TestAReportOfAFailureMayBeAWrapperButAnEventIsNot(t *testing.T) {
	for body, want := range map[string]bool{
		`{"failure":"no sku","failed_at":"2027-01-04T01:00:00Z","event":{"id":1}}`: true,
		`{"reason":"no sku","attempts":3,"job":{"id":1}}`:                          true,
		`{"err":"no sku","msg":{"id":1}}`:                                          true,
		`{"traceback":"at x","order":{"id":1}}`:                                    true,
		`{"reason":"damaged","order":{"id":1}}`:                                    false,
		`{"attempts":3,"order":{"id":1}}`:                                          false,
		`{"failure":"card declined","order":1}`:                                    false,
	} {
		if got := MayBeWrapper(DeadLetter{Queue: "orders.dlq", Body: []byte(body)}); got != want {
			t.Errorf("%s: %v", body, got)
		}
	}
}
