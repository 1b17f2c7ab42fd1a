package broker

import (
	"reflect"
	"testing"
	"time"
)

// FuzzReadCapture gives every field a value that somebody else chose: as text, as bytes or as a number. What is believed
// must keep its bounds, and must read the same once a copy carried it on.
func FuzzReadCapture(f *testing.F) {
	f.Add("id", "1", int64(0), int64(0), "verdict", "text", "2026-01-02T03:04:05Z", "3", int64(1500), byte(0))
	f.Add("", "-1", int64(-1), int64(1)<<40, "because", "\x00", "yesterday", "99999999999999999999", int64(-1), byte(255))
	f.Fuzz(func(t *testing.T, id, attempt string, lap, crashes int64, reason, text, at, failures string, wait int64, as byte) {
		headers := map[string]any{
			HeaderVersion: int64(captureVersion), HeaderID: id, HeaderAttempt: attempt, HeaderLap: lap, HeaderCrashes: crashes,
			HeaderReason: reason, HeaderError: text, HeaderCause: text, HeaderFirstError: text, HeaderErrorSHA256: id,
			HeaderExchange: text, HeaderKey: text, HeaderQueue: "orders", HeaderFirstFailedAt: at, HeaderFailedAt: at,
			HeaderFailures: failures, HeaderWait: wait, HeaderHost: text, HeaderType: text, HeaderRelease: text, HeaderToken: text, HeaderTrace: text,
		}
		if as&1 != 0 {
			headers[HeaderID], headers[HeaderAttempt], headers[HeaderError] = []byte(id), []byte(attempt), []byte(text)
		}
		if as&2 != 0 {
			headers[HeaderLap], headers[HeaderFirstFailedAt] = nil, lap
		}
		if as&4 != 0 {
			delete(headers, HeaderWait)
		}
		get := func(name string) (any, bool) { v, ok := headers[name]; return v, ok }
		c, err := ReadCapture(get, "orders")
		if err != nil || c == nil {
			return
		}
		if !inBounds(c) {
			t.Fatalf("believed: %+v", c)
		}
		clear(headers)
		c.Each(func(name string, v any) { headers[name] = v })
		again, err := ReadCapture(get, "orders")
		if err != nil {
			t.Fatalf("a copy's capture is not believed: %v\n%+v", err, c)
		}
		clear(headers)
		c.EachText(func(name, v string) { headers[name] = v })
		if fromText, err := ReadCapture(get, "orders"); err != nil || !reflect.DeepEqual(fromText, again) {
			t.Errorf("as text it reads %+v (%v), not %+v", fromText, err, again)
		}
		for _, read := range []*Capture{c, again} { // an instant has more than one form
			read.FirstFailedAt, read.FailedAt = read.FirstFailedAt.UTC().Truncate(time.Second), read.FailedAt.UTC().Truncate(time.Second)
		}
		if !reflect.DeepEqual(again, c) {
			t.Errorf("read %+v,\nthen %+v", c, again)
		}
	})
}

func inBounds(c *Capture) bool {
	return c.Attempt > 0 && min(c.Lap, c.Crashes, c.Failures) >= 0 && c.Wait >= 0 && c.Wait <= maxWait && len(c.Error) <= maxText
}
