package fingerprint

import (
	"strings"
	"testing"
)

func javaTrace(line string, methods ...string) string {
	return line + "\n\tat " + strings.Join(methods, "(A.java:1)\n\tat ") + "(A.java:1)"
}

func exceptionGroup(lines ...string) string {
	const member = "    | Traceback (most recent call last):\n    |   File \"/app/a.py\", line 1, in ship\n    |     raise e\n    | "
	return "  | ExceptionGroup: tasks\n  +-+---------------- 1 ----------------\n" + member +
		strings.Join(lines, "\n    +---------------- 2 ----------------\n"+member) + "\n    +------------------------------------"
}

func aggregateError(lines ...string) string {
	const frame = "\n        at ship (/app/a.js:1:1),\n"
	return "[AggregateError: all failed] {\n  [errors]: [\n    " + strings.Join(lines, frame+"    ") + frame + "  ]\n}"
}

// structures has the texts of each title.
var structures = map[string][]string{
	"a.GoneException: no — in Db.one ← Tariffs.find": {
		javaTrace("a.GoneException: no", "java.util.Optional.get", "shop.Db.one", "shop.Tariffs.find"),
		javaTrace("a.GoneException: no", "shop.Db.one", "shop.Db.one", "jdk.proxy2.$Proxy9.one", "shop.Tariffs.lambda$find$1", "shop.Tariffs.find"),
	},
	"a.GoneException: no — in P.a ← P.b ← P.c ← Pay.run": {
		javaTrace("a.GoneException: no", "org.rare.P.a", "org.rare.P.b", "org.rare.P.c", "org.rare.P.d", "com.shop.Pay.run", "com.shop.Pay.main"),
	},
	"a.GoneException: no — in Pay.run, raised as TariffException": {
		javaTrace("shop.TariffException: for Acme", "shop.Pay.run") + "\nCaused by: " + javaTrace("a.GoneException: no", "java.util.Optional.get"),
	},
	"java.lang.NullPointerException — in Price.of": {
		javaTrace("java.lang.NullPointerException", "shop.Price.of", "shop.Pay.run"),
		javaTrace("java.lang.NullPointerException", "shop.Price.of", "shop.Refund.run"),
	},
	"DataError: no — in save (repo.py): db.commit() ← book (pay.py)": {deepTraces("no")["Python"]},
	"System.DataException: no — in Repo.save ← Pay.book":             {deepTraces("no")[".NET"]},
	"panic: no — in shop.save ← shop.book":                           {deepTraces("no")["Go"]},
	"AError: box #; BError: no — in ship (a.py)": {
		exceptionGroup("AError: box 1", "BError: no"), exceptionGroup("BError: no", "AError: box 2", "AError: box 3"),
	},
	"AError: box #; BError: no — in ship (a.js)": {
		aggregateError("AError: box 1", "BError: no"), aggregateError("BError: no", "AError: box 2", "AError: box 3"),
	},
	"Invalid: city: is empty, zip: too long": {"Invalid: zip: too long, city: is empty", "Invalid: city: is empty, zip: too long, zip: too long"},
	"{'lines': {#: {'sku': ['Not valid.']}}}": {
		"{'lines': {0: {'sku': ['Not valid.']}}}", "{'lines': {1: {'sku': ['Not valid.']}, 4: {'sku': ['Not valid.']}}}",
	},
	"invalid: field age: min; field lines.sku: missing": {
		`[{"path":["lines",1,"sku"],"code":"missing"},{"code":"min","path":["age"],"input":{"type":"card"}}]`,
		`[{ field: 'age', rule: 'min' }, { field: 'lines[0].sku', rule: 'missing' }, { field: 'lines[3].sku', rule: 'missing' }]`,
	},
	"Error: failed: -- A: empty -- B: long":        {"Error: failed:\n -- B: long\n -- A: empty", "Error: failed:\n -- A: empty\n -- B: long\n -- A: empty"},
	"we tried, and it failed (line: #, column: #)": {"we tried, and it failed (line: 1, column: 2)"},
}

func TestTitle_goes_by_structure(t *testing.T) {
	for want, texts := range structures {
		for _, text := range texts {
			if got := Title(text); got != want {
				t.Errorf("%.200q: got %q, want %q", text, got, want)
			}
			if former := ByRules(secondRules, text); !Selects([]string{former.ID}, text) || former.Title != want && !MayHaveMoved(text) {
				t.Errorf("%.200q has lost its former group", text)
			}
		}
	}
}

func TestSameGroup_allows_for_the_frames_that_a_former_release_has_cut(t *testing.T) {
	text := deepTraces("no")["Java"]
	short := ShortenOutput("", text, 1900)
	if !SameGroup(keepEndsAndCause(text, 1900), short) {
		t.Error("an upgrade changes the cause")
	}
	if SameGroup(short, strings.ReplaceAll(short, "book", "refund")) {
		t.Error("another caller is the same cause")
	}
}
