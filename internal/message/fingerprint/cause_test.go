package fingerprint

import (
	"slices"
	"strings"
	"testing"
)

const pythonFrame = "Traceback (most recent call last):\n  File \"/app/shop.py\", line 2, in pay\n    rates[code]\n"

var titles = map[string]string{
	"the worker said park: KeyError: 'amount'": "KeyError: 'amount'",
	"expired at Tue, 03 Mar 2026 10:00:00 GMT": "expired at #",
	"closed by 10.0.0.1 port 50123":            "closed by # port #",
	"订单4711已取消":                                "订单#已取消",
	"商品「緑茶」がありません":                             "商品#がありません",
	Named("api v2\nis down", "order 7"):        "api v2 is down",
	pythonFrame + "KeyError: 'SEK'":            "KeyError: no entry for # — in pay (shop.py): rates[code]",
	pythonFrame + "ValueError: no\n\nThe above exception was the direct cause of the following exception:\n\n" + pythonFrame + "Failed: 7": "ValueError: no — in pay (shop.py): rates[code]",
	"ValidationError: 2 validation errors for Order\nlines.3.due\n  Field required [type=missing, input_value={}]":                         "ValidationError: field Order.lines.due: missing",
	`HTTP 422 Unprocessable Entity: {"detail":[{"type":"int_parsing","loc":["body","age"]}]}`:                                              "HTTP 422 Unprocessable Entity: field body.age: int_parsing",
	"panic: boom\n\ngoroutine 1 [running]:\nstrings.Repeat()\n\t/go/strings.go:1\nshop/pay.(*Bank).Charge.func2(0x1)\n\t/app/pay.go:9":     "panic: boom — in pay.(*Bank).Charge",
	"a.BException: no\n\tat java.base/java.util.Optional.get(Optional.java:1)\n\tat shop.Pay.lambda$run$3(Pay.java:2)":                     "a.BException: no — in Pay.run",
	"System.FormatException: no\r\n   at System.Int32.Parse(String s)\r\n   at Shop.Pay.<Run>d__4.MoveNext() in C:\\Pay.cs:line 3":         "System.FormatException: no — in Pay.Run",
	"Error: no\n    at f (/app/node_modules/x/x.js:1:1)\n    at async Shop.pay (/app/shop.js:2:2)":                                         "Error: no — in pay (shop.js)",
	"Error: connect ECONNREFUSED 10.0.0.1:5432\n    at pay (/app/shop.js:2:2)":                                                             "Error: connect ECONNREFUSED #:5432",
	"Exception: no in /app/vendor/x.php:3\nStack trace:\n#0 /app/Pay.php(7): f()\n#1 /app/run.php(2): App\\Pay->run()":                     "Exception: no — in Pay->run (Pay.php)",
	"/app/pay.rb:3:in 'Pay#run': no (RuntimeError)\n\tfrom /app/main.rb:1:in '<main>'":                                                     "no (RuntimeError) — in run (pay.rb)",
}

func TestTitle_says_what_and_where(t *testing.T) {
	for text, want := range titles {
		if got := Title(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
		if !Selects([]string{ByRules(firstRules, text).ID}, text) {
			t.Errorf("%q: its former id does not select it", text)
		}
		if short := "a\n[…]\n" + latestRules.read(text).summary(512) + "\n[…]\nb"; !Of(text).Exact && Title(short) != want {
			t.Errorf("%q: shortened, it has the title %q", text, Title(short))
		}
	}
}

func TestJoin(t *testing.T) {
	for _, c := range []struct {
		format, values string
		joined         bool
	}{
		{"order #: tenant * is suspended", "acme|globex|Harbour Bakery", true},
		{"sync *: permission denied", "acme|globex|hooli|Bank of Lagos|Blue Sky Ltd.", true},
		{"booking * is closed", "#|ABCDEF", true},
		{"客户*的余额不足", "张三|李四|王小明|马超|华联超市", true},
		{"订单处理请求*请稍后再试", "超时|超限|繁忙|冲突", false},
		{"Error: Invalid argument: * — in pay", "see note|n/a|ask us|none", true},
		{"Error: Invalid argument: * — in pay", "vat|zip|iban|note|sku", false},
		{"tenant * is suspended", "acme|globex", false},
		{"the bank answered *", "404|500|503", false},
		{`column "*" does not exist`, "vat|zip|iban|note|sku", false},
		{"* is required", "vat|zip|iban|note|sku", false},
		{"* # not found", "coupon|plan|shop|tariff|route", false},
		{"the card was *", "declined|blocked|revoked", false},
		{"charge order: *", "deadlock|overflow|fraud", false},
	} {
		var all []string
		for value := range strings.SplitSeq(c.values, "|") {
			all = append(all, strings.Replace(c.format, "*", value, 1))
		}
		got, want := Join(all), Pattern(strings.Replace(c.format, "*", "#", 1))
		for _, title := range all {
			if c.joined && (got[title] != want || !Selects([]string{want.ID()}, title)) || !c.joined && got[title] != "" {
				t.Errorf("%q has the pattern %q", title, got[title])
			}
		}
	}
}

func TestStockPageHint(t *testing.T) {
	for page, want := range map[string]string{
		"Internal Server Error": "FastAPI",
		"<!DOCTYPE html>\n<html>\n<pre>Internal Server Error</pre>":                          "Express",
		"<!doctype html>\n<title>Server Error (500)</title>\n<p></p>":                        "Django",
		`{"statusCode":500,"message":"Internal server error"}`:                               "NestJS",
		`{"timestamp":"2026-01-01","status":500,"error":"Internal Server Error","path":"/"}`: "Spring",
		"card declined": "",
	} {
		if got := StockPageHint(Title("HTTP 500 Internal Server Error: " + page)); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q has the hint %q", page, got)
		}
	}
}

func TestStockPageHint_imports_what_it_uses(t *testing.T) {
	for _, p := range stockPages {
		for use, imported := range map[string]string{
			"traceback.": "import traceback", "PlainTextResponse(": "import PlainTextResponse",
			"HttpResponseServerError(": "import HttpResponseServerError", "inspect(": "node:util",
		} {
			if strings.Contains(p.fix, use) && !strings.Contains(p.fix, imported) {
				t.Errorf("%q is missing from\n%s", imported, p.fix)
			}
		}
	}
}

func FuzzJoin(f *testing.F) {
	for text := range titles {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for title, p := range Join([]string{Title(text), Title("x " + text), Title("Y " + text), ByRules(firstRules, text).Title}) {
			if !slices.Contains(Patterns(title), p) {
				t.Errorf("%q does not fit %q", title, p)
			}
		}
	})
}
