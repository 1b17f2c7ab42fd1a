package sidecar

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// keptText is what an error keeps of the output.
func keptText(e *excerpt) string {
	_, text, _ := strings.Cut(withOutput(errors.New("the worker said park"), e.text()).Error(), ": ")
	return text
}

func TestExcerpt(t *testing.T) {
	t.Parallel()
	const first, last = "Traceback (most recent call last):\n", "\nKeyError: vat_id"
	for name, c := range map[string]struct {
		said string
		want string // all of it; otherwise first, the mark and last
	}{
		"nothing":           {"", ""},
		"white space":       {" \n\t", ""},
		"short":             {" no such customer\n", "no such customer"},
		"bytes that are no": {"a\xffb", "a\ufffdb"},
		"as long as may be": {strings.Repeat("x", maxOutputInError), strings.Repeat("x", maxOutputInError)},
		"one byte more":     {first + strings.Repeat("x", maxOutputInError-len(first+last)+1) + last, ""},
		"long":              {first + strings.Repeat("x", 1<<20) + last, ""},
		"long, of 4 bytes":  {first + strings.Repeat("𝄞", 5000) + last, ""},
		"and one off":       {first + "x" + strings.Repeat("𝄞", 5000) + last, ""},
		"no text at all":    {first + strings.Repeat("a\xff", 5000) + last, ""},
	} {
		for _, size := range []int{1, 7, 4096, 1 << 21} { // of a write
			var e excerpt
			for rest := c.said; rest != ""; {
				n, _ := e.Write([]byte(rest[:min(size, len(rest))]))
				rest = rest[n:]
			}
			got := keptText(&e)
			cut := strings.HasPrefix(got, first) && strings.Contains(got, "\n[…]\n") && strings.HasSuffix(got, last)
			if len(got) > maxOutputInError || !utf8.ValidString(got) || got != c.want && (c.want != "" || !cut) {
				t.Errorf("%s, by %d: %d bytes: %.60q … %q", name, size, len(got), got, got[max(len(got)-30, 0):])
			}
		}
	}
}

func TestExcerpt_keeps_the_line_that_names_the_cause(t *testing.T) {
	t.Parallel()
	const refused, unique = "java.net.ConnectException: Connection refused", "IntegrityError: duplicate key in orders"
	frames := strings.Repeat("\tat java.base/java.net.Socket.connect(Socket.java:633)\n", 100)
	const python = "Traceback (most recent call last):\n  File \"shop.py\", line 2, in charge\n"
	for pad := range 1000 { // moves the line across the cut
		outer := "java.lang.RuntimeException: order " + strings.Repeat("1", pad) + "\n\tat Shop.charge(Shop.java:2)\n"
		java := outer + "Caused by: " + refused + "\n" + frames
		for said, want := range map[string]string{
			java: refused,
			outer + frames + "Caused by: java.io.IOException: no\n" + frames + "Caused by: " + refused + "\n" + frames: refused,
			`{"trace":` + strconv.Quote(java) + "}": refused,
			"Traceback (most recent call last):\n" + strings.Repeat("  File \"shop.py\", line 2, in charge\n", 50) +
				unique + "\n[SQL: " + strings.Repeat("x", 500+pad) + "]": unique,
			python + "KeyError: " + strings.Repeat("1", pad) + "\n\nDuring handling of the above exception, another exception occurred:\n\n" +
				python + unique + "\n[SQL: " + strings.Repeat("x", 2000) + "]": unique,
		} {
			var e excerpt
			_, _ = e.Write([]byte(said))
			if got := keptText(&e); fingerprint.Line(got) != want || len(got) > maxOutputInError {
				t.Fatalf("%.40q, padded by %d: %d bytes with the cause %q, want %q", said, pad, len(got), fingerprint.Line(got), want)
			}
		}
	}
}

func TestALongTraceKeepsTheCommandsOfTheInbox(t *testing.T) {
	flags := " --consumer 'billing' --queue 'orders.billing' --queue 'orders.loyalty-points' --type 'order.placed' --type 'order.refunded'`"
	same, different := "`holdfast inbox same"+flags, "`holdfast inbox different"+flags
	trace := "Traceback (most recent call last):\n" + strings.Repeat("  File \"/app/billing.py\", line 9, in bill\n    once()\n", 60) +
		"psycopg.DatabaseError: " + errortext.OtherPlace + strings.Repeat(". Inbox", 40) + same + " or " + different + strings.Repeat(". Held", 40) + "\nCONTEXT: once"
	cut, _ := errortext.Cut(trace, errortext.MaxText)
	for _, text := range []string{withOutput(errors.New("500"), trace).Error(), cut} {
		if !strings.Contains(text, same) || !strings.Contains(text, different) {
			t.Errorf("a command is cut: %s", text)
		}
	}
}
