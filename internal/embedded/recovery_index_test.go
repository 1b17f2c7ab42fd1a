package embedded

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// fillBlocks returns a stopped folder whose stream has the given number of large messages, in several blocks.
func fillBlocks(t *testing.T, messages int) filledFolder {
	t.Helper()
	f := filledFolder{t, t.TempDir()}
	s := start(t, f.dir, Options{})
	js := client(t, s)
	// The server chooses small blocks for a small stream.
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, MaxBytes: 100_000})
	must(t, err)
	for range messages {
		publish(t, js, string(make([]byte, 20_000)))
	}
	stop(t, s)
	return f
}

func (f filledFolder) markKilled() { write(f.t, filepath.Join(f.dir, lockName), []byte(`{"pid":1}`)) }

func TestRecovery_warns_of_a_block_that_is_gone(t *testing.T) {
	for name, c := range map[string]struct {
		messages int
		damage   func(filledFolder)
	}{
		"emptied":               {1, func(f filledFolder) { write(f.t, f.path(firstBlock), nil) }},
		"removed":               {1, func(f filledFolder) { f.remove(firstBlock) }},
		"removed after a kill":  {1, func(f filledFolder) { f.remove(firstBlock); f.markKilled() }},
		"all removed":           {1, func(f filledFolder) { f.remove(messagesName) }},
		"first of many emptied": {3, func(f filledFolder) { write(f.t, f.path(firstBlock), nil) }},
		"first of many removed": {3, func(f filledFolder) { f.remove(firstBlock) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := fillBlocks(t, c.messages)
			c.damage(f)
			_, log := f.start()
			log.want(t, "level=WARN", "missing or empty", f.path(messagesName))
		})
	}
}

// A kill leaves the index of an earlier time, with blocks that the server has rightly removed since.
func TestRecovery_is_silent_about_an_outdated_index(t *testing.T) {
	for name, removed := range map[string][]uint64{"first": {1}, "middle": {2}, "last": {3}, "all": {1, 2, 3}} {
		t.Run(name, func(t *testing.T) {
			f := fillBlocks(t, 3)
			outdated, err := os.ReadFile(f.path(index))
			must(t, err)
			s := start(t, f.dir, Options{})
			stream, err := client(t, s).Stream(t.Context(), "ORDERS")
			must(t, err)
			for _, sequence := range removed {
				must(t, stream.DeleteMsg(t.Context(), sequence))
			}
			stop(t, s)
			write(t, f.path(index), outdated)
			f.markKilled()
			write(t, f.path("meta.key"), nil)
			f.wantRefusal("encrypted") // which must not pass for a clean stop
			f.remove("meta.key")
			if _, log := f.start(); log.String() != "" {
				t.Errorf("the log has %s", log)
			}
		})
	}
}
