package consumecmd

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestTextLog_has_each_trace_once_unless_it_is_for_debugging(t *testing.T) {
	const trace = "Traceback (most recent call last):\n  File \"shop.py\", line 7, in handle\n    rate = RATES[country]\n%s"
	for level, want := range map[slog.Level]int{slog.LevelInfo: 2, slog.LevelDebug: 4} {
		var out strings.Builder
		logger := slog.New(newTextLog(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: level}))).With("release", "1")
		for _, raised := range []string{"TaxError: no rate for order 17", "TaxError: no rate for order 18", "OSError: disk full", "OSError: disk full"} {
			logger.Warn("holdfast: held", "queue", "orders", "error", fmt.Sprintf(trace, raised))
		}
		if got := out.String(); strings.Count(got, "RATES[country]") != want || !strings.Contains(got, "no rate for order 18") {
			t.Errorf("at level %s, want %d traces:\n%s", level, want, got)
		}
	}
}
