package timetext

import (
	"strings"
	"testing"
	"time"
)

var now = time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)

func TestOneMomentInManySpellings(t *testing.T) {
	for _, text := range []string{
		"1d12h", "1,5 days", "36H", "36 hours ago", "P1DT720M", "yesterday", "2026-03-01 00:00", "2026-03-01T01:00:00+0100",
		"2026/03/01", "2026-3-1", "01.03.2026", "1.3.2026 0:00", "1772323200", "1772323200000", "2026-03-01 00:00:00,000 GMT",
	} {
		if at, ok := Time(text, now); !ok || now.Sub(at) != 36*time.Hour {
			t.Errorf("%q is %v", text, at)
		}
	}
}

func TestAnAmbiguousTextIsRefusedWithItsCause(t *testing.T) {
	for text, cause := range map[string]string{
		"30": "no unit", "1M": "minutes or months", "P1M": "minutes or months", "2 months": "differ in length", "1,500s": "thousands",
		"01/02/2026": "day or the month", "08:00": "neither the day", "2026-03-01 08:00 CST": "several offsets",
		"": "", "99999w": "",
	} {
		if _, ok := Time(text, now); ok || !strings.Contains(Ambiguity(text), cause) {
			t.Errorf("%q as a time: accepted %v, because %q", text, ok, Ambiguity(text))
		}
		if _, err := Duration(text); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q as a duration: %v", text, err)
		}
	}
	if _, ok := Time("-1h", now); ok {
		t.Error("a negative age is accepted")
	}
}

func FuzzTime(f *testing.F) {
	for _, text := range []string{"1d12h", "P1DT720M", "2026-03-01T01:00:00+0100", "-1.5h"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		Time(text, now)
		got, err := Duration(text)
		if want, goErr := time.ParseDuration(text); goErr == nil && (err != nil || got != want) {
			t.Errorf("%q is %v, %v, but Go reads %v", text, got, err, want)
		}
	})
}
