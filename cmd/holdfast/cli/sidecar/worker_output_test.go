//go:build unix

package sidecar

import (
	"strings"
	"testing"
)

func TestWorker_verdict_may_follow_output_without_a_line_break(t *testing.T) {
	t.Parallel()
	c := newWorkerFixture(t, `printf loading; ready
		while next; do
			echo "log {\"planned\":$(say done)}"
			printf '{"percent":50} {...'; say park ',"error":"a {\"b\"}"'
		done`)
	c.wants("x", "park", `a {"b"}`)
	c.await("log", "stdout=loading")
	c.await("log", `50} {..."`)
}

func TestWorker_raw_output_is_unchanged_and_still_explains_a_crash(t *testing.T) {
	t.Parallel()
	var rawOutput strings.Builder
	c := newWorkerFixtureWith(t, `ready; next; printf '%040000d\n{"level":"error"}\n' 0 >&2; exit 3`, func(w *Workers) { w.cfg.RawOutput = &rawOutput })
	c.wants("x", "retry", `{"level":"error"}`)
	c.stop()
	if !strings.HasPrefix(rawOutput.String(), strings.Repeat("0", 40000)+"\n{\"level\":\"error\"}\n") || strings.Contains(c.read("log"), "stderr=") {
		t.Errorf("the raw output has %d bytes", rawOutput.Len())
	}
}
