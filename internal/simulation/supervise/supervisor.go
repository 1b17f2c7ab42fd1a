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

// CrashCode is the exit code of a process that crashes on purpose. It is started again.
const CrashCode = 70

// stopTimeout is how long a child may take to stop gracefully.
const stopTimeout = time.Minute

// Supervisor keeps one process running, as an orchestrator would. The process stops when its stdin
// ends, so it does not outlive a run that is killed. Call its methods from one goroutine.
type Supervisor struct {
	Name    string
	Command func() *exec.Cmd
	OnLine  func(line []byte) // of its stdout
	Fail    func(error)       // it has ended without a reason, and is not started again

	requests chan func(*process) (again bool)
	done     chan struct{}
}

// Start starts the first process, and returns c.
func (c *Supervisor) Start() *Supervisor {
	c.requests = make(chan func(*process) bool)
	c.done = make(chan struct{})
	go func() {
		defer close(c.done)
		for c.runOnce() {
		}
	}()
	return c
}

// runOnce runs one process, and reports whether another should follow.
func (c *Supervisor) runOnce() (again bool) {
	p, err := startProcess(c.Command(), c.OnLine)
	if err != nil {
		c.Fail(fmt.Errorf("%s cannot start: %w", c.Name, err))
		return false
	}
	select {
	case request := <-c.requests:
		return request(p)
	case <-p.ended:
	}
	if p.cmd.ProcessState.ExitCode() != CrashCode {
		c.Fail(fmt.Errorf("%s has ended by itself: %v", c.Name, p))
		return false
	}
	return true
}

// Terminate returns when the process has ended and all its output has been read.
func (c *Supervisor) Terminate(gracefully, again bool) {
	done := make(chan struct{})
	request := func(p *process) bool {
		defer close(done)
		if !gracefully {
			p.kill()
		} else if err := p.stop(); err != nil {
			c.Fail(fmt.Errorf("%s: %w", c.Name, err))
		}
		return again
	}
	select {
	case c.requests <- request:
		<-done
	case <-c.done:
	}
}

// KillAndStart replaces the process, as after a crash.
func (c *Supervisor) KillAndStart() { c.Terminate(false, true) }

// StopAndStart replaces the process, as in a deploy.
func (c *Supervisor) StopAndStart() { c.Terminate(true, true) }

// Kill ends the process for good.
func (c *Supervisor) Kill() { c.Terminate(false, false) }

type process struct {
	cmd    *exec.Cmd
	stdin  io.Closer
	stderr tailBuffer
	ended  chan struct{}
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
	if p.cmd.ProcessState.ExitCode() == 2 { // as after a panic
		return fmt.Errorf("it has crashed while it stopped: %v", p)
	}
	return nil
}

// String is for a process that has ended.
func (p *process) String() string {
	return fmt.Sprintf("%v: %s", p.cmd.ProcessState, strings.TrimSpace(string(p.stderr)))
}

// tailBuffer keeps the end of what is written to it.
type tailBuffer []byte

func (t *tailBuffer) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-4096):]
	return len(b), nil
}
