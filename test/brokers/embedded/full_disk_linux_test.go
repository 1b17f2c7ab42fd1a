//go:build servers

package embedded

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// limitFiles gives a process the errors of a full disk for files above a size. 0 ends that.
func limitFiles(t *testing.T, pid int, size uint64) {
	t.Helper()
	var limit unix.Rlimit
	must(t, unix.Prlimit(pid, unix.RLIMIT_FSIZE, nil, &limit))
	limit.Cur = size
	if size == 0 {
		limit.Cur = limit.Max
	}
	must(t, unix.Prlimit(pid, unix.RLIMIT_FSIZE, &limit, nil))
}

// server returns what the lock file says. Each start has a new token.
func (s *site) server() (server struct {
	PID   int
	Token string
},
) {
	testenv.Eventually(s.t, processTimeout, "a server runs", func() bool {
		return json.Unmarshal([]byte(s.read("data/holdfast.lock")), &server) == nil && server.Token != ""
	})
	return server
}

func TestFullDisk_needs_no_restart_of_any_process(t *testing.T) {
	consume := append(consumeArgs("test -e fixed && echo $body >> done"), "--backoff", "1s", "--exhausted", "hold", "--hold", "1s", "--laps", "100")
	for name, owner := range map[string][]string{
		"consume": consume,
		"serve":   {"serve", "--listen", "127.0.0.1:0"},
		"relay":   {"relay", "--store", "sqlite:outbox.db"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.publish("before")
			if name == "relay" {
				s.Run(testenv.ExitOK, []string{"migrate", "--store", "sqlite:outbox.db"})
			}
			pid := s.startLogged(owner...).Process.Pid
			testenv.Eventually(t, processTimeout, name+" runs the broker", func() bool { return s.server().PID == pid })
			if name != "consume" {
				s.Start(consume...) // it only connects
			}
			s.await("seen", "before\nbefore\n") // so it has retried, and goes on doing so
			first := s.server()

			const largest = 500_000
			limitFiles(t, pid, largest)
			must(t, os.WriteFile(filepath.Join(s.dir, "body"), []byte(strings.Repeat("x", largest+1)), 0o600))
			s.Run(testenv.ExitIncomplete, []string{"publish", "--queue", shopQueue, "--file", "body"}, processName(pid), "disk")
			if s.server() != first { // the publish has waited for its timeout
				t.Error("the broker has restarted without room")
			}

			limitFiles(t, pid, 0)
			testenv.Eventually(t, processTimeout, "the broker has restarted", func() bool { return s.server() != first })
			s.publish("after")
			must(t, os.WriteFile(filepath.Join(s.dir, "fixed"), nil, 0o600))
			s.await("done", "before", "after")
			if done := strings.Fields(s.read("done")); len(done) != 2 {
				t.Errorf("%d messages are done", len(done))
			}
		})
	}
}
