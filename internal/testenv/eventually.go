package testenv

import (
	"testing"
	"time"
)

// Eventually calls ok every 10 ms until it returns true. If that takes longer than within, it fails the test and says
// what did not happen. Use it in place of a sleep, to wait for something that gives no signal.
func Eventually(t testing.TB, within time.Duration, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(within)
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("not within %v: %s", within, what)
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}
