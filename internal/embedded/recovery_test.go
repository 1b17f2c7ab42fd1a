package embedded

import (
	"bytes"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// filledFolder is the folder of a stopped server. Its stream ORDERS has the messages order-0- to order-19-.
type filledFolder struct {
	t   *testing.T
	dir string
}

const (
	orders     = 20
	firstBlock = "msgs/1.blk"
	index      = "msgs/index.db"
	position   = "obs/billing/o.dat"
)

// fillFolder also makes the consumers audit, which has acknowledged all messages, and billing, which has acknowledged one.
func fillFolder(t *testing.T, config jetstream.StreamConfig) filledFolder {
	t.Helper()
	f := filledFolder{t, filepath.Join(t.TempDir(), "data[1]")} // no pattern may be made of its name
	s := start(t, f.dir, Options{})
	js := client(t, s)
	config.Name = "ORDERS"
	config.Subjects = []string{"orders.>"}
	stream, err := js.CreateStream(t.Context(), config)
	must(t, err)
	_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy})
	must(t, err)
	audit, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "audit", AckPolicy: jetstream.AckExplicitPolicy})
	must(t, err)
	for n := range orders {
		publish(t, js, fmt.Sprintf("order-%d-", n))
		m, err := audit.Next()
		must(t, err)
		must(t, m.DoubleAck(t.Context()))
	}
	consumeOne(t, js)
	stop(t, s)
	return f
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (f filledFolder) path(name string) string {
	return filepath.Join(streamsDir(f.dir), "ORDERS", name)
}

func (f filledFolder) change(name string, to func([]byte) []byte) {
	f.t.Helper()
	content, err := os.ReadFile(f.path(name))
	must(f.t, err)
	write(f.t, f.path(name), to(content))
}

func (f filledFolder) remove(name string) { must(f.t, os.RemoveAll(f.path(name))) }

// contents are those of the stream's files.
func (f filledFolder) contents() map[string]string {
	all := map[string]string{}
	_ = fs.WalkDir(os.DirFS(f.path(".")), ".", func(name string, _ fs.DirEntry, _ error) error { // what is missing fails the comparison
		if content, err := os.ReadFile(f.path(name)); err == nil {
			all[name] = string(content)
		}
		return nil
	})
	return all
}

// wantRefusal also wants the stream's files to stay as they are.
func (f filledFolder) wantRefusal(texts ...string) {
	f.t.Helper()
	before := f.contents()
	s, err := Start(f.dir, Options{})
	if err == nil {
		stop(f.t, s)
	}
	if after := f.contents(); !maps.Equal(before, after) {
		f.t.Errorf("the files were %q, and are changed or %q", slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
	}
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			f.t.Errorf("got %v, want an error with %q", err, text)
		}
	}
}

// start returns a client, and the log so far.
func (f filledFolder) start() (jetstream.JetStream, *logBuffer) {
	f.t.Helper()
	log := new(logBuffer)
	js := client(f.t, start(f.t, f.dir, Options{Logger: log.logger()}))
	if !isMissing(filepath.Join(f.dir, backupName)) {
		f.t.Error("the start has left its backup")
	}
	return js, log
}

func wantMessages(t *testing.T, js jetstream.JetStream, want uint64) {
	t.Helper()
	stream, err := js.Stream(t.Context(), "ORDERS")
	must(t, err)
	if got := stream.CachedInfo().State.Msgs; got != want {
		t.Errorf("the stream has %d messages, want %d", got, want)
	}
}

type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(b, nil)) }

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func (b *logBuffer) want(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(b.String(), text) {
			t.Errorf("the log lacks %q: %s", text, b)
		}
	}
}

