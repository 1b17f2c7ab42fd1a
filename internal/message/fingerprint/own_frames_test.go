package fingerprint

import (
	"slices"
	"testing"
)

func TestOwnFramesLeaveOutLibraries(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		text string
		want []Frame
	}{
		"python": {
			"Traceback (most recent call last):\n  File \"/usr/lib/python3.11/site-packages/flask/app.py\", line 9, in run\n    go()\n" +
				"  File \"/srv/shop/checkout.py\", line 41, in handle\n    with_tax(o)\n  File \"/srv/shop/tax.py\", line 17, in with_tax\n    raise TaxError(o)\nTaxError: no rate",
			[]Frame{{"with_tax", "shop/tax.py:17"}, {"handle", "shop/checkout.py:41"}},
		},
		"node": {
			"TypeError: x is undefined\n    at total (/app/src/cart.js:12:9)\n    at /app/src/index.js:4:3\n    at Layer.handle (/app/node_modules/express/layer.js:95:5)",
			[]Frame{{"total", "src/cart.js:12:9"}, {"", "src/index.js:4:3"}},
		},
		"java, with a cause": {
			"java.lang.RuntimeException: failed\n\tat com.shop.app.Listener.on(Listener.java:30)\nCaused by: java.lang.NullPointerException\n" +
				"\tat java.util.Objects.requireNonNull(Objects.java:1)\n\tat com.shop.app.Tax.rate(Tax.java:17)\n\t... 1 more",
			[]Frame{{"Tax.rate", "Tax.java:17"}, {"Listener.on", "Listener.java:30"}},
		},
		".net": {
			"System.FormatException: bad\n   at System.Number.Parse(String s)\n   at Shop.Tax.Rate(Order o) in C:\\src\\Shop\\Tax.cs:line 17",
			[]Frame{{"Tax.Rate", "Shop/Tax.cs:17"}},
		},
		"go": {
			"panic: runtime error: index out of range\n\ngoroutine 7 [running]:\nmain.rate(0x1)\n\t/src/shop/tax.go:17 +0x1d\nruntime.goexit()\n\t/usr/local/go/src/runtime/asm.s:1 +0x1",
			[]Frame{{"main.rate", "shop/tax.go:17"}},
		},
		"ruby":     {"/app/tax.rb:17:in `rate': no rate (KeyError)\n\tfrom /gems/sidekiq/job.rb:3:in `run'", []Frame{{"rate", "tax.rb"}}},
		"no trace": {"the bank answered 400", nil},
	} {
		if got := OwnFrames(c.text, 4); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
