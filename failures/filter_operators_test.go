package failures

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

func TestFilter_refuses_what_it_could_misread(t *testing.T) {
	t.Parallel()
	for _, text := range append(strings.Fields(`–acme -42 --acme a.qty:>1 größe≥1 qty=>1 qty=~1 qty>many qty=1,2 body.qty= queue=a tenant='a'
		1..9 a||b acme~ key:order.# queue:!a queue:-a queue:a,b queue:a|b id:!7 release:>1.4 Queue:a (a a) -upto:3`),
		"a OR", "OR a", "a NOT", "a AND b OR c", "a OR b AND c", "not qty=1", "a OR state:done", "id:a id:b", "since:2026-12-27 25:00", "since:2h 08:00") {
		if _, err := Filter(text).Without("group").And("queue", "q").Pinned(time.Now(), 9).States(); !errors.Is(err, ErrInvalid) {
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
	special := map[string]string{
		"queue:orders.*":    `the queue is something like "orders.*"`,
		"type:*net.OpError": `the type is "*net.OpError"`,
		"(timeout)":         `the text contains "timeout"`,
	}
	for text := range strings.FieldsSeq(`ORD-7 YQ== a+b/c= auth0|5f7c id:auth0|5f7c id:-NxQ3 <1@mail.example> id:<1@mail.example> +4930123 a@b.example
		https://a.example/b?c=1&d=* jdbc:postgresql://db/a /pay?id=7 List<String> <nil> 10.0.0.1:5->10.0.0.2:6 *net.OpError type:*net.OpError
		main.(*T).run main.go:42 failed! why? not or queue:orders.* release:1.4+b7 2026-12-27T08:00:00Z 'amount' (timeout)`) {
		if _, err := Filter(text).parse(time.Now()); err != nil {
			t.Errorf("%s: %v", text, err)
		}
		want := fmt.Sprintf("the text contains %q", text)
		if field, value, _ := strings.Cut(text, ":"); field == "id" || field == "release" {
			want = fmt.Sprintf("the %s is %q", field, value)
		}
		if got := Filter(text).Describe(time.Now()); got != "failed messages where "+cmp.Or(special[text], want) {
			t.Errorf("%s means: %s", text, got)
		}
	}
}

func TestFilter_keeps_its_meaning_when_it_is_changed(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 27, 9, 0, 0, 0, time.UTC)
	f := Filter("a OR queue:b -queue:c -since:1h upto:7").And("body.first name", "A*").Pinned(now, 9)
	for got, want := range map[string]string{
		string(f.Without("queue")):          `a OR queue:b -since:2026-12-27T08:00:00Z body."first name"="A*" upto:7`,
		strings.Join(f.Values("queue"), ""): "",
		Filter("since:2026-12-27 08:00 -(a OR qty>1)").Describe(now): `failed messages where the failure is at or after 2026-12-27 08:00:00 UTC and ` +
			`(the text does not contain "a" and the body field or header qty is missing or not above 1)`,
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestFilter_of_an_earlier_plan_has_no_operators(t *testing.T) {
	t.Parallel()
	var p planRecord
	err := json.Unmarshal([]byte(`{"filter":"queue:a* -acme OR qty!=1 (x) INV-1* key:a.* ORD-7 since:2026-12-27 08:00 upto:3"}`), &p)
	if want := Filter(`queue:a* "-acme" "OR" "qty!=1" "(x)" "INV-1*" key:"a.*" ORD-7 since:2026-12-27 "08:00" upto:3`); err != nil || p.Filter != want {
		t.Errorf("got %s, %v", p.Filter, err)
	}
}

func TestFilter_exact_matches_confirm_no_guess_about_a_secret_message(t *testing.T) {
	t.Parallel()
	const failure = "no mailbox for ada"
	plain := &broker.Stored{
		Capture: &broker.Capture{Error: failure},
		Message: &broker.Message{Body: []byte(`{"token":7}`), Headers: map[string]any{"user": "ada"}},
	}
	for _, guess := range []string{"group:=" + broker.Fingerprint(failure), "error:=mailbox", "body.token:=7", "header.user:=ada"} {
		root, err := filter.Parse(guess, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range parseMessages([]storedMessage{{Stored: plain}, {Stored: sensitive.HideAs(plain, "resets")}}) {
			visible := new(messageSearch).visiblePart(m, nil, Hiding{}.rules())
			if matches, isSecret := root.Eval(visible.Test) == filter.Yes, sensitive.IsHidden(m.Stored); matches == isSecret {
				t.Errorf("%s: matches %v, secret %v", guess, matches, isSecret)
			}
		}
	}
}