func TestRecovery_refuses_a_file_for_which_the_server_would_delete_the_stream(t *testing.T) {
	for name, create := range map[string]func(path string) error{
		"meta.key":   func(path string) error { return os.WriteFile(path, []byte("key"), 0o600) },
		"msgs/2.blk": func(path string) error { return os.Mkdir(path, 0o700) },
	} {
		t.Run(filepath.Base(name), func(t *testing.T) {
			f := fillFolder(t, jetstream.StreamConfig{})
			must(t, create(f.path(name)))
			f.wantRefusal(f.path(name), "move")
			f.remove(name)
			js, _ := f.start()
			wantMessages(t, js, orders)
		})
	}
}

func TestRecovery_puts_back_a_stream_after_a_kill_during_the_start(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	streams, err := listStreams(f.dir)
	must(t, err)
	must(t, backup{f.dir}.link(streams))
	f.remove(".")
	js, _ := f.start()
	wantMessages(t, js, orders)
}

func TestRecovery_refuses_a_copy_of_a_stream_that_the_server_would_take_for_deleted(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	hidden := filepath.Join(streamsDir(f.dir), ".ORDERS")
	must(t, os.CopyFS(hidden, os.DirFS(f.path("."))))
	f.wantRefusal(hidden, "move it")
	must(t, os.Remove(filepath.Join(hidden, "meta.inf"))) // as a kill leaves a deleted stream
	f.start()
}

func TestRecovery_refuses_a_stream_without_its_description(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	f.remove("meta.inf")
	f.wantRefusal(`stream "ORDERS" cannot be read`)
}

func TestRecovery_warns_of_a_damaged_block(t *testing.T) {
	for name, c := range map[string]struct {
		damage func([]byte) []byte
		left   uint64
	}{
		"a changed byte": {func(b []byte) []byte { return bytes.Replace(b, []byte("order-2-"), []byte("Order-2-"), 1) }, 2},
		"a torn write":   {func(b []byte) []byte { return append(b, b[:30]...) }, orders},
	} {
		t.Run(name, func(t *testing.T) {
			f := fillFolder(t, jetstream.StreamConfig{})
			f.remove(index) // as after a kill
			f.change(firstBlock, c.damage)
			js, log := f.start()
			wantMessages(t, js, c.left)
			log.want(t, "level=WARN", "damaged file", "1.blk", "bytes_lost=")
		})
	}
}

func TestRecovery_warns_of_messages_that_a_consumer_has_seen_and_that_are_gone(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	f.remove(index)
	f.remove(firstBlock)
	_, log := f.start()
	log.want(t, "level=WARN", "ORDERS > audit")
}

func TestRecovery_warns_of_a_block_that_is_found_damaged_later(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	f.change(firstBlock, func(b []byte) []byte { return slices.Concat([]byte{1, 0, 0, 0}, b[4:]) }) // the first length
	js, log := f.start()
	stream, err := js.Stream(t.Context(), "ORDERS")
	must(t, err)
	if _, err := stream.GetMsg(t.Context(), 1); err == nil {
		t.Error("the damaged message can be read")
	}
	log.want(t, "level=WARN", "1.blk")
	if strings.Contains(log.String(), "/proc/") {
		t.Errorf("the log has a path that no person knows: %s", log)
	}
}

func TestRecovery_survives_a_damaged_block_with_timers(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{AllowMsgSchedules: true})
	s := start(t, f.dir, Options{})
	js := client(t, s)
	timer := &nats.Msg{Subject: "orders.later", Data: []byte("timer"), Header: nats.Header{
		"Nats-Schedule": {"@at 2200-01-01T00:00:00Z"}, "Nats-Schedule-Target": {"orders.new"},
	}}
	_, err := js.PublishMsg(t.Context(), timer)
	must(t, err)
	stop(t, s)
	write(t, f.path("msgs/sched.db"), nil) // as after a power loss
	f.change(firstBlock, func(b []byte) []byte { return bytes.Replace(b, []byte("order-2-"), []byte("Order-2-"), 1) })
	js, log := f.start()
	wantMessages(t, js, 2)
	log.want(t, "damaged file")
}

