package daemon

import (
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestHealthTakesOverAnAddressOnceItIsFree(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	stop, err := StartHealthWhenFree(first.Addr().String(), http.NotFoundHandler(), logger)
	_ = first.Close()
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	testenv.Eventually(t, time.Minute, "the second process listens", func() bool {
		conn, err := net.Dial("tcp", first.Addr().String())
		return err == nil && conn.Close() == nil
	})
	if _, err := StartHealthWhenFree("no port", http.NotFoundHandler(), logger); err == nil {
		t.Error("it waits for an address that can never work")
	}
}
