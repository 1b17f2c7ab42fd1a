//go:build slow && unix

package kafka

import (
	"bufio"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// successLog has the first success of each record, from the output of workers.
type successLog struct {
	effects
	mu      sync.Mutex
	seen    map[string]bool
	repeats int
}

func (l *successLog) record(body string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen[body] {
		l.repeats++
		return
	}
	l.seen[body] = true
	l.add(body)
}

func (l *successLog) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.seen)
}

// runStuckWorkerUntil runs a worker until n records have succeeded in all, and ends it with a signal.
func (s *scene) runStuckWorkerUntil(log *successLog, n int, mode string, end os.Signal) {
	s.Helper()
	cmd := exec.CommandContext(s.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), workerQueue+"="+s.queue, workerURL+"="+s.cluster.URL, workerStuck+"="+mode)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	must(s, err)
	must(s, cmd.Start())
	began, before := time.Now(), log.count()
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			log.record(lines.Text())
		}
	})
	s.eventually("the worker has taken over", func() bool { return log.count() > before })
	takeover := time.Since(began)
	testenv.Eventually(s, 10*patience, "enough records have succeeded", func() bool { return log.count() >= n })
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(cmd.Process.Pid) + "/status") // only for the log
	_, memory, _ := strings.Cut(string(status), "VmHWM:")
	memory, _, _ = strings.Cut(memory, "\n")
	must(s, cmd.Process.Signal(end))
	reading.Wait()
	_ = cmd.Wait() // some are killed
	s.Logf("%d have succeeded; the first after %v, the last after %v; processor time %v; most memory %s",
		log.count(), takeover, time.Since(began), cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime(), strings.TrimSpace(memory))
}

func TestPages_of_100000_keys_stop_no_other_through_kills_and_deploys(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		const keys, each, mostRepeatsOfAKill = 100_000, 3, 2000
		bodies := interleaved(keys, each)
		log := &successLog{seen: map[string]bool{}}
		ends := []os.Signal{os.Kill, syscall.SIGTERM, os.Kill, syscall.SIGTERM, os.Kill, syscall.SIGTERM}
		part := len(bodies) / len(ends)
		for i, end := range ends {
			s.publish(bodies[i*part : (i+1)*part]...)
			s.runStuckWorkerUntil(log, (i+1)*part/2, "failing", end)
		}
		if !s.hasPages() {
			s.Errorf("the commit is %+v", s.committed())
		}
		s.runStuckWorkerUntil(log, len(bodies), "fixed", syscall.SIGTERM)
		s.awaitCommit(int64(len(bodies)))
		log.wantOnceAndInOrder(s, bodies)
		if parked := s.parked(); len(parked) > 0 || log.repeats > 3*mostRepeatsOfAKill {
			s.Errorf("%d are parked, and %d repeated", len(parked), log.repeats)
		}
		s.Logf("%d repeats", log.repeats)
	})
}
