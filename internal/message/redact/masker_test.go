package redact

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

const customerJSON = `{"order":7712,"iban":"DE89370400440532013000","email":"eva.lind@example.com","card":4111111111111111,"salary":85000.50,` +
	`"person":{"name":"Jörg O'Müller","born":"1990-05-17","sex":"F","zip":"114 55","vip":true,"note":"do not ring"}}`

func maskerOf(body string) *Masker {
	m := New(nil, []string{"iban", "email", "card", "salary", "person"}).Masker()
	m.AddBody(&broker.Message{Body: []byte(body)})
	return m
}

// wantMasked takes texts with «» around what must be masked.
func wantMasked(t *testing.T, m *Masker, texts ...string) {
	t.Helper()
	for _, marked := range texts {
		parts := strings.Split(strings.ReplaceAll(marked, "»", "«"), "«")
		text := strings.Join(parts, "")
		for i := 1; i < len(parts); i += 2 {
			parts[i] = Mask
		}
		if got, want := m.Mask(text), strings.Join(parts, ""); got != want || m.Mask(got) != got {
			t.Errorf("%s\n got %s\nthen %s\nwant %s", text, got, m.Mask(got), want)
		}
	}
}

func TestMasker_finds_values_as_errors_print_them(t *testing.T) {
	wantMasked(t, maskerOf(customerJSON),
		`[parameters: (7712, '«DE89370400440532013000»', '«eva.lind@example.com»')]`,
		`Key (email)=(«EVA.LIND@EXAMPLE.COM») already exists`,
		`no account «DE89 3704 0044 0532 0130 00» or «ibanDE89370400440532013000»`,
		`input_value={'iban': '«DE893»...«13000»'}, card ****«1111» fails`,
		`GET /find?to=«eva.lind%40example.com»&n=«J%C3%B6rg+O%27M%C3%BCller»`,
		`"«J\u00f6rg O'M\u00fcller»" and \"«J\\u00F6rg O\\u0027M\\u00FCller»\"`,
		`b'«J\xc3\xb6rg O\'M\xc3\xbcller»', '«J\xf6rg»', "«J\303\266rg»", <p>«J&ouml;rg O&#39;M&#252;ller»</p>`,
		`cut «DE893» … «13000» here`,
		`bad:\n«Müller»\nend`,
		`«4.111111111111111e+15» or «4.111111111111111E15» or «4111-1111-1111-1111»`,
		`«85000.5» or Decimal('«85000.500»') or «85,000.50» or «85.000,50» or «8.50005e+04»`,
		`datetime.date(«1990, 5, 17») or «17.05.1990»`,
		`sex '«F»' in «11455»: «do not ring»`,
		"cannot read [«"+strings.Trim(fmt.Sprintf("%d", []byte(customerJSON)), "[]")+"»]",
		fmt.Sprintf("<Buffer« % x»>", customerJSON),
		"body «"+base64.RawStdEncoding.EncodeToString([]byte(customerJSON))+"»",
	)
}

func TestMasker_leaves_the_rest_of_a_trace(t *testing.T) {
	wantMasked(t, maskerOf(customerJSON),
		"order 7712 was not found: status 503\n\tat com.shop.Orders.pay(Orders.java:17)",
		`File "/app/pay.py", line 55, in f: name = person["name"]; {"email":"must be valid","vip":true}`)
}

func TestMasker_reads_each_kind_of_body(t *testing.T) {
	for _, body := range []string{
		`<o><person name="Lindgren"/></o>`, `<o><person><name>Lindgren</name></person></o>`, `person=Eva+Lindgren`, `{"person":"Lindgren"`,
		"\x81\xa6person\xa8Lindgren", `{"inner":"{\"person\":\"Lindgren\",\"state\":\"unknown\"}"}`, `{"error":"unknown: {'person': 'Lindgren'}"}`,
		`{"person":"Lindgren has an email: ask","error":"unknown email: none"}`, "\x81\xa6person\xc4\x08Lindgren",
		"\x00\x00\x00\x00\x07BLindgren\xff",
	} {
		wantMasked(t, maskerOf(body), "name «Lindgren» is unknown")
	}
}

func TestMasker_guesses_if_the_body_is_unreadable(t *testing.T) {
	wantMasked(t, maskerOf("\x9f\x00\xe3\x11"),
		`status 422: can't pay «DE89 3704 0044» for «'Eva Lind'», person=«Lind», «eva@example.com»`,
		`File "/app/pay.py", line 55: {"name": «"Eva"»}`)
}

func TestMasker_masks_everything_if_there_are_too_many_values(t *testing.T) {
	wantMasked(t, maskerOf(`{"person":"`+strings.Repeat("ab ", maxWords+2)+`Lind"}`), "«no Lind»")
	if got := maskerOf(customerJSON).Mask(strings.Repeat("a ", maxTextBytes)); got != Mask {
		t.Errorf("%d bytes of a long text are left", len(got))
	}
}

func FuzzMasker(f *testing.F) {
	f.Add(customerJSON, `\xc3\u00f6%4&amp;<iban`)
	f.Add("\xff\x00", `iban=('a "b": 1`)
	f.Fuzz(func(t *testing.T, body, text string) {
		m := maskerOf(body)
		m.AddHeader("x-error", text)
		m.AddHeader("x-token", "s3cretvalue")
		if got := m.Mask(text + " s3cretvalue " + text); strings.Contains(got, "s3cretvalue") {
			t.Error(got)
		}
	})
}

func TestMasker_leaves_what_only_resembles_a_part_of_a_value(t *testing.T) {
	m := New(nil, []string{"iban", "email", "pin"}).Masker()
	m.AddBody(&broker.Message{Body: []byte(`{"iban":"DE89 3704 0504 0532 0130 00","email":"ada@mail.example.org","pin":"0731"}`)})
	for text, want := range map[string]string{
		"504 Server Error":             "504 Server Error",
		"status 504":                   "status 504",
		"rejected, from shipping.mail": "rejected, from shipping.mail",
		"block 0504 is wrong":          "block (hidden) is wrong",
		"got 3704 504 there":           "got (hidden) there",
		"ends in ...504":               "ends in ...(hidden)",
		"no user ada@mail.exam":        "no user (hidden)",
		"731 is wrong":                 "(hidden) is wrong",
	} {
		if got := m.Mask(text); got != want {
			t.Errorf("%q is masked as %q", text, got)
		}
	}
}
