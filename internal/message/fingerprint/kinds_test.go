package fingerprint

import (
	"strings"
	"testing"
)

const nodeFrame = "\n    at save (/app/shop.js:8:29)"

func withAssignedCause(query, cause string) string {
	return "QueryError: failed: " + query + nodeFrame + " {\n  cause: error: " + cause + "\n      at /app/node_modules/pg/index.js:4:1\n}"
}

func TestID_tells_causes_apart_that_the_former_rules_merged(t *testing.T) {
	for _, pair := range [][2]string{
		{withAssignedCause("insert", "bad uuid"), withAssignedCause("insert", "bad integer")},
		{"No bean named 'mailer' available", "No bean named 'ledger' available"},
		{`Error: the "region" option is missing`, `Error: the "bucket" option is missing`},
		{"Error: bad call\nUnique failed on the fields: (`email`)" + nodeFrame, "Error: bad call\nUnique failed on the fields: (`slug`)" + nodeFrame},
		{"Error: too long" + nodeFrame + " {\n  column: 'city'\n}", "Error: too long" + nodeFrame + " {\n  column: 'zip'\n}"},
	} {
		former := ByRules(thirdRules, pair[0]).ID
		if ID(pair[0]) == ID(pair[1]) || !Selects([]string{former}, pair[1]) || !MayHaveMoved(pair[1]) {
			t.Errorf("%q and %q", Title(pair[0]), Title(pair[1]))
		}
	}
}

func TestID_ignores_data_that_the_former_rules_kept(t *testing.T) {
	for _, pair := range [][2]string{
		{withAssignedCause("($1)", "bad uuid"), withAssignedCause("($1), ($2)", "bad uuid")},
		{"no mailbox anna-lena@my-shop.example", "no mailbox bo@shop.example"},
		{"ValueError: cannot book {'id': 1, 'note': None} today", "ValueError: cannot book {'id': 2, 'note': 'a } b', 'tags': {'a': 1}} today"},
		{"IllegalStateException: refused Parcel(to=Anna Berg, paid=false)", "IllegalStateException: refused Parcel(to=Li Wei, paid=true)"},
		{"cannot ship Parcel[id=1, to=Address[city=Bonn]]", "cannot ship Parcel[id=2, to=Address[city=Graz]]"},
		{`no rate for {"id":"A-1","vat":null}`, `no rate for {"id":"A-2","vat":19}`},
	} {
		if ID(pair[0]) != ID(pair[1]) || ByRules(thirdRules, pair[0]).ID == ByRules(thirdRules, pair[1]).ID || !MayHaveMoved(pair[0]) {
			t.Errorf("%q and %q", Title(pair[0]), Title(pair[1]))
		}
	}
}

func TestID_stays_for_reports_and_values(t *testing.T) {
	for _, text := range []string{
		`the bank said {"id":7,"error":"no funds"}`, `HTTP 400 Bad Request: {"id":7,"type":"expired"}`,
		`the bank said Result(id=7, reason=no funds)`, `the bank raised BankError(id=7, kind=frozen)`,
		`bad input for order {'qty': 'too small', 'sku': 'too long'}`, `no user named 'anna'`, `task 'a81f' is gone`,
	} {
		if ID(text) != ByRules(thirdRules, text).ID {
			t.Errorf("%q is now %q", text, Title(text))
		}
	}
}

func TestShorten_keeps_the_groups_of_both_latest_rules(t *testing.T) {
	text := withAssignedCause(strings.Repeat("($1), ", 900), "bad uuid")
	for _, version := range []int{thirdRules, CurrentRules} {
		if got, want := ByRules(version, Shorten(text, 1500)), ByRules(version, text); got.ID != want.ID {
			t.Errorf("rules %d: %q, want %q", version, got.Title, want.Title)
		}
	}
}

func TestShortTitle_and_place(t *testing.T) {
	for title, want := range map[string][2]string{
		"core._core.ValidationError: field Invoice.qty: int — in book (a.py)": {"ValidationError: field Invoice.qty: int", "in book (a.py)"},
		"java.net.ConnectException: refused — causing shop.PayException: no":  {"ConnectException: refused", "causing PayException: no"},
		"#.errors.UniqueViolation: twice":                                     {"UniqueViolation: twice", ""},
		"binascii.Error: bad padding":                                         {"binascii.Error: bad padding", ""},
	} {
		if got := [2]string{ShortTitle(title), Place(title)}; got != want {
			t.Errorf("%q: %q", title, got)
		}
	}
}
