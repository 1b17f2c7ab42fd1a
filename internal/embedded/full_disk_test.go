//go:build darwin || freebsd || linux

package embedded

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestShared_restarts_a_server_that_was_started_on_a_nearly_full_disk(t *testing.T) {
	t.Parallel()
	s, err := Share(t.Context(), t.TempDir(), Options{maxStore: 100_000})
	must(t, err)
	defer s.Close()
	s.mu.Lock()
	s.options.maxStore = 0 // somebody has made room
	s.mu.Unlock()
	nc, err := nats.Connect("", nats.InProcessServer(s), nats.ReconnectWait(10*time.Millisecond), nats.MaxReconnects(-1))
	must(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	must(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "LARGE", Subjects: []string{"large"}})
	must(t, err)

	confirmed := uint64(0)
	publish := func() bool {
		if _, err := js.Publish(t.Context(), "large", make([]byte, 60_000)); err != nil {
			return false
		}
		confirmed++
		return true
	}
	for publish() {
		if confirmed == 5 {
			t.Fatal("the server has no limit")
		}
	}
	testenv.Eventually(t, time.Minute, "a publish succeeds again", publish)
	info, err := stream.Info(t.Context())
	must(t, err)
	if info.State.Msgs < confirmed {
		t.Errorf("it has %d of %d confirmed messages", info.State.Msgs, confirmed)
	}
}

func TestLimitWouldRise_only_if_the_disk_has_gained_room(t *testing.T) {
	t.Parallel()
	const mb, gb = 1 << 20, 1 << 30
	for name, c := range map[string]struct {
		limit, used, free int64
		want              bool
	}{
		"as at the start":      {75 * gb, 75 * gb, 25 * gb, false},
		"a little more":        {75 * gb, 75 * gb, 26 * gb, false},
		"consumed since":       {75 * gb, 10 * gb, 90 * gb, false},
		"a larger disk":        {75 * gb, 75 * gb, 125 * gb, true},
		"small, and unchanged": {9 * mb, 9 * mb, 4 * mb, false},
		"small, and cleared":   {9 * mb, 9 * mb, gb, true},
	} {
		if got := limitWouldRise(c.limit, c.used, c.free); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestNextRestartWait_grows_while_the_fault_comes_back(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ last, workedFor, want time.Duration }{
		{0, 0, time.Second},
		{time.Second, time.Minute, 2 * time.Second},
		{4 * time.Minute, 0, 5 * time.Minute},
		{4 * time.Minute, time.Hour, time.Second},
	} {
		if got := nextRestartWait(c.last, c.workedFor); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
