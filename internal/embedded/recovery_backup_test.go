//go:build !windows

package embedded

import (
	"bytes"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// No check foresees this block. It stands for a disk that fails or fills while the server reads it.
func TestRecovery_puts_back_a_stream_that_the_server_has_deleted(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	write(t, f.path("msgs/2.blk"), []byte("cmp\x01\x40 is not compressed, although it says so"))
	f.wantRefusal(`stream "ORDERS" cannot be read and its messages are still there`, f.path("."))
	f.remove("msgs/2.blk")
	js, _ := f.start()
	wantMessages(t, js, orders)
	if got := consumeOne(t, js); got != "order-1-" {
		t.Errorf("the consumer has lost its position, and got %q", got)
	}
}

func TestRecovery_warns_of_a_damaged_block_that_the_server_removes(t *testing.T) {
	f := fillFolder(t, jetstream.StreamConfig{})
	f.remove(index)
	f.change(firstBlock, func(b []byte) []byte { return bytes.Replace(b, []byte("order-0-"), []byte("Order-0-"), 1) })
	_, log := f.start()
	log.want(t, "damaged file", "1.blk", "bytes_kept=0")
}
