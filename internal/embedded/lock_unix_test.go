//go:build darwin || linux

package embedded

import (
	"syscall"
	"testing"
)

func TestLock_is_released_while_a_child_process_starts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for range 2 {
		l, err := lockDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := syscall.Dup(int(l.file.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Close(inherited) })
		if err := l.release(); err != nil {
			t.Fatal(err)
		}
	}
}
