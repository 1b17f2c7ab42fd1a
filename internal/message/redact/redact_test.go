package redact

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

var rules = New([]string{"X-Tenant"}, []string{"card", "customer.email", "lines.*.Price"})

func TestBody(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ body, shown, hidden string }{
		{`{"id": 2272963852315277554, "Card" : "4111"}`, `{"id": 2272963852315277554, "Card" : "(hidden)"}`, "card"},
		{`{"a":[{"card":{"n":[1]}},{"card":7}],"b":1e999}`, `{"a":[{"card":"(hidden)"},{"card":"(hidden)"}],"b":1e999}`, "card"},
		{`{"\u0063ard":1,"card.number":2}`, `{"\u0063ard":"(hidden)","card.number":"(hidden)"}`, "card"},
		{`{"email":"a","customer":{"home":{"email":"b"}}}`, `{"email":"a","customer":{"home":{"email":"(hidden)"}}}`, "customer.email"},
		{`{"lines":[{"price":1}],"price":2}`, `{"lines":[{"price":"(hidden)"}],"price":2}`, "lines.price"},
		{`["a card", "{\"card\":\"4111\"}"]`, `["a card", "(hidden)"]`, "a text that contains a hidden field"},
		{`{"card":"4111`, Mask, WholeBody},
		{`<card>4111</card>`, Mask, WholeBody},
		{"\x1f\x8b\x08", Mask, WholeBody},
		{"\x08\x01\x12\x044111", Mask, WholeBody},
		{`{"` + strings.Repeat("email.", 100) + `":1}`, `{"` + strings.Repeat("email.", 100) + `":"(hidden)"}`, "what is nested too deeply"},
		{`{"headers":{"X-Tenant":"a","b":1},"token":2}`, `{"headers":{"X-Tenant":"(hidden)","b":1},"token":2}`, "a header in the body"},
		{`["<card number='1'/>","card[number]=1"]`, `["(hidden)","(hidden)"]`, "a text that contains a hidden field"},
		{"\ufeff" + `{"multiValueHEADERS":{"Cookie":["a"]}}`, `{"multiValueHEADERS":{"Cookie":"(hidden)"}}`, "a header in the body"},
		{`["{\"headers\":{\"Cookie\":1}}","<ns2:card>1"]`, `["(hidden)","(hidden)"]`, "a text that contains a hidden field"},
		{"\ufeff" + `{"headers":{}}`, "\ufeff" + `{"headers":{}}`, ""},
		{`plain text`, `plain text`, ""},
		{`{"discarded":true}`, `{"discarded":true}`, ""},
	} {
		if shown, hidden := rules.Body([]byte(c.body)); string(shown) != c.shown || strings.Join(hidden, ",") != c.hidden {
			t.Errorf("%s: shows %s and hides %q", c.body, shown, hidden)
		}
	}
	if shown, _ := (Rules{}).Body([]byte("\xff")); string(shown) != "\xff" {
		t.Errorf("without rules it shows %q", shown)
	}
	if shown, _ := (Rules{}).Body([]byte(`{"Headers":{"Authorization":"a"}}`)); string(shown) != `{"Headers":{"Authorization":"(hidden)"}}` {
		t.Errorf("without rules it shows %q", shown)
	}
}

// With \u escapes, each level of quoting adds only a few bytes. Reading all levels took time and memory for a whole body each.
func TestBody_reads_only_a_few_documents_that_quote_each_other(t *testing.T) {
	t.Parallel()
	escapePattern, body := strings.NewReplacer(`\`, `\u005c`, `"`, `\u0022`), `{"headers":{}}`
	for level := 1; level <= 20; level++ {
		body = `["` + escapePattern.Replace(body) + `"]`
		want := body
		if level > 3 {
			want = `["(hidden)"]`
		}
		if shown, _ := (Rules{}).Body([]byte(body)); string(shown) != want {
			t.Fatalf("at level %d it shows %s", level, shown)
		}
	}
}

func TestHeader(t *testing.T) {
	t.Parallel()
	for header, want := range map[[2]string]bool{
		{"x-tenant", "acme"}: true, {"Proxy-Authorization", "Basic"}: true, {"kwargsrepr", "{'card': '4111'}"}: true,
		{"x-holdfast-aside", `{"card":1}`}: true, {"x-holdfast-token", "m-1"}: false, {"kind", "card"}: false,
		{"x-holdfast-unreadable", "anything"}: true, {"args", "card : 4111"}: true,
		{"list", `[{"Authorization":"a"}]`}: true, {"baggage", "a=1,X-Tenant=acme"}: true,
		{"meta", `{"authorization":"a"}`}: true, {"x-death", `[{"queue":"orders.email"}]`}: false,
	} {
		if got := rules.Header(header[0], header[1], header[1]); got != want {
			t.Errorf("%q is hidden: %v", header, got)
		}
	}
	for name, want := range map[string]bool{"X-Tenant": true, "authorization": true, "queue": false} {
		if got := rules.Header("meta", []any{[]byte("a"), map[string]any{"inner": map[string]any{name: "password-reset"}}}, ""); got != want {
			t.Errorf("a table with %s is hidden: %v", name, got)
		}
	}
}

func TestHeader_ignores_the_case_of_a_name_with_the_prefix_of_Holdfast(t *testing.T) {
	t.Parallel()
	spellings := []string{"x-holdfast-foo", "x-holdfast-Foo", "X-Holdfast-Foo"}
	for _, rule := range spellings {
		for _, name := range spellings {
			if !New([]string{rule}, nil).Header(name, "a", "a") {
				t.Errorf("the rule %s does not hide %s", rule, name)
			}
		}
	}
}

// TestBody_never_shows_a_card puts one beside many kinds of neighbours.
func TestBody_never_shows_a_card(t *testing.T) {
	t.Parallel()
	parts := []string{`1`, `"a"`, `[]`, `{}`, `[[1],{"a":null}]`, `{"card":0}`, `"card:"`, `{"":{"":true}}`, `{`, `"`, strings.Repeat("[", 20000)}
	for _, before := range parts {
		for _, after := range parts {
			body := []byte(`[` + before + `, {"x":` + before + `,"card" : "s3cret" ,"y":` + after + `}]`)
			if shown, _ := rules.Body(body); bytes.Contains(shown, []byte("s3cret")) || json.Valid(body) && !json.Valid(shown) {
				t.Errorf("%.80s shows %.80s", body, shown)
			}
		}
	}
}
