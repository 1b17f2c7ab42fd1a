package failures

import (
	"io"
	"testing"
)

func TestAPlanWaitsUntilTheOldReleaseIsGone(t *testing.T) {
	var w releaseWatch
	step := func(want string, err error, running ...string) {
		t.Helper()
		w.observe(running, err, "v1")
		if got, _ := w.verdict("orders"); got != want {
			t.Errorf("with %q, the new release is %q, not %q", running, got, want)
		}
	}
	step("", nil, "v2")
	step("", nil)
	step("", nil, "v1")
	step("", nil, "", "v3")
	step("v3", nil, "v3")
	w.Announced = "v3"
	step("", nil, "v2", "v3")
	step("", io.EOF)
	step("v3", nil, "")
}
