package timetext

import (
	"testing"
	"time"
)

func FuzzTime(f *testing.F) {
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)
	for _, text := range []string{"1d12h", "1,5 days", "36H", "P1DT720M", "yesterday", "2026-03-01 00:00", "2026-03-01T01:00:00+0100"} {
		if at, ok := Time(text, now); !ok || now.Sub(at) != 36*time.Hour {
			f.Errorf("%q is %v", text, at)
		}
		f.Add(text)
	}
	for _, text := range []string{"", "30", "1M", "P1M", "1,500s", "-1h", "99999w", "01/02/2026"} {
		if _, ok := Time(text, now); ok {
			f.Errorf("%q is accepted", text)
		}
	}
	f.Fuzz(func(_ *testing.T, text string) { Time(text, now) })
}
