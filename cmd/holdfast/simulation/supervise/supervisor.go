// Package supervise keeps child processes running, and stops or kills them. holdfast chaos and the scenario tests share it.
package supervise

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"
)

// CrashCode is the exit code of a process that crashes on purpose. Its [Supervisor] starts it again.
const CrashCode = 70

// stopTimeout is how long a child may take to stop gracefully.
const stopTimeout = time.Minute

// Supervisor keeps one process running, as an orchestrator would. The program must stop when its stdin ends: that is
// how the supervisor stops it gracefully, and it keeps the process from outliving a parent that is killed.
//
// Call the methods from one goroutine. Those that end a process return when it has ended and all its output has been
// read.
type Supervisor struct {
	Name    string            // of the process, for errors
	Command func() *exec.Cmd  // is called for each start
	OnLine  func(line []byte) // gets each line of the process's stdout

	// Fail is called if the process cannot start or ends unexpectedly, and supervision then ends. It is also called if a
	// graceful stop fails.
	Fail func(error)

	requests chan func(*process) (again bool) // each ends the process, and says whether to start another
	done     chan struct{}                    // closed when supervision has ended
}

// Start starts the first process, and returns s.
func (s *Supervisor) Start() *Supervisor {
	s.requests = make(chan func(*process) bool)
	s.done = make(chan struct{})
	go func() {
		defer close(s.done)
		for again := true; again; {
			again = s.runOnce()
		}
	}()
	return s
}

// runOnce runs one process, and reports whether another should follow.
func (s *Supervisor) runOnce() (again bool) {
	p, err := startProcess(s.Command(), s.OnLine)
	if err != nil {
		s.Fail(fmt.Errorf("%s cannot start: %w", s.Name, err))
		return false
	}
	select {
	case request := <-s.requests:
		return request(p)
	case <-p.ended:
	}
	if p.cmd.ProcessState.ExitCode() != CrashCode {
		s.Fail(fmt.Errorf("%s has ended by itself: %v", s.Name, p))
		return false
	}
	return true
}

// termination says how to end a process.
type termination struct {
	gracefully bool // stop it, and do not kill it
	again      bool // start a new one afterwards
}

func (s *Supervisor) terminate(how termination) {
	done := make(chan struct{})
	request := func(p *process) bool {
		defer close(done)
		if !how.gracefully {
			p.kill()
		} else if err := p.stop(); err != nil {
			s.Fail(fmt.Errorf("%s: %w", s.Name, err))
		}
		return how.again
	}
	select {
	case s.requests <- request:
		<-done
	case <-s.done:
	}
}

// KillAndStart kills the process and starts a new one, as after a crash.
func (s *Supervisor) KillAndStart() { s.terminate(termination{again: true}) }

// StopAndStart stops the process gracefully and starts a new one, as in a deploy.
func (s *Supervisor) StopAndStart() { s.terminate(termination{gracefully: true, again: true}) }

// Stop ends the process gracefully, for good.
func (s *Supervisor) Stop() { s.terminate(termination{gracefully: true}) }

// Kill ends the process with SIGKILL, for good.
func (s *Supervisor) Kill() { s.terminate(termination{}) }

type process struct {
	cmd    *exec.Cmd
	stdin  io.Closer
	stderr tailBuffer
	ended  chan struct{} // closed when the process has ended and its output has been read
}

func startProcess(cmd *exec.Cmd, onLine func([]byte)) (*process, error) {
	p := &process{cmd: cmd, ended: make(chan struct{})}
	cmd.Stderr = &p.stderr
	SetProcessGroup(cmd)
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p.stdin = stdin
	go func() {
		defer close(p.ended)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			onLine(lines.Bytes())
		}
		_ = cmd.Wait() // its state says how it has ended
	}()
	return p, nil
}

func (p *process) kill() {
	_ = killProcessGroup(p.cmd) // it may have ended
	<-p.ended
}

func (p *process) stop() error {
	_ = p.stdin.Close()
	select {
	case <-p.ended:
	case <-time.After(stopTimeout):
		p.kill()
		return fmt.Errorf("it did not stop within %v", stopTimeout)
	}
	if p.cmd.ProcessState.ExitCode() == 2 { // a Go program's exit code after a panic
		return fmt.Errorf("it has crashed while it stopped: %v", p)
	}
	return nil
}

// String returns how the process has ended, with the end of its stderr. Call it only after that end.
func (p *process) String() string {
	return fmt.Sprintf("%v: %s", p.cmd.ProcessState, strings.TrimSpace(string(p.stderr)))
}

// tailBuffer keeps the last 4 KiB that were written to it.
type tailBuffer []byte

func (t *tailBuffer) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-4096):]
	return len(b), nil
}
