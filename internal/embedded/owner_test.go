package embedded

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"
)

// An owner in another container has the lock of the folder, but nothing listens at its address here.
func TestShare_says_that_the_owner_is_in_another_container(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", anyLoopbackPort)
	must(t, err)
	dir := t.TempDir()
	lock, err := lockDir(dir)
	must(t, err)
	defer func() { must(t, lock.release()) }()
	must(t, lock.writeOwner(lockOwner{URL: "nats://" + listener.Addr().String(), Token: "s3cret"}))
	must(t, listener.Close())

	_, err = Share(t.Context(), dir, Options{Wait: time.Minute})
	if err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("it has waited to the end: %v", err)
	}
	text := err.Error()
	if !strings.Contains(text, "another container") || strings.Contains(text, "paused") || strings.Contains(text, "s3cret") {
		t.Error(text)
	}
}
