package filter

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/content"
)

func TestExact_comparisons(t *testing.T) {
	const body = `{"qty":5.0,"Sku":"A7","lines":[{"sku":"B1"}],"card":"(hidden)","who":{"iban":"(hidden)"},"note":null}`
	for text, want := range map[string]Result{
		"body.qty:=5.0": Yes, "body.qty:=5": No, "body.qty=5": Yes,
		"body.Sku:=A?": Yes, "body.sku:=A7": No, `body.Sku:="A?"`: No,
		"body.lines.*.sku:=B1": Yes, "body.lines.0.sku:=B1": Yes, "body.lines.sku:=B1": No,
		"body.note:=*": No, "body.note:=null": No,
		"header.Tenant:=acme": Yes, "header.tenant:=acme": No,
		"body.card:=*": Unknown, "-body.card:=1": Unknown, "body.card.number:=1": Unknown, "body.who:=*": Unknown,
		"header.token:=*": Unknown, "-header.token:=1": Unknown,
		"since:2h": Yes, "since:=2h": Unknown, "-before:=2h": Unknown,
	} {
		root, err := Parse(text, time.Now())
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		m := &Message{
			IsMasked: true, FailedAt: time.Now(), Undated: true, Format: func(v any) string { return fmt.Sprint(v) },
			Headers: func() any { return map[string]any{"Tenant": "acme", "token": content.Mask} },
			Body:    func() content.Body { return content.Body{Text: []byte(body)} },
		}
		if got := root.Eval(m.Test); got != want {
			t.Errorf("%s is %v, want %v", text, got, want)
		}
	}
}

func TestExact_values_are_read_as_they_were_written(t *testing.T) {
	for _, value := range []string{"a", "*/billing", "a b", `"`, "-1", "=", "1..9", "a,b", "2026-12-17", "OR", "é\xff", "a)", "why?"} {
		for _, field := range []string{"queue", "id", "key", "error", "body.a.b", "header.x y"} {
			text := ExactPart(field, value) + " 08:00"
			root, err := Parse(text, time.Now())
			if err != nil || len(root.Children) != 2 || root.Children[0].Value != value || root.Children[0].Wild() {
				t.Errorf("%s: %+v, %v", text, root, err)
			}
		}
		root, err := Parse(ExactGlob("key", value), time.Now())
		if err != nil || !root.Children[0].MatchesExactly(value) {
			t.Errorf("the pattern %q does not match itself: %v", value, err)
		}
	}
}

func TestExact_is_refused_where_it_means_nothing(t *testing.T) {
	for text := range strings.FieldsSeq(`reason:=verdict host:=a team:=a state:=all qty:=5 id:=a* group:=5b* id:="" key:= body.qty:=`) {
		if _, err := Parse(text, time.Now()); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestExact_survives_rewriting(t *testing.T) {
	now := time.Date(2026, 12, 17, 8, 0, 0, 0, time.UTC)
	exact := MakeExact("group:5b0c -(since:2h bank) error:x", "group", "since")
	if want := "group:=5b0c -(since:=2026-12-17T06:00:00Z bank) error:x"; FixTimes(exact, now) != want {
		t.Errorf("got %s, want %s", FixTimes(exact, now), want)
	}
	if got, want := MaskValues("body.card:=4111"), `body.card:="(hidden)"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