func TestRecovery_is_silent_about_a_sound_folder(t *testing.T) {
	for _, afterKill := range []bool{false, true} {
		f := fillFolder(t, jetstream.StreamConfig{Retention: jetstream.InterestPolicy, AllowMsgSchedules: true})
		if afterKill {
			f.remove(index)
		}
		js, log := f.start()
		wantMessages(t, js, orders-1)
		if log.String() != "" || !afterKill && isMissing(f.path(index)) {
			t.Errorf("the index is gone, or the log has %s", log)
		}
	}
}

// Without billing, the server would remove all that audit has acknowledged.
func TestRecovery_keeps_the_messages_of_a_damaged_consumer(t *testing.T) {
	interest := jetstream.StreamConfig{Retention: jetstream.InterestPolicy}
	t.Run("description", func(t *testing.T) {
		f := fillFolder(t, interest)
		f.change("obs/billing/meta.inf", func(b []byte) []byte { return b[:len(b)/2] })
		f.wantRefusal(`consumer "billing" cannot be read`, f.path("obs/billing"))
	})
	for name, damage := range map[string]func([]byte) []byte{
		"zeros":                    func(b []byte) []byte { return make([]byte, len(b)) },
		"cut":                      func(b []byte) []byte { return b[:4] },
		"missing pending messages": func([]byte) []byte { return []byte{22, 2, 1, 1, 3, 3, 2, 9, 1, 1, 0} },
	} {
		t.Run(name, func(t *testing.T) {
			f := fillFolder(t, interest)
			f.change(position, damage)
			js, log := f.start()
			wantMessages(t, js, orders-1)
			if got := consumeOne(t, js); got != "order-1-" {
				t.Errorf("got %q", got)
			}
			log.want(t, "position damaged", "o.dat")
		})
	}
}

func TestRecovery_keeps_a_position_with_pending_messages(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	s := start(t, f.dir, Options{})
	billing, err := client(t, s).Consumer(t.Context(), "ORDERS", "billing")
	must(t, err)
	for range 3 {
		_, err := billing.Next()
		must(t, err)
	}
	stop(t, s)
	js, log := f.start()
	billing, err = js.Consumer(t.Context(), "ORDERS", "billing")
	must(t, err)
	if info := billing.CachedInfo(); info.NumAckPending != 3 || log.String() != "" {
		t.Errorf("%d are pending, and the log has %q", info.NumAckPending, log)
	}
}

func TestRecovery_refuses_a_consumer_that_the_server_skips(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	f.change(position, func([]byte) []byte { return []byte{22, 99} }) // a later version
	f.wantRefusal(`consumer "billing" cannot be read`, "unsupported version")
}

func TestRecovery_lets_a_consumer_be_declared_again_after_a_power_loss(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	write(t, f.path("obs/billing/meta.inf"), nil)
	write(t, f.path(position), nil)
	s := start(t, f.dir, Options{})
	_, err := client(t, s).CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy})
	must(t, err)
	stop(t, s)
	js, _ := f.start()
	if got := consumeOne(t, js); got != "order-0-" {
		t.Errorf("got %q", got)
	}
}

func TestRecovery_keeps_a_consumer_whose_checksum_is_outdated(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	write(t, f.path("obs/billing/meta.sum"), []byte("0123456789abcdef"))
	js, log := f.start()
	log.want(t, "level=WARN", "checksum")
	_, err := js.Consumer(t.Context(), "ORDERS", "billing")
	must(t, err)
}

func TestRecovery_warns_of_a_consumer_from_a_later_version(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	f.change("obs/billing/meta.inf", func(b []byte) []byte {
		b = append([]byte(`{"later":1,`), b[1:]...)
		write(t, f.path("obs/billing/meta.sum"), consumerChecksum("ORDERS", "billing", b))
		return b
	})
	before := f.contents()
	_, log := f.start()
	log.want(t, "level=WARN", "later")
	if !maps.Equal(before, f.contents()) {
		t.Error("the files have changed")
	}
}
