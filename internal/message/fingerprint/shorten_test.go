package fingerprint

import (
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestExcerpt_and_CauseWithin_keep_the_failing_line_and_the_exception(t *testing.T) {
	for _, file := range []string{"/v/site-packages/flask/app.py", "/app/layers.py"} {
		text := "Traceback (most recent call last):\n" + strings.Repeat("  File \""+file+"\", line 1, in run\n    step()\n", 20) +
			"  File \"shop.py\", line 2, in pay\n    rates[code]\nKeyError: 'SEK'"
		for _, got := range []string{Excerpt(text, 8), CauseWithin(text, 512)} {
			if len(got) > 512 || !strings.Contains(got, "rates[code]") || !strings.Contains(got, "'SEK'") || strings.Contains(got, "flask") {
				t.Errorf("%s: got %s", file, got)
			}
		}
	}
}

// deepTraces have the application's frames between those of a driver and of a framework.
func deepTraces(message string) map[string]string {
	deep := func(library, own string) string {
		return strings.Repeat(library, 60) + own + strings.Repeat(library, 60)
	}
	java := "a.DataException: " + message + "\n" + deep("\tat org.hibernate.Session.flush(Session.java:1)\n", "\tat shop.Repo.save(Repo.java:41)\n\tat shop.Pay.book(Pay.java:42)\n")
	node := "Error: " + message + "\n" + deep("    at run (/app/node_modules/knex/run.js:1:1)\n", "    at save (/app/repo.js:41:1)\n    at async book (/app/pay.js:42:1)\n")
	return map[string]string{
		"Python": "Traceback (most recent call last):\n" + deep("  File \"/v/site-packages/orm/run.py\", line 1, in run\n    step()\n    ^^^^^^\n",
			"  File \"/app/pay.py\", line 42, in book\n    save()\n  File \"/app/repo.py\", line 41, in save\n    db.commit()\n") +
			"  File \"lib/orm/_cy.py\", line 5, in orm._cy.Result.one\nDataError: " + message,
		"Java":         java,
		"Java, caused": "a.ServletException: failed\n" + deep("\tat org.apache.Valve.invoke(Valve.java:1)\n", "") + "Caused by: " + java,
		"Java in JSON": `{"status":500,"trace":` + strconv.Quote(java) + "}",
		"Node":         node,
		"Node in HTML": "<!DOCTYPE html>\n<pre>" + strings.NewReplacer("\n", "<br>", "  ", " &nbsp;").Replace(node) + "</pre>",
		".NET": "System.DataException: " + message + "\r\n" + deep("   at Unlisted.Orm.Session.Flush(Int32 n)\r\n--- End of stack trace from previous location ---\r\n",
			"   at Shop.Repo.save() in /src/Repo.cs:line 41\r\n   at Shop.Pay.book() in /src/Pay.cs:line 42\r\n"),
		"Go": "panic: " + message + "\n\ngoroutine 7 [running]:\nshop.recovered()\n\t/app/recover.go:9 +0x1\npanic({0x1})\n\t/go/src/runtime/panic.go:1 +0x1\n" +
			deep("gorm.io/gorm.(*DB).Run(0x1)\n\t/go/pkg/mod/gorm.io/gorm@v1.0.0/run.go:1 +0x1\n", "shop.save(...)\n\t/app/repo.go:41\nshop.book(0x1)\n\t/app/pay.go:42 +0x1\n"),
	}
}

func TestShorten_keeps_the_frames_of_the_application_and_the_groups(t *testing.T) {
	const prefix = "HTTP 502 Bad Gateway: "
	for _, message := range []string{"too long", `too long "` + strings.Repeat("é", 900) + `" for phone "` + strings.Repeat("x", 900) + `"`} {
		for name, text := range deepTraces(message) {
			for _, c := range []struct{ whole, short, first, second string }{
				{text, Shorten(text, 2048), cut(text, 2048), cut(text, 2048)},
				{text, Shorten(Shorten(text, 2048), 1500), cut(text, 2048), cut(text, 2048)},
				{prefix + text, prefix + ShortenOutput(prefix, text, 1900), prefix + text, prefix + keepEndsAndCause(text, 1900)},
			} {
				body, _ := cutRecordedTitles(c.short)
				for _, want := range []string{"too long", "save", "41", "book", "42", foldedFramesMark} {
					if !strings.Contains(body, want) || !strings.Contains(Excerpt(c.short, 18), want) || len(c.short) > 2048 {
						t.Fatalf("%s lacks %q, or is too long:\n%s", name, want, c.short)
					}
				}
				if got, want := titlesOf(c.short, c.short, c.short), titlesOf(c.first, c.second, c.whole); got != want {
					t.Errorf("%s has the titles %s\nwant %s", name, got, want)
				}
			}
		}
	}
}

func TestShorten_keeps_the_answer_in_the_error_of_an_HTTP_client(t *testing.T) {
	text := "AxiosError: failed\n    at ship (/app/ship.js:1:1) {\n  config: {\n    data: 'client_secret=x',\n" + strings.Repeat("    silentJSONParsing: true,\n", 200) +
		"  },\n  response: {\n    data: {\n      reason: 'no such postcode'\n    }\n  }\n}"
	if got := Excerpt(Shorten(text, 2048), 18); !strings.Contains(got, "no such postcode") || containsAny(got, "silent", "secret") {
		t.Errorf("got %s", got)
	}
}

func FuzzShorten(f *testing.F) {
	for _, text := range deepTraces("no") {
		f.Add(Shorten(text, 2048), 450)
	}
	for _, texts := range structures {
		f.Add(texts[0], 10)
	}
	f.Fuzz(func(t *testing.T, text string, n int) {
		if got := Shorten(text, n); len(got) > max(n, 0) || utf8.ValidString(text) && !utf8.ValidString(got) {
			t.Errorf("in %d bytes: %q", n, got)
		}
		long := strings.Repeat(validText(Excerpt(text, 8)+text), 3)
		if got := ShortenOutput("", long, 1500); len(got) > 1500 || ID(got) != ID(long) {
			t.Errorf("%q has the title %q, want %q", got, Title(got), Title(long))
		}
	})
}

func BenchmarkShortenOutput(b *testing.B) {
	text := deepTraces("too long")["Java, caused"]
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		ShortenOutput("", text, 1900)
	}
}
